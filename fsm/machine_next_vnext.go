//go:build vnext

package fsm

import (
	"fmt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func (m *Machine) applyVNextCommand(c *fsmpb.Command) Result {
	k, ok := c.Kind.(*fsmpb.Command_Led)
	if !ok {
		panic(fmt.Sprintf("command of kind %T", c.Kind))
	}
	return m.recordLeaderTerm(k.Led)
}

// recordLeaderTerm stores in a member's record the last term in which the member was the leader.
func (m *Machine) recordLeaderTerm(c *fsmpb.Led) Result {
	old, ok := m.members.Get(c.GetName())
	if !ok {
		return Result{Outcome: Accepted} // the member has been removed
	}
	m.members.Set(c.GetName(), &fsmpb.SetMember{
		Name: old.Name, ServerId: old.ServerId, Raft: old.Raft, Grpc: old.Grpc, Http: old.Http, Level: old.Level,
		Version: old.Version, LedTerm: c.GetTerm(),
	})
	m.emit(Event{Kind: MemberChanged, Name: c.GetName()})
	return Result{Outcome: Accepted}
}
