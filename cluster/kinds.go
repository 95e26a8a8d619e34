package cluster

import (
	"context"

	"github.com/taskraft/taskraft/cluster/consensus/apply/kindstats"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// KindStats returns the recent statistics of each queue and kind, as this master has collected
// them. It returns the same errors as Read.
func (n *Node) KindStats(ctx context.Context, o leader.ReadOptions, q kindstats.Query) (kindstats.Report, leader.Position, error) {
	var report kindstats.Report
	pos, err := n.Read(ctx, o, func(m *fsm.Machine) { report = n.applier.KindStats(m, q, n.EstimateNow()) })
	return report, pos, err
}
