package main

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/lab/measure"
)

// snapshotWatcher polls the masters' directories to detect when snapshots are written, and groups
// submit latencies by whether a snapshot was in progress.
type snapshotWatcher struct {
	outsideSnapshot, duringSnapshot measure.Histogram
	inProgress                      atomic.Int64 // number of unfinished snapshots at the last poll
	polls                           int
	busyPolls                       int
	longest                         time.Duration

	stopOnce sync.Once
	done     chan struct{}
	running  sync.WaitGroup
}

const snapshotPollInterval = 10 * time.Millisecond

func watchSnapshots(c *localcluster.Cluster) *snapshotWatcher {
	w := &snapshotWatcher{done: make(chan struct{})}
	w.running.Go(func() {
		tick := time.NewTicker(snapshotPollInterval)
		defer tick.Stop()
		firstSeen := map[string]time.Time{} // keyed by the path of an unfinished snapshot
		for {
			select {
			case <-tick.C:
			case <-w.done:
				return
			}
			w.poll(c, firstSeen)
		}
	})
	return w
}

// unfinishedSnapshots returns the paths of the snapshots that masters are writing.
func unfinishedSnapshots(c *localcluster.Cluster) []string {
	found, _ := filepath.Glob(filepath.Join(c.Dir(), "*", "snapshots", "*.tmp"))
	return found
}

// waitForSnapshots waits until no master has been writing a snapshot for two seconds. That exceeds
// the one-second interval at which a master decides on its next snapshot.
func waitForSnapshots(ctx context.Context, c *localcluster.Cluster) error {
	const quiet = 2 * time.Second
	last := time.Now()
	for time.Since(last) < quiet {
		if len(unfinishedSnapshots(c)) > 0 {
			last = time.Now()
		}
		if err := sleep.For(ctx, snapshotPollInterval); err != nil {
			return err
		}
	}
	return nil
}

// countSnapshotsDuring waits for d, and returns how many snapshots all masters finished in that
// time.
func countSnapshotsDuring(ctx context.Context, c *localcluster.Cluster, d time.Duration) (uint64, error) {
	before, err := snapshotsTaken(ctx, c)
	if err != nil {
		return 0, err
	}
	if err := sleep.For(ctx, d); err != nil {
		return 0, err
	}
	after, err := snapshotsTaken(ctx, c)
	return after - before, err
}

func snapshotsTaken(ctx context.Context, c *localcluster.Cluster) (n uint64, err error) {
	for _, m := range c.Masters() {
		s, err := m.AwaitStatus(ctx)
		if err != nil {
			return 0, err
		}
		n += s.GetCounters()["snapshots"]
	}
	return n, nil
}

func (w *snapshotWatcher) poll(c *localcluster.Cluster, firstSeen map[string]time.Time) {
	found := unfinishedSnapshots(c)
	w.inProgress.Store(int64(len(found)))
	w.polls++
	if len(found) > 0 {
		w.busyPolls++
	}
	for _, path := range found {
		if firstSeen[path].IsZero() {
			firstSeen[path] = time.Now()
		}
		w.longest = max(w.longest, time.Since(firstSeen[path]))
	}
}

// recordSubmit records a submit's latency, according to whether a snapshot was in progress when it
// returned.
func (w *snapshotWatcher) recordSubmit(elapsed time.Duration) {
	if w.inProgress.Load() > 0 {
		w.duringSnapshot.Add(elapsed)
	} else {
		w.outsideSnapshot.Add(elapsed)
	}
}

// busyFraction returns the fraction of time during which any master was writing a snapshot.
func (w *snapshotWatcher) busyFraction() float64 {
	return float64(w.busyPolls) / float64(max(w.polls, 1))
}

func (w *snapshotWatcher) stop() {
	w.stopOnce.Do(func() { close(w.done) })
	w.running.Wait()
}
