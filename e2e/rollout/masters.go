package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// A rollout of masters restarts one master at a time, and transfers leadership to each as soon as
// it is back. During the rollout, this process submits and completes no-op tasks.

const submitters = 4

// mastersVerdict summarizes how the restarts of all masters affected callers.
type mastersVerdict struct {
	restarts, submitted, completed int
	failed                         int // calls that returned an error
	gap                            time.Duration
	gapEnd                         time.Time // when the longest gap ended, for finding it in the masters' logs
}

func (v mastersVerdict) String() string {
	return fmt.Sprintf("rollout: masters_restarted=%d submitted=%d completed=%d failed_calls=%d longest_gap_ms=%d until=%s",
		v.restarts, v.submitted, v.completed, v.failed, v.gap.Milliseconds(), v.gapEnd.UTC().Format("15:04:05.000"))
}

// completionTracker counts completions, and records the longest gap between two.
type completionTracker struct {
	mu   sync.Mutex
	n    int
	last time.Time

	gap    time.Duration
	gapEnd time.Time
}

func (c *completionTracker) add(worker.Settled) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.n++
	if c.n > 1 && now.Sub(c.last) > c.gap {
		c.gap, c.gapEnd = now.Sub(c.last), now
	}
	c.last = now
}

func (c *completionTracker) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.n
}

// restartMasters restarts all masters once with each of binaries. An empty name selects the binary
// under test.
func restartMasters(ctx context.Context, c *localcluster.Cluster, cfg client.Config, binaries []string) (v mastersVerdict, err error) {
	cl, err := client.New(cfg)
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()
	done := new(completionTracker)
	workerCtx, stopWorker := context.WithCancel(ctx)
	var running, submitting sync.WaitGroup
	defer running.Wait()
	defer stopWorker()
	running.Go(func() {
		nothing := func(context.Context, *worker.Task) (worker.Result, error) { return worker.Result{}, nil }
		_ = worker.Run(workerCtx, worker.Config{
			Masters: cfg.Masters, ClusterKeyFile: cfg.ClusterKeyFile, Queues: []worker.Queue{{Name: "restarts"}}, Slots: 2 * submitters,
			Handlers: map[string]worker.Handler{"nothing": nothing}, OnOutcome: done.add,
		})
	})
	var submitted, failed atomic.Int64
	loadCtx, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	for range submitters {
		submitting.Go(func() {
			for loadCtx.Err() == nil {
				r, err := cl.Submit(ctx, client.Task{Queue: "restarts", Kind: "nothing"})
				if err == nil {
					submitted.Add(1)
					_, err = cl.Wait(ctx, r.ID)
				}
				if err != nil {
					failed.Add(1)
					fmt.Println("rollout: a call failed:", err)
				}
			}
		})
	}
	for _, binary := range binaries {
		for _, m := range c.Masters() {
			m.Binary = binary
			if err := restartMaster(ctx, c, cl, m); err != nil {
				return v, err
			}
			v.restarts++
		}
	}
	stopLoad()
	submitting.Wait()
	// A submitter may learn that its task has finished before the worker does.
	pollCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	err = localcluster.Poll(pollCtx, 10*time.Millisecond, "the worker knows what became of its reports", func() bool {
		return done.count() >= int(submitted.Load())
	})
	done.mu.Lock()
	defer done.mu.Unlock()
	v.submitted = int(submitted.Load())
	v.failed = int(failed.Load())
	v.completed = done.n
	v.gap = done.gap
	v.gapEnd = done.gapEnd
	if v.failed > 0 {
		err = errors.Join(err, errors.New("restarts of masters have cost calls"))
	}
	return v, err
}

// restartMaster restarts a master, and tries to transfer leadership to it as soon as it responds.
func restartMaster(ctx context.Context, c *localcluster.Cluster, cl *client.Client, m *localcluster.Master) error {
	if err := m.Stop(); err != nil {
		return err
	}
	if err := m.Start(); err != nil {
		return err
	}
	if err := localcluster.Poll(ctx, 10*time.Millisecond, m.Name+" answers", func() bool {
		_, err := m.Status(ctx)
		return err == nil
	}); err != nil {
		return err
	}
	_, _ = cl.Transfer(ctx, m.Name) // rejected while the master catches up, and then the current leader stays
	if err := c.AwaitCatchUp(ctx, m); err != nil {
		return err
	}
	return compareHashes(ctx, c, cl)
}

// compareHashes compares the masters' state hashes at a recent log index. A hash covers every
// decision up to its index. The check is needed because masters of different versions do not
// compare their hashes themselves.
func compareHashes(ctx context.Context, c *localcluster.Cluster, cl *client.Client) error {
	var diverged error
	err := localcluster.Poll(ctx, 10*time.Millisecond, "all masters know their hash at one index", func() bool {
		var first *taskraftv1.GetStateHashResponse
		for _, m := range c.Masters() {
			h, err := cl.StateHash(ctx, m.GRPC, first.GetIndex())
			if err != nil {
				return false
			}
			first = cmp.Or(first, h)
			if h.GetHash() != first.GetHash() {
				diverged = invariant.Violation("C1", "%s and %s have different hashes at index %d", c.Masters()[0].Name, m.Name, h.GetIndex())
			}
		}
		return true
	})
	return errors.Join(err, diverged)
}
