package main

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	fewWorkers = 100
	// attachConcurrency is how many workers attach concurrently. Each attach needs a commit.
	attachConcurrency = 64
	// attachTimeout is how long all workers may take to be attached.
	attachTimeout = 2 * time.Minute
	// spareFiles is the number of file descriptors that are not used for workers' connections.
	spareFiles = 500
)

// measureManyWorkers compares the leader's cost with a few idle workers and with many.
func (b *bench) measureManyWorkers(ctx context.Context) error {
	return b.withIdleWorkers(ctx, func(ctx context.Context, c *localcluster.Cluster, pool *idleWorkerPool) error {
		var few idleCost
		for _, n := range []int{fewWorkers, b.workers} {
			leader, err := pool.grow(ctx, n)
			if err != nil {
				return err
			}
			cost, err := b.measureIdleCost(ctx, c)
			if err != nil {
				return err
			}
			if pool.attachedCount() != n || pool.leader() != leader {
				return errors.New("the leader changed under idle workers")
			}
			b.reportFigure(fmt.Sprintf("leader's CPU with %s idle workers", formatCount(n)), cost.cpu[leader.Name], "% of a core")
			b.reportFigure(fmt.Sprintf("leader's RSS with %s idle workers", formatCount(n)), mib(cost.rss[leader.Name]), "MiB")
			b.reportWithTarget(fmt.Sprintf("log entries/s with %s idle workers", formatCount(n)), cost.entryRate, "/s", atMost(0.5))
			if n > fewWorkers {
				more := float64(cost.rss[leader.Name]-few.rss[leader.Name]) / float64(n-fewWorkers)
				b.reportFigure("leader's memory per idle worker", more/1024, "KiB")
			}
			few = cost
		}
		return nil
	})
}

// withIdleWorkers starts a cluster and an empty pool of idle workers, calls use, and stops both.
func (b *bench) withIdleWorkers(ctx context.Context, use func(context.Context, *localcluster.Cluster, *idleWorkerPool) error) error {
	connections, err := maxConnections(b.workers)
	if err != nil {
		return err
	}
	b.reportFigure(fmt.Sprintf("connections of %s workers", formatCount(b.workers)), float64(connections), "")
	return b.withCluster(ctx, 3, nil, func(ctx context.Context, c *localcluster.Cluster) error {
		// collect garbage less often, because the workers share their cores with the masters
		defer debug.SetGCPercent(debug.SetGCPercent(800))
		pool := &idleWorkerPool{cluster: c, connections: connections}
		ctx, cancel := context.WithCancel(ctx)
		defer pool.wait()
		defer cancel()
		return use(ctx, c, pool)
	})
}

// maxConnections returns how many connections n workers may use, given the limit on open files of
// this process. The masters inherit the same limit.
func maxConnections(n int) (int, error) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return 0, fmt.Errorf("read the limit of open files: %w", err)
	}
	return max(1, min(n, int(min(files.Cur, 1<<30))-spareFiles)), nil
}
