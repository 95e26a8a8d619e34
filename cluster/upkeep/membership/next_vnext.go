//go:build vnext

package membership

import (
	"context"
	"log/slog"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// describe sets the field that the next level has added to a member's record, and keeps what
// Led has written there.
func (k *Manager) describe(m *fsmpb.SetMember, of peers.Info) {
	if k.State.FeatureLevel() < fsm.Level {
		return
	}
	m.Version, m.LedTerm = of.Version, k.State.Member(m.GetName()).GetLedTerm()
}

// noteLed writes the command that the next level has added, once in each term that this node
// leads.
func (k *Manager) noteLed(ctx context.Context) {
	l, _ := k.Leader.Get()
	r := k.State.Member(k.Self.Name)
	if !l.Self || r == nil || r.GetLedTerm() >= l.Term || k.State.FeatureLevel() < fsm.Level {
		return
	}
	led := &fsmpb.Led{Name: k.Self.Name, Term: l.Term}
	if k.recordOne(ctx, k.Self.Name, &fsmpb.Command{Kind: &fsmpb.Command_Led{Led: led}}) {
		k.Log.Info("leadership noted", slog.Uint64("term", l.Term))
	}
}
