package cluster

import (
	"fmt"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// FeatureLevel returns the level of this node's table: no leader writes commands or
// fields above it.
func (n *Node) FeatureLevel() uint32 { return n.state.FeatureLevel() }

// LevelError reports that a call needs a higher feature level than the cluster has. It matches ErrCannotRaiseLevel.
type LevelError fsm.Requirement

func (e *LevelError) Error() string {
	return fmt.Sprintf("%s needs feature level %d: see taskraft cluster finalize", e.What, e.Level)
}

// Is implements [errors.Is].
func (e *LevelError) Is(target error) bool { return target == fault.ErrCannotRaiseLevel }

// checkLevel rejects a command that would stop the masters of an older version.
func (n *Node) checkLevel(cmd *fsmpb.Command) error {
	if _, exceeds := fsm.Exceeds(cmd, uint16(n.applier.Level())); !exceeds {
		return nil
	}
	if l, _ := n.leader.Get(); !l.Self { // its table may be behind
		return n.replica.NotLeader()
	}
	if r, exceeds := fsm.Exceeds(cmd, uint16(n.FeatureLevel())); exceeds { // the applier's copy is updated later
		return (*LevelError)(&r)
	}
	return nil
}
