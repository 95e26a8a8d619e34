package sim

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// callDigest simulates the digest of a client's request with the given call number.
func (env *simEnv) callDigest(seq uint64) uint64 {
	if !env.hasFeature(feature.CallDigests) {
		return 0
	}
	return seq
}

// sendFromClone sends a submit from a forked process, with the number of an answered call. It must
// not get that call's tasks (S3).
func (c *client) sendFromClone(req *call, command *fsmpb.Command) {
	env := c.env
	// In these cases the state machine could not detect that the call number is used for a
	// different request.
	if !req.hasDigest || env.cover["clock jumped"] > 0 {
		return
	}
	command.Call.Digest = ^req.seq
	command.Kind = &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "a"}}}}
	env.propose(command, func(r fsm.Result) {
		if r.Outcome == fsm.CallReused {
			env.cover["call number reused"]++
		}
		if len(r.IDs) > 0 && slices.Equal(r.IDs, req.result.IDs) {
			failf("another request under the number of call %d was answered with its tasks %v (S3)", req.seq, r.IDs)
		}
	})
}
