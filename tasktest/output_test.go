package tasktest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// The output of all three attempts of a task can be read after a restart of the master, for
// ordinary and push workers alike.
func TestOutputSurvivesARestart(t *testing.T) {
	m := tasktest.Start(t)
	text := func(attempt int) string { return strings.Repeat(fmt.Sprintln("attempt", attempt), 20_000) }
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var ids []uint64
	for _, push := range []*worker.Push{nil, {Listener: listener}} {
		w := m.Work(worker.Config{Push: push, Default: func(ctx context.Context, task *worker.Task) (worker.Result, error) {
			fmt.Fprint(worker.Output(ctx, worker.Stdout), text(task.Attempt))
			if task.Attempt < 3 {
				return worker.Result{}, worker.RetryAfter(errors.New("not yet"), time.Millisecond)
			}
			return worker.Result{}, nil
		}})
		for _, complete := range []bool{false, true} {
			r, err := m.Client().Submit(t.Context(), client.Task{Kind: "print", CompleteOutput: complete})
			if err == nil {
				_, err = m.Client().Wait(t.Context(), r.ID)
			}
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, r.ID)
		}
		if err := w.Stop(); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Restart(); err != nil {
		t.Fatal(err)
	}
	for _, id := range ids {
		got := make([]string, 3)
		for page, err := range m.Client().ReadOutput(t.Context(), id, client.OutputSelector{}) {
			if err != nil || len(page.Attempts) != 3 || !page.Attempts[0].GetComplete() {
				t.Fatalf("task %d: %v, %v", id, page.Attempts, err)
			}
			for _, o := range page.Output {
				got[o.Attempt-1] += string(o.Data)
			}
		}
		if !slices.Equal(got, []string{text(1), text(2), text(3)}) {
			t.Errorf("task %d: %.30q", id, got)
		}
	}
}
