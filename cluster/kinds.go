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
	pos, err := n.Read(ctx, o, func(m *fsm.Machine) { report = n.applier.KindStats(m, q, n.estimateClusterTime()) })
	return report, pos, err
}

// estimateClusterTime returns the cluster's time in Unix nanoseconds. Only the leader measures it.
// A follower uses its wall clock, because the state's time stands still between entries.
func (n *Node) estimateClusterTime() int64 {
	if l, _ := n.Leader(); l.Self {
		return n.Now()
	}
	return n.cfg.wallClock().UnixNano()
}
