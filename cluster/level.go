package cluster

import (
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// FeatureLevel returns the feature level of this node's state. No leader writes commands or fields
// of a higher level.
func (n *Node) FeatureLevel() uint32 { return n.state.FeatureLevel() }

// checkLevel rejects a command that exceeds the cluster's feature level, because masters of an
// older version would stop when they apply it.
func (n *Node) checkLevel(cmd *fsmpb.Command) error {
	if _, exceeds := fsm.Exceeds(cmd, uint16(n.applier.Level())); !exceeds {
		return nil
	}
	if l, _ := n.leader.Get(); !l.Self { // a follower's state may be stale
		return n.replica.NotLeader()
	}
	// Check again with the feature level in the state itself. The first check used the applier's
	// cached level, which can be out of date.
	if r, exceeds := fsm.Exceeds(cmd, uint16(n.FeatureLevel())); exceeds {
		return (*fault.LevelError)(&r)
	}
	return nil
}
