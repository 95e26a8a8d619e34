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

// waiting runs the selected ones of the steps memory, search and restart. They share each trial's
// backlog, because filling it takes most of their time.
func (b *bench) waiting(ctx context.Context) error {
	if b.preloaded {
		return nil
	}
	b.preloaded = true
	first := b.step
	return b.compare(ctx, b.shapes, b.arrivals, func(t *trial, ctx context.Context) error {
		b.step = first
		return t.onCluster(ctx, t.waiting)
	})
}

func (t *trial) waiting(ctx context.Context, c *localcluster.Cluster) error {
	began := time.Now()
	if _, err := t.preload(ctx, c, t.queued, nil); err != nil {
		return err
	}
	t.record(metric{what: fmt.Sprintf("submits/s until %s wait", count(t.queued)), unit: "/s", ofBare: atLeast(75)}, float64(t.queued)/time.Since(began).Seconds())
	if err := untilSnapshotsEnd(ctx, c); err != nil {
		return err
	}
	for _, s := range []struct {
		name string
		run  func(context.Context, *localcluster.Cluster) error
	}{{"memory", t.memory}, {"search", t.search}, {"restart", t.recovery}} {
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
			if used := mib(usage(c).AnonRSS); used > float64(t.maxRSS) {
				stop(fmt.Errorf("a master uses %.0f MiB, more than -max-rss", used))
			}
		}
	})
	cfg := t.config(c)
	cfg.Payload = t.waitingPayload
	return loadgen.Preload(ctx, cfg, n, adjust)
}

// at returns a target that is set for a backlog of n tasks, and no target for any other backlog.
func (t *trial) at(n int, want bound) bound {
	if t.queued != n {
		return bound{}
	}
	return want
}

// atMillions returns a target that is set for backlogs of one to ten million tasks.
func (t *trial) atMillions(want bound) bound {
	if t.queued < 1_000_000 || t.queued > tenMillion {
		return bound{}
	}
	return want
}

// among names a metric of the trial's backlog.
func (t *trial) among(what string) string {
	return fmt.Sprintf("%s, %s waiting", what, count(t.queued))
}

// memory measures the largest master after the cluster was idle for -measure.
func (t *trial) memory(ctx context.Context, c *localcluster.Cluster) error {
	if err := sleep.For(ctx, t.measure); err != nil {
		return err
	}
	want := t.at(1_000_000, atMost(300))
	if t.queued == tenMillion {
		want = atMost(1024)
	}
	u := usage(c)
	t.record(metric{what: t.among("anonymous RSS"), unit: "MiB", want: want}, mib(u.AnonRSS))
	t.record(metric{what: t.among("RSS"), unit: "MiB"}, mib(u.RSS))
	t.record(metric{what: t.among("peak RSS"), unit: "MiB"}, mib(u.PeakRSS))
	t.record(metric{what: t.among("data directory"), unit: "MiB"}, mib(diskUsage(filepath.Join(c.Dir(), c.Masters()[0].Name))))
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

// recovery restarts a follower after kill -9, and then kills leaders under a light load.
func (t *trial) recovery(ctx context.Context, c *localcluster.Cluster) error {
	followers, err := c.Followers(ctx)
	if err != nil {
		return err
	}
	took, err := restarted(ctx, c, followers[0], false)
	if err != nil {
		return err
	}
	t.record(metric{what: t.among("restart until caught up"), unit: "s", want: t.atMillions(atMost(8))}, took.Seconds())
	if t.kills == 0 {
		return nil
	}
	gaps, err := t.killed(ctx, c, t.beat(c), t.kills)
	if err != nil {
		return err
	}
	what := t.among(fmt.Sprintf("kill -9 of the leader, longest gap of %d", len(gaps)))
	t.record(metric{what: what, unit: "ms", want: t.atMillions(atMost(300))}, millis(slices.Max(gaps)))
	return nil
}
