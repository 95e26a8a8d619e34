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
	hugePayload = 1 << 10
	// hugeTimes is how many times -queued the huge backlog has.
	hugeTimes = 5
	// hugeSlots complete no more than is submitted meanwhile: with more the backlog shrinks.
	hugeSlots = 500
)

// huge measures a backlog that is many times the masters' memory, with TLS and default settings. An
// empty queue is measured before and after it.
func (b *bench) huge(ctx context.Context) error {
	n := hugeTimes * b.queued
	var fewer int64
	_, err := b.behind(ctx, b.queued, time.Second, func(_ context.Context, c *localcluster.Cluster) error {
		fewer = usage(c).RSS
		b.note(fmt.Sprintf("RSS of the largest master, %s of 1 KiB queued", count(b.queued)), mib(fewer), "MiB")
		return nil
	})
	if err != nil {
		return err
	}
	var rates [3]float64
	for i, queued := range []int{0, n, 0} {
		rates[i], err = b.behind(ctx, queued, cycle*b.measure, func(ctx context.Context, c *localcluster.Cluster) error {
			rss := usage(c).RSS
			b.judge(fmt.Sprintf("RSS of the largest master, %s of 1 KiB queued", count(n)), mib(rss), "MiB", b.million(atMost(400)))
			b.judge("memory for each further task", float64(rss-fewer)/float64(n-b.queued), "B", b.million(atMost(30)))
			b.note("largest snapshot beside the files that it names", mib(largestSnapshot(c)), "MiB")
			return b.replaceDisk(ctx, c)
		})
		if err != nil {
			return err
		}
	}
	empty := (rates[0] + rates[2]) / 2
	b.note("lifecycles/s of 1 KiB in an empty queue", empty, "/s")
	b.judge(fmt.Sprintf("lifecycles/s with %s queued against empty", count(n)), 100*rates[1]/empty, "%", atLeast(80))
	return nil
}

// behind returns the lifecycles/s of a queue that stays n tasks long. Unless that is 0, filled is called
// before its workers start. In the end all tasks must have run.
func (b *bench) behind(ctx context.Context, n int, measure time.Duration, filled func(context.Context, *localcluster.Cluster) error) (perSecond float64, err error) {
	err = b.withKey(ctx, 3, b.key, nil, func(ctx context.Context, c *localcluster.Cluster) error {
		cfg := b.batched(c)
		cfg.Slots, cfg.Payload, cfg.Duration, cfg.Caller.ClusterKeyFile = hugeSlots, hugePayload, measure, b.key
		if n > 0 {
			cfg.Backlog, cfg.Fill = n, true
			cfg.Filled = func(ctx context.Context) error {
				if err := untilSnapshotsEnd(ctx, c); err != nil {
					return err
				}
				return filled(ctx, c)
			}
		}
		o, err := b.put(ctx, c, cfg)
		if err == nil {
			perSecond = o.perSecond
			b.say("%s queued: %.0f lifecycles/s, %d unfinished in the end", count(n), perSecond, o.Unfinished)
		}
		return err
	})
	return perSecond, err
}

// replaceDisk measures how long a follower that has lost its data takes to catch up.
func (b *bench) replaceDisk(ctx context.Context, c *localcluster.Cluster) error {
	followers, err := c.Followers(ctx)
	if err != nil {
		return err
	}
	took, err := restarted(ctx, c, followers[0], true)
	if err != nil {
		return err
	}
	b.note("restart until caught up, with an empty disk", took.Seconds(), "s")
	return nil
}

// largestSnapshot returns the size of the largest state.bin of all masters.
func largestSnapshot(c *localcluster.Cluster) (size int64) {
	files, _ := filepath.Glob(filepath.Join(c.Dir(), "*", "snapshots", "*", "state.bin")) // the pattern is sound
	for _, name := range files {
		if info, err := os.Stat(name); err == nil {
			size = max(size, info.Size())
		}
	}
	return size
}
