//go:build vnext

package membership

import (
	"context"
	"log/slog"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// addNextLevelFields sets the field that the simulated next feature level adds to a member's
// record, which is the member's version. It also preserves LedTerm, the last term in which the
// member was the leader.
func (mgr *Coordinator) addNextLevelFields(m *fsmpb.SetMember, info peers.Info) {
	if mgr.State.FeatureLevel() < fsm.Level {
		return
	}
	m.Version, m.LedTerm = info.Version, mgr.State.Member(m.GetName()).GetLedTerm()
}

// recordLeadership records in the state that this master is the leader, once in each term. It
// proposes the command fsmpb.Led, which exists only at the simulated next feature level.
func (mgr *Coordinator) recordLeadership(ctx context.Context) {
	l, _ := mgr.Leader.Get()
	r := mgr.State.Member(mgr.Self.Name)
	if !l.Self || r == nil || r.GetLedTerm() >= l.Term || mgr.State.FeatureLevel() < fsm.Level {
		return
	}
	led := &fsmpb.Led{Name: mgr.Self.Name, Term: l.Term}
	if mgr.recordOne(ctx, mgr.Self.Name, &fsmpb.Command{Kind: &fsmpb.Command_Led{Led: led}}) {
		mgr.Log.Info("leadership recorded", slog.Uint64("term", l.Term))
	}
}
