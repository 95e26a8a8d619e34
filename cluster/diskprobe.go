package cluster

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// The shares of the heartbeat that writes may take; near the whole of it,
// followers lose patience.
const (
	slowDiskFraction    = 0.2 // at the 99th percentile, while the node runs: warn
	tooSlowDiskFraction = 0.4 // at the median, at the start: refuse
)

// maxProbedHeartbeat asks for a disk to match; longer ones forgive a slow disk.
const maxProbedHeartbeat = 250 * time.Millisecond

// checkDiskLatency measures the disk before a start with a short heartbeat, which a slow
// one would turn into endless elections. The median of a few writes says less
// than the 99th percentile of many, but no passing load of the disk raises it.
func (n *Node) checkDiskLatency() error {
	if n.cfg.Heartbeat > maxProbedHeartbeat {
		return nil
	}
	probe := datadir.Probe
	if n.cfg.hooks.probe != nil {
		probe = n.cfg.hooks.probe
	}
	_, p50, err := probe(n.cfg.DataDir)
	if err != nil {
		n.log.Warn("speed of the disk unknown", slog.Any("err", err))
		return nil
	}
	limit := time.Duration(tooSlowDiskFraction * float64(n.cfg.Heartbeat))
	if p50 <= limit {
		return nil
	}
	return &fault.Error{Kind: fault.Disk, Err: fmt.Errorf("%s: the median fsync takes %s, a heartbeat of %s allows %s: use a faster disk, or a longer --raft-timing on every master",
		n.cfg.DataDir, p50, n.cfg.Heartbeat, limit)}
}
