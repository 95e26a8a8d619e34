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
	// killInterval is the time between two kills. Followers start a fast election for a crashed
	// leader at most once in 5 s.
	killInterval = 6 * time.Second
	// minWatchTime is the minimum time for which completions are observed after a kill. After that,
	// the cluster has recovered once its last completion is more recent than maxNormalGap.
	minWatchTime = 2 * time.Second
	maxNormalGap = 100 * time.Millisecond
)

// timeRestart kills and restarts a master, and returns the time from its start until it has caught
// up. If wipe is set, the master loses its data first.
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

// lightLoad returns a load of single submits that is well below the masters' capacity. It has its
// own queue, which stays short, so its latency is not caused by queueing.
func (b *bench) lightLoad(c *localcluster.Cluster) loadgen.Config {
	return b.completeLoadConfig(c, loadgen.Config{Producers: 16, Batch: 1, Workers: 4, Slots: 64, Backlog: 16})
}

// measureFailovers kills the leader the given number of times under a load. It returns the gaps in
// completions, the shortest first.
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
