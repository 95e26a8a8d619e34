package worker_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

func TestElsewhereDoesNotUseUpAttempts(t *testing.T) {
	for attempts, failure := range map[int]error{1: worker.Permanent(errors.New("no mount")), 2: worker.RetryAfter(errors.New("no mount"), time.Millisecond)} {
		m := tasktest.Start(t)
		busy := make(chan int, 1)
		failed := make(chan int, 9)
		free := make(chan int)
		submit := func() uint64 {
			r, err := flow.Submit(t.Context(), m.Client(), 0, func(t *client.Task) { t.MaxAttempts = attempts })
			if err != nil {
				t.Fatal(err)
			}
			return r.ID
		}
		m.Work(worker.Config{ID: "good", Slots: 1, Handlers: task.Handlers(task.Handle(flow, func(context.Context, int) (string, error) {
			busy <- 1
			<-free
			return "done", nil
		}))})
		submit()
		<-busy
		m.Work(worker.Config{OnOutcome: func(worker.Settled) { failed <- 1 }, Handlers: task.Handlers(task.Handle(flow, func(context.Context, int) (string, error) {
			return "", worker.Elsewhere(failure)
		}))})
		handedOn := submit()
		<-failed
		free <- 1
		<-busy

		stranded := submit()
		<-failed
		if _, err := m.Client().DrainWorker(t.Context(), "good"); err != nil {
			t.Fatal(err)
		}
		if _, err := flow.Wait(t.Context(), m.Client(), stranded); err == nil || !strings.Contains(err.Error(), "no mount") {
			t.Errorf("without another worker: got %v, want the failure", err)
		}
		close(free)
		if _, err := flow.Wait(t.Context(), m.Client(), handedOn); err != nil {
			t.Errorf("with %d attempts: %v", attempts, err)
		}
	}
}
