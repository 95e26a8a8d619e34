package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/worker"
)

// TestBacklogOnDisk checks that tasks that have spilled to the files of local snapshots survive a
// kill of the leader, a kill of all masters and the loss of one disk. Each task must then run with
// its own payload.
func TestBacklogOnDisk(t *testing.T) {
	c := newCluster(t, "--payload-memory", "4MiB", "--snapshot-bytes", "64KiB", "--tail-bytes", "1MiB")
	ctx, submitter := withTimeout(t, 2*time.Minute), newClient(t, c.Addrs())
	payloads := make(map[uint64]string)
	submit := func() {
		tasks := make([]client.Task, 500) // small batches, so that the log gets more entries than compaction retains
		for i := range tasks {
			tasks[i] = client.Task{Queue: "backlog", Payload: fmt.Appendf(nil, "payload %056d", len(payloads)+i)}
		}
		receipts, err := submitter.SubmitMany(ctx, tasks)
		must(t, err)
		for i, r := range receipts {
			payloads[r.ID] = string(tasks[i].Payload)
		}
	}
	for len(payloads) < 90_000 {
		submit()
	}
	// Compaction retains at least 128 entries before a snapshot. Any master may become the leader
	// later, so each must have truncated its log. Otherwise a wiped master could catch up without a
	// snapshot. A master logs "snapshot taken" after the truncation.
	snapshotLine := regexp.MustCompile(`(?s).*snapshot taken .*? index=(\d+)`)
	for _, m := range c.Masters() {
		must(t, localcluster.Poll(ctx, 200*time.Millisecond, m.Name+" has a local snapshot and has cut its log", func() bool {
			files, err := filepath.Glob(filepath.Join(c.Dir(), m.Name, "snapshots", "*[0-9]", "tasks-*"))
			must(t, err)
			log, err := os.ReadFile(filepath.Join(c.Dir(), m.Name+".log"))
			must(t, err)
			if last := snapshotLine.FindSubmatch(log); last != nil && len(files) > 0 {
				if index, _ := strconv.Atoi(string(last[1])); index > 160 {
					return true
				}
			}
			submit() // only more log entries trigger another snapshot
			return false
		}))
	}

	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	submit()
	must(t, leader.Start())
	must(t, c.AwaitCatchUp(ctx, leader))

	for _, m := range c.Masters() {
		must(t, m.Kill())
	}
	must(t, c.Start())
	submit()

	followers, err := c.Followers(ctx)
	must(t, err)
	wiped := followers[0]
	must(t, wiped.Kill())
	must(t, wiped.Wipe())
	must(t, wiped.Start())
	must(t, c.AwaitCatchUp(ctx, wiped))
	awaitVoters(t, c, "n1", "n2", "n3")
	status, err := wiped.AwaitStatus(ctx)
	must(t, err)
	if status.GetCounters()["snapshots_installed"] == 0 {
		t.Errorf("%s was sent no snapshot", wiped.Name)
	}
	_, _, err = c.Digest(ctx)
	must(t, err)

	runBacklog(t, c, payloads)
	_, _, err = c.Digest(ctx)
	must(t, err)
}

// runBacklog runs a worker until every task in payloads has run. It fails the test if a task
// arrives with the wrong payload.
func runBacklog(t *testing.T, c *localcluster.Cluster, payloads map[uint64]string) {
	t.Helper()
	ctx, stop := context.WithCancel(withTimeout(t, time.Minute))
	defer stop()
	var mu sync.Mutex
	ran := make(map[uint64]bool)
	must(t, worker.Run(ctx, worker.Config{
		Masters: c.Addrs(), Slots: 1000, Queues: []worker.Queue{{Name: "backlog"}},
		Default: func(_ context.Context, task *worker.Task) (worker.Result, error) {
			mu.Lock()
			defer mu.Unlock()
			if want, ok := payloads[task.ID]; !ok || string(task.Payload) != want {
				t.Error(invariant.Violation("S1", "task %d has the payload %q, want %q", task.ID, task.Payload, want))
				stop()
			}
			ran[task.ID] = true
			if len(ran) == len(payloads) {
				stop()
			}
			return worker.Result{}, nil
		},
	}))
	if len(ran) != len(payloads) {
		t.Error(invariant.Violation("S1", "%d of %d tasks have run", len(ran), len(payloads)))
	}
}
