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

// snapshotWatcher sees from the masters' directories when snapshots are written, and
// sorts the submits by that.
type snapshotWatcher struct {
	outsideSnapshot, duringSnapshot measure.Histogram
	inProgress                      atomic.Int64 // a snapshot was under way in this look, else 0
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
		firstSeen := map[string]time.Time{} // by unfinished snapshot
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

// unfinishedSnapshots are the snapshots that masters are writing.
func unfinishedSnapshots(c *localcluster.Cluster) []string {
	found, _ := filepath.Glob(filepath.Join(c.Dir(), "*", "snapshots", "*.tmp"))
	return found
}

// waitForSnapshots waits until no master has written a snapshot for more than the second
// in which each decides about its next one.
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

// countSnapshotsDuring waits and returns how many snapshots all masters have finished meanwhile.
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

// recordSubmit sorts a submit by whether a snapshot was under way at its end.
func (w *snapshotWatcher) recordSubmit(elapsed time.Duration) {
	if w.inProgress.Load() > 0 {
		w.duringSnapshot.Add(elapsed)
	} else {
		w.outsideSnapshot.Add(elapsed)
	}
}

// busyFraction is how much of the time any master was writing one.
func (w *snapshotWatcher) busyFraction() float64 {
	return float64(w.busyPolls) / float64(max(w.polls, 1))
}

func (w *snapshotWatcher) stop() {
	w.stopOnce.Do(func() { close(w.done) })
	w.running.Wait()
}
