package cluster

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Limits on the write latency, as fractions of the heartbeat timeout. If writes take nearly the
// whole timeout, followers start elections.
const (
	// A running node warns if the 99th percentile of its write latency exceeds this fraction of the
	// heartbeat timeout.
	slowDiskFraction = 0.2
	// A node refuses to start if its median write latency exceeds this fraction of the heartbeat
	// timeout.
	tooSlowDiskFraction = 0.4
)

// maxHeartbeatForDiskCheck is the longest heartbeat timeout for which the disk is measured at startup.
// Longer timeouts tolerate a slow disk.
const maxHeartbeatForDiskCheck = 250 * time.Millisecond

// checkDiskLatency measures the disk at startup if the heartbeat timeout is short, because a slow
// disk would then cause endless elections. It uses the median of a few writes. That is less
// informative than the 99th percentile of many writes, but a brief load on the disk does not raise
// it.
func (n *Node) checkDiskLatency() error {
	if n.cfg.Heartbeat > maxHeartbeatForDiskCheck {
		return nil
	}
	probe := datadir.Probe
	if n.cfg.hooks.probeDisk != nil {
		probe = n.cfg.hooks.probeDisk
	}
	_, p50, err := probe(n.cfg.DataDir)
	if err != nil {
		n.log.Warn("failed to measure disk latency", slog.Any("err", err))
		return nil
	}
	limit := time.Duration(tooSlowDiskFraction * float64(n.cfg.Heartbeat))
	if p50 <= limit {
		return nil
	}
	return &fault.Error{Kind: fault.Disk, Err: fmt.Errorf("%s: the median fsync takes %s, a heartbeat of %s allows %s: use a faster disk, or a longer --raft-timing on every master",
		n.cfg.DataDir, p50, n.cfg.Heartbeat, limit)}
}
