package myapp

import (
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// start returns a master with a worker for one recipe's task.
func start(t *testing.T, queue string, route task.Route) (*tasktest.Master, *client.Client) {
	t.Helper()
	m := tasktest.Start(t)
	m.Work(worker.Config{Queues: []worker.Queue{{Name: queue}}, Handlers: task.Handlers(route), DrainTimeout: time.Millisecond})
	return m, m.Client()
}

// must returns the result of a call that has no reason to fail.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func until(t *testing.T, what string, condition func() bool) {
	t.Helper()
	deadline := time.After(30 * time.Second)
	for !condition() {
		select {
		case <-deadline:
			t.Fatalf("not within 30 s: %s", what)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func awaitState(t *testing.T, c *client.Client, id uint64, want string) (record *taskraftv1.Task) {
	t.Helper()
	until(t, "the task is "+want, func() bool {
		record = must(c.Get(t.Context(), id))
		return record.GetState().String() == want
	})
	return record
}

func awaitFailure(t *testing.T, c *client.Client, id uint64) {
	t.Helper()
	until(t, "an attempt fails", func() bool { return must(c.Get(t.Context(), id)).GetFailures() > 0 })
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}
