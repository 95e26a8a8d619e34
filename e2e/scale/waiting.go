package main

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/loadgen"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const tenMillion = 10_000_000

// measureWaitingBacklog runs whichever of the steps "memory", "search" and "restart" are selected.
// They share each trial's backlog, because filling it takes most of their time.
func (b *bench) measureWaitingBacklog(ctx context.Context) error {
	if b.preloaded {
		return nil
	}
	b.preloaded = true
	firstStep := b.step
	return b.runTrials(ctx, b.shapes, b.arrivals, func(t *trial, ctx context.Context) error {
		b.step = firstStep
		return t.onCluster(ctx, t.runWaitingSteps)
	})
}

func (t *trial) runWaitingSteps(ctx context.Context, c *localcluster.Cluster) error {
	startTime := time.Now()
	if _, err := t.preload(ctx, c, t.queued, nil); err != nil {
		return err
	}
	t.record(metric{name: fmt.Sprintf("submits/s until %s wait", formatCount(t.queued)), unit: "/s", targetVsBare: atLeast(75)}, float64(t.queued)/time.Since(startTime).Seconds())
	if err := waitForSnapshots(ctx, c); err != nil {
		return err
	}
	for _, s := range []struct {
		name string
		run  func(context.Context, *localcluster.Cluster) error
	}{{"memory", t.measureMemory}, {"search", t.measureSearch}, {"restart", t.measureRecovery}} {
		if !slices.Contains(t.only, s.name) {
			continue
		}
		t.step = s.name
		if err := s.run(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// preload submits n tasks that no worker serves, and returns their queues.
func (t *trial) preload(ctx context.Context, c *localcluster.Cluster, n int, adjust func(*client.Task)) ([]string, error) {
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	watching.Go(func() {
		for sleep.For(ctx, 200*time.Millisecond) == nil {
			if used := mib(clusterUsage(c).AnonRSS); used > float64(t.maxRSS) {
				stop(fmt.Errorf("a master uses %.0f MiB, more than -max-rss", used))
			}
		}
	})
	cfg := t.loadConfig(c)
	cfg.Payload = t.waitingPayload
	return loadgen.Preload(ctx, cfg, n, adjust)
}

// targetAt returns want if the trial's backlog is n tasks, and otherwise no target.
func (t *trial) targetAt(n int, want target) target {
	if t.queued != n {
		return target{}
	}
	return want
}

// targetAtMillions returns want if the trial's backlog is one to ten million tasks, and otherwise
// no target.
func (t *trial) targetAtMillions(want target) target {
	if t.queued < 1_000_000 || t.queued > tenMillion {
		return target{}
	}
	return want
}

// backlogMetricName appends the size of the trial's backlog to a metric's name.
func (t *trial) backlogMetricName(what string) string {
	return fmt.Sprintf("%s, %s waiting", what, formatCount(t.queued))
}

// measureMemory records the largest master's memory and a data directory's size, after the cluster
// has been idle for -measure.
func (t *trial) measureMemory(ctx context.Context, c *localcluster.Cluster) error {
	if err := sleep.For(ctx, t.measure); err != nil {
		return err
	}
	want := t.targetAt(1_000_000, atMost(300))
	if t.queued == tenMillion {
		want = atMost(1024)
	}
	u := clusterUsage(c)
	t.record(metric{name: t.backlogMetricName("anonymous RSS"), unit: "MiB", want: want}, mib(u.AnonRSS))
	t.record(metric{name: t.backlogMetricName("RSS"), unit: "MiB"}, mib(u.RSS))
	t.record(metric{name: t.backlogMetricName("peak RSS"), unit: "MiB"}, mib(u.PeakRSS))
	t.record(metric{name: t.backlogMetricName("data directory"), unit: "MiB"}, mib(diskUsage(filepath.Join(c.Dir(), c.Masters()[0].Name))))
	return nil
}

// diskUsage adds up the sizes of the files under dir. A file with several hard links counts once.
func diskUsage(dir string) (size int64) {
	seen := map[uint64]bool{}
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err != nil {
			return nil // the master has just removed the file
		}
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && !seen[stat.Ino] {
			seen[stat.Ino] = true
			size += info.Size()
		}
		return nil
	})
	return size
}

// measureRecovery times the restart of a follower after kill -9, and then the failovers under a
// light load.
func (t *trial) measureRecovery(ctx context.Context, c *localcluster.Cluster) error {
	followers, err := c.Followers(ctx)
	if err != nil {
		return err
	}
	elapsed, err := timeRestart(ctx, c, followers[0], false)
	if err != nil {
		return err
	}
	t.record(metric{name: t.backlogMetricName("restart until caught up"), unit: "s", want: t.targetAtMillions(atMost(8))}, elapsed.Seconds())
	if t.kills == 0 {
		return nil
	}
	gaps, err := t.measureFailovers(ctx, c, t.lightLoad(c), t.kills)
	if err != nil {
		return err
	}
	what := t.backlogMetricName(fmt.Sprintf("kill -9 of the leader, longest gap of %d", len(gaps)))
	t.record(metric{name: what, unit: "ms", want: t.targetAtMillions(atMost(300))}, millis(slices.Max(gaps)))
	return nil
}
