package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/verify/checker"
	"github.com/taskraft/taskraft/worker"
)

// stormKinds are faults of the services that handlers call.
var stormKinds = []faultKind{
	{name: "retry storm", inject: retryStorm, long: true},
}

const (
	stormQueue       = "hooks"
	stormTasks       = 8000
	stormFailures    = 12  // of each task
	stormMemoryLimit = 460 // in MiB: 90 % of the 0.5 GiB that the manual plans for a small master
)

// retryStorm fails every task of a large backlog many times with a long error, and kills the leader
// halfway. The masters must accept tasks for another queue throughout, and keep the whole backlog.
//
// The storm gets a cluster of its own, because the testbed's masters record every entry and do not
// have the default memory settings.
func retryStorm(ctx context.Context, inj *injector, f *checker.Fault) (effect string, err error) {
	f.Target = "api"
	dir, err := os.MkdirTemp(inj.bed.dir, "storm-")
	if err != nil {
		return "", err
	}
	cluster, err := localcluster.NewCluster(inj.bed.cluster.Binary(), dir, 3, "--insecure")
	if err != nil {
		return "", err
	}
	defer func() {
		if err = errors.Join(err, cluster.Close()); err == nil {
			err = os.RemoveAll(dir) // the errors take a gigabyte
		}
	}()
	cluster.Env = []string{fmt.Sprintf("GOMEMLIMIT=%dMiB", stormMemoryLimit)}
	if err := cluster.Start(); err != nil {
		return "", err
	}
	cl, err := client.New(client.Config{Masters: cluster.Addrs()})
	if err != nil {
		return "", err
	}
	defer cl.Close()
	delivery := client.Task{Queue: stormQueue, Kind: "deliver", MaxAttempts: 100, BackoffBase: time.Millisecond, BackoffMax: time.Millisecond}
	for tasks := range slices.Chunk(slices.Repeat([]client.Task{delivery}, stormTasks), 1000) {
		if _, err := cl.SubmitMany(ctx, tasks); err != nil {
			return "", err
		}
	}

	var failures atomic.Int64
	stopWorker := startFailingWorker(ctx, cluster, &failures)
	defer stopWorker()
	if err := submitUntil(ctx, cl, &failures, stormTasks*stormFailures/2); err != nil {
		return "", err
	}
	leader, err := cluster.Leader(ctx)
	if err != nil {
		return "", err
	}
	if err := errors.Join(leader.Kill(), leader.Start()); err != nil {
		return "", err
	}
	if err := submitUntil(ctx, cl, &failures, stormTasks*stormFailures); err != nil {
		return "", err
	}
	stopWorker()

	if live, err := cl.CountLive(ctx, fmt.Sprintf("queue=%s", stormQueue)); err != nil {
		return "", err
	} else if live != stormTasks {
		return "", invariant.Violation("S1", "%d of %d tasks are left after the storm", live, stormTasks)
	}
	var largest int64
	for _, m := range cluster.Masters() {
		if !m.Running() {
			return "", invariant.Violation("L1", "%s has exited during the storm: %s", m.Name, m.Process().LogTail(2000))
		}
		largest = max(largest, m.Process().Usage().AnonRSS)
	}
	return fmt.Sprintf("%d failures, and the largest master uses %d of %d MiB", failures.Load(), largest>>20, stormMemoryLimit), nil
}

// startFailingWorker starts a worker that fails every task of stormQueue with a traceback of 4 kB,
// and counts the failures. stop waits until the worker has returned, and can be called repeatedly.
func startFailingWorker(ctx context.Context, cluster *localcluster.Cluster, failures *atomic.Int64) (stop func()) {
	traceback := strings.Repeat("  File \"urllib3/connectionpool.py\", line 787, in urlopen\n", 70)
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		// Without a worker, submitUntil reports that the failures have stalled.
		_ = worker.Run(ctx, worker.Config{
			Masters: cluster.Addrs(), Queues: []worker.Queue{{Name: stormQueue}}, Slots: 200, Logger: slog.New(slog.DiscardHandler),
			Default: func(_ context.Context, t *worker.Task) (worker.Result, error) {
				failures.Add(1)
				return worker.Result{}, fmt.Errorf("attempt %d of task %d: connection refused\n%s", t.Attempt, t.ID, traceback)
			},
		})
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// submitUntil submits tasks to a queue other than stormQueue until failures has reached want. Each
// task must be accepted.
func submitUntil(ctx context.Context, cl *client.Client, failures *atomic.Int64, want int64) error {
	var rejection error
	err := localcluster.Poll(ctx, 100*time.Millisecond, fmt.Sprintf("%d attempts have failed", want), func() bool {
		_, rejection = cl.Submit(ctx, client.Task{Queue: "mail", Kind: "welcome"})
		return rejection != nil || failures.Load() >= want
	})
	if rejection != nil {
		return invariant.Violation("L1", "a task for another queue after %d failures: %w", failures.Load(), rejection)
	}
	return err
}
