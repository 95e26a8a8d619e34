package main

import (
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const (
	// killInterval is how far kills are apart: observed death acts at most once in 5 s.
	killInterval = 6 * time.Second
	// minWatchTime is how long after a kill completions must flow for the gap to be over.
	minWatchTime = 2 * time.Second
	maxNormalGap = 100 * time.Millisecond
)

// timeRestart kills a master, and returns how long it takes from its start until it has caught up. A wiped
// one has lost its data.
func timeRestart(ctx context.Context, c *localcluster.Cluster, m *localcluster.Master, wipe bool) (time.Duration, error) {
	if err := m.Kill(); err != nil {
		return 0, err
	}
	if wipe {
		if err := m.Wipe(); err != nil {
			return 0, err
		}
	}
	startTime := time.Now()
	if err := m.Start(); err != nil {
		return 0, err
	}
	err := c.AwaitCatchUp(ctx, m)
	return time.Since(startTime), err
}

// lightLoad is a load well below what the masters can do, of single submits in a queue
// of its own: what it waits for is not its own queue.
func (b *bench) lightLoad(c *localcluster.Cluster) loadgen.Config {
	return b.completeLoadConfig(c, loadgen.Config{Producers: 16, Batch: 1, Workers: 4, Slots: 64, Backlog: 16})
}

// measureFailovers kills the leader under a load, so many times, and returns the gaps, the shortest first.
func (b *bench) measureFailovers(ctx context.Context, c *localcluster.Cluster, cfg loadgen.Config, times int) ([]time.Duration, error) {
	var gaps []time.Duration
	cfg.During = func(ctx context.Context, g *loadgen.Gaps) error {
		for range times {
			gap, err := b.killLeaderAndMeasureGap(ctx, c, g)
			if err != nil {
				return err
			}
			gaps = append(gaps, gap)
		}
		return nil
	}
	_, err := loadgen.Run(ctx, cfg)
	slices.Sort(gaps)
	return gaps, err
}

func (b *bench) killLeaderAndMeasureGap(ctx context.Context, c *localcluster.Cluster, g *loadgen.Gaps) (time.Duration, error) {
	leader, err := c.Leader(ctx)
	if err != nil {
		return 0, err
	}
	g.Reset()
	killedAt := time.Now()
	if err := leader.Kill(); err != nil {
		return 0, err
	}
	err = localcluster.Poll(ctx, 10*time.Millisecond, "completions flow again", func() bool {
		return time.Since(killedAt) > minWatchTime && g.SinceLastCompletion() < maxNormalGap
	})
	if err != nil {
		return 0, err
	}
	gap := g.Longest()
	if err := leader.Start(); err != nil {
		return 0, err
	}
	if err := c.AwaitCatchUp(ctx, leader); err != nil {
		return 0, err
	}
	return gap, sleep.For(ctx, killInterval-time.Since(killedAt))
}
