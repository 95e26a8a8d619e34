package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	hugePayloadBytes = 1 << 10
	// hugeBacklogFactor is the size of the huge backlog, as a multiple of -queued.
	hugeBacklogFactor = 5
	// hugeSlots is low enough that completions do not outpace submits. With more slots the backlog
	// would shrink.
	hugeSlots = 500
)

// measureHugeBacklog measures a backlog that is many times the masters' memory, with TLS and
// default settings. It measures an empty queue before and after, for comparison.
func (b *bench) measureHugeBacklog(ctx context.Context) error {
	n := hugeBacklogFactor * b.queued
	var baselineRSS int64
	_, err := b.rateWithBacklog(ctx, b.queued, time.Second, func(_ context.Context, c *localcluster.Cluster) error {
		baselineRSS = clusterUsage(c).RSS
		b.reportFigure(fmt.Sprintf("RSS of the largest master, %s of 1 KiB queued", formatCount(b.queued)), mib(baselineRSS), "MiB")
		return nil
	})
	if err != nil {
		return err
	}
	var rates [3]float64
	for i, queued := range []int{0, n, 0} {
		rates[i], err = b.rateWithBacklog(ctx, queued, longRunFactor*b.measure, func(ctx context.Context, c *localcluster.Cluster) error {
			rss := clusterUsage(c).RSS
			b.reportWithTarget(fmt.Sprintf("RSS of the largest master, %s of 1 KiB queued", formatCount(n)), mib(rss), "MiB", b.targetAtMillion(atMost(400)))
			b.reportWithTarget("memory for each further task", float64(rss-baselineRSS)/float64(n-b.queued), "B", b.targetAtMillion(atMost(30)))
			b.reportFigure("largest snapshot beside the files that it names", mib(largestSnapshot(c)), "MiB")
			return b.measureDiskReplacement(ctx, c)
		})
		if err != nil {
			return err
		}
	}
	empty := (rates[0] + rates[2]) / 2
	b.reportFigure("lifecycles/s of 1 KiB in an empty queue", empty, "/s")
	b.reportWithTarget(fmt.Sprintf("lifecycles/s with %s queued against empty", formatCount(n)), 100*rates[1]/empty, "%", atLeast(80))
	return nil
}

// rateWithBacklog returns the lifecycles per second of a queue with a constant backlog of n tasks.
// If n is not 0, it calls filled before the workers start. It fails if a task is lost.
func (b *bench) rateWithBacklog(ctx context.Context, n int, measure time.Duration, filled func(context.Context, *localcluster.Cluster) error) (perSecond float64, err error) {
	err = b.withKeyedCluster(ctx, 3, b.keyFile, nil, func(ctx context.Context, c *localcluster.Cluster) error {
		cfg := b.batchedLoad(c)
		cfg.Slots = hugeSlots
		cfg.Payload = hugePayloadBytes
		cfg.Duration = measure
		cfg.Caller.ClusterKeyFile = b.keyFile
		if n > 0 {
			cfg.Backlog, cfg.Fill = n, true
			cfg.Filled = func(ctx context.Context) error {
				if err := waitForSnapshots(ctx, c); err != nil {
					return err
				}
				return filled(ctx, c)
			}
		}
		o, err := b.runLoad(ctx, c, cfg)
		if err == nil {
			perSecond = o.perSecond
			b.logf("%s queued: %.0f lifecycles/s, %d unfinished in the end", formatCount(n), perSecond, o.Unfinished)
		}
		return err
	})
	return perSecond, err
}

// measureDiskReplacement measures how long a follower that has lost its data takes to catch up.
func (b *bench) measureDiskReplacement(ctx context.Context, c *localcluster.Cluster) error {
	followers, err := c.Followers(ctx)
	if err != nil {
		return err
	}
	elapsed, err := timeRestart(ctx, c, followers[0], true)
	if err != nil {
		return err
	}
	b.reportFigure("restart until caught up, with an empty disk", elapsed.Seconds(), "s")
	return nil
}

// largestSnapshot returns the size of the largest state.bin of all masters.
func largestSnapshot(c *localcluster.Cluster) (size int64) {
	files, _ := filepath.Glob(filepath.Join(c.Dir(), "*", "snapshots", "*", "state.bin")) // the pattern is valid
	for _, name := range files {
		if info, err := os.Stat(name); err == nil {
			size = max(size, info.Size())
		}
	}
	return size
}
