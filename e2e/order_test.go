package e2e

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/worker"
)

// TestOrderPerKey runs 50 tasks of mixed priorities for each of 200 keys in an ordered queue. A
// fifth of the attempts fail, while workers are replaced and leaders are killed. According to the
// workers' own journal, no attempt of a task may start after a later task of the same key has
// started (S27).
func TestOrderPerKey(t *testing.T) {
	t.Parallel()
	const keys, perKey = 200, 50
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 5*time.Minute)
	_, err := cl.UpdateQueue(ctx, "ledger", client.QueueSettings{Ordered: client.Ordered, MaxAttempts: 100, BackoffBase: 5 * time.Millisecond, BackoffMax: 20 * time.Millisecond})
	must(t, err)
	var batch client.Batch
	for i := range keys * perKey {
		key := fmt.Sprint("account-", i%keys)
		batch.Tasks = append(batch.Tasks, client.Task{Queue: "ledger", Kind: "book", ConcurrencyKey: key, Payload: []byte(key), Priority: new(int32(i % 7))})
	}
	_, err = cl.SubmitBatch(ctx, batch)
	must(t, err)

	var mu sync.Mutex
	journal := make(map[string][]uint64)
	book := func(_ context.Context, task *worker.Task) (worker.Result, error) {
		mu.Lock()
		defer mu.Unlock()
		journal[string(task.Payload)] = append(journal[string(task.Payload)], task.ID)
		if task.Fence%5 == 0 {
			return worker.Result{}, errors.New("the bank does not answer")
		}
		return worker.Result{}, nil
	}
	for round := range 4 {
		workerCtx, stop := context.WithCancel(ctx)
		var workers sync.WaitGroup
		for n := range 3 {
			workers.Go(func() {
				err := worker.Run(workerCtx, worker.Config{
					Masters: c.Addrs(), ID: fmt.Sprintf("w%d-%d", round, n), Slots: 32, Queues: []worker.Queue{{Name: "ledger"}},
					Handlers: map[string]worker.Handler{"book": book}, Logger: slog.New(slog.DiscardHandler),
				})
				if err != nil && workerCtx.Err() == nil {
					t.Error(err)
				}
			})
		}
		awaitSucceeded := func(n int) error {
			return localcluster.Poll(ctx, 5*time.Millisecond, "more is done", func() bool {
				q, err := cl.Queue(ctx, "ledger", client.WithStale())
				return err == nil && q.GetSucceeded() >= uint64(n)
			})
		}
		const eighth = keys * perKey / 8
		err := awaitSucceeded((2*round + 1) * eighth)
		if leader, e := c.Leader(ctx); err == nil && e == nil && round%2 == 0 {
			killAndRestart(t, c, leader)
		}
		err = errors.Join(err, awaitSucceeded((2*round+2)*eighth))
		stop()
		workers.Wait()
		must(t, err)
	}
	attempts := 0
	for key, ids := range journal {
		attempts += len(ids)
		if !slices.IsSorted(ids) || len(slices.Compact(slices.Clone(ids))) != perKey {
			t.Error(invariant.Violation("S27", "%s ran as %v, want %d tasks in order", key, ids, perKey))
		}
	}
	if len(journal) != keys || attempts <= keys*perKey {
		t.Errorf("%d attempts for %d keys, want %d keys and some retries", attempts, len(journal), keys)
	}
	_, _, err = c.Digest(ctx)
	must(t, err)
}
