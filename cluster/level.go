package cluster

import (
	"fmt"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// FeatureLevel returns the feature level of this node's state. No leader writes commands or fields
// of a higher level.
func (n *Node) FeatureLevel() uint32 { return n.state.FeatureLevel() }

// LevelError reports that a call needs a higher feature level than the cluster has. It matches ErrCannotRaiseLevel.
type LevelError fsm.Requirement

func (e *LevelError) Error() string {
	return fmt.Sprintf("%s needs feature level %d: see taskraft cluster finalize", e.What, e.Level)
}

// Is implements [errors.Is].
func (e *LevelError) Is(target error) bool { return target == fault.ErrCannotRaiseLevel }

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
		return (*LevelError)(&r)
	}
	return nil
}
