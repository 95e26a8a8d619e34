package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// followLog accumulates the updates that Follow has yielded for a task.
type followLog struct {
	out, err string
	attempts []int
	dropped  uint64
	progress float64
	states   []taskraftv1.TaskState
}

func (l *followLog) add(u client.Update) {
	for _, o := range u.Output {
		l.dropped += o.Dropped
		l.attempts = append(l.attempts, o.Attempt)
		if o.Stderr {
			l.err += string(o.Data)
		} else {
			l.out += string(o.Data)
		}
	}
	if u.Progress != nil {
		l.progress = u.Progress.GetFraction()
	}
	if u.Task != nil {
		l.states = append(l.states, u.Task.GetState())
	}
}

func (l *followLog) lastState() taskraftv1.TaskState {
	if len(l.states) == 0 {
		return 0
	}
	return l.states[len(l.states)-1]
}

// Each line arrives exactly once, even if the leader restarts in the middle. The last line arrives
// although the task finishes while there is no leader.
func TestFollowDeliversOutputAcrossRestarts(t *testing.T) {
	const lines = 60
	m := tasktest.Start(t)
	var want strings.Builder
	for i := range lines {
		fmt.Fprintf(&want, "line %d\n", i)
	}
	write, progressed := make(chan struct{}), make(chan struct{})
	resumeWriter := sync.OnceFunc(func() { close(progressed) })
	m.Work(worker.Config{Default: func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
		for i := range lines {
			<-write
			fmt.Fprintf(worker.Output(ctx, worker.Stdout), "line %d\n", i)
			if err := worker.ProgressOf(ctx, uint64(i+1), lines, ""); err != nil {
				t.Error(err)
			}
		}
		return worker.Result{}, nil
	}})
	c := m.Client()
	r, err := c.Submit(t.Context(), client.Task{})
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for i := range lines {
			write <- struct{}{}
			if i == lines/3 {
				if err := m.Restart(); err != nil {
					t.Error(err)
				}
			}
			if i == lines/2 {
				<-progressed
			}
			if i == lines-3 { // the rest is written while there is no leader
				if err := m.Stop(); err != nil {
					t.Error(err)
				}
			}
		}
		if err := m.Restart(); err != nil {
			t.Error(err)
		}
	}()
	var got followLog
	for u, err := range c.Follow(testContext(t), r.ID) {
		if err != nil {
			t.Fatal(err)
		}
		got.add(u)
		if got.progress > 0 {
			resumeWriter()
		}
	}
	if got.out != want.String() || got.dropped != 0 || got.err != "" {
		t.Errorf("%d bytes dropped, got\n%s", got.dropped, got.out)
	}
	if got.lastState() != taskraftv1.TaskState_SUCCEEDED {
		t.Errorf("states %v", got.states)
	}
}

// The output of the first attempt arrives before that of the second, both while the task runs and
// from the stored output afterwards.
func TestFollowDeliversAllAttemptsInOrder(t *testing.T) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Default: func(ctx context.Context, task *worker.Task) (worker.Result, error) {
		fmt.Fprintf(worker.Output(ctx, worker.Stdout), "out %d\n", task.Attempt)
		fmt.Fprintf(worker.Output(ctx, worker.Stderr), "err %d\n", task.Attempt)
		if task.Attempt == 1 {
			return worker.Result{}, worker.Snooze(1)
		}
		return worker.Result{}, worker.Permanent(errors.New("boom"))
	}})
	c := m.Client()
	r, err := c.Submit(t.Context(), client.Task{})
	if err != nil {
		t.Fatal(err)
	}
	for name, opts := range map[string][]client.FollowOption{"while it runs": nil, "afterwards": {client.WithoutWaiting()}} {
		if name == "afterwards" {
			if _, err := c.Wait(testContext(t), r.ID); err != nil {
				t.Fatal(err)
			}
		}
		var got followLog
		for u, err := range c.Follow(testContext(t), r.ID, opts...) {
			if err != nil {
				t.Fatal(err)
			}
			got.add(u)
		}
		if got.out != "out 1\nout 2\n" || got.err != "err 1\nerr 2\n" || fmt.Sprint(got.attempts) != "[1 1 2 2]" || got.lastState() != taskraftv1.TaskState_DEAD {
			t.Errorf("%s: %+v", name, got)
		}
	}
	for u, err := range c.Follow(testContext(t), r.ID, client.WithoutOutput()) {
		if err != nil || len(u.Output) != 0 || !u.Done || u.Task.GetError() != "boom" {
			t.Errorf("without output: %+v, %v", u, err)
		}
	}
	n := 0
	for _, err := range c.Follow(testContext(t), r.ID+1) {
		n++
		if err == nil || n > 1 {
			t.Errorf("a task that never was: %v", err)
		}
	}
}

// Every byte of output is either delivered or counted as dropped.
func TestFollowCountsDroppedOutput(t *testing.T) {
	const size = 8 << 20 // more than a queue stores by default
	m := tasktest.Start(t)
	m.Work(worker.Config{Default: func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
		_, err := io.WriteString(worker.Output(ctx, worker.Stdout), strings.Repeat("x", size))
		return worker.Result{}, err
	}})
	c := m.Client()
	r, err := c.Submit(t.Context(), client.Task{})
	if err != nil {
		t.Fatal(err)
	}
	var got followLog
	for u, err := range c.Follow(testContext(t), r.ID) {
		if err != nil {
			t.Fatal(err)
		}
		got.add(u)
	}
	if len(got.out) < 32<<10 || uint64(len(got.out))+got.dropped != size {
		t.Errorf("%d bytes received and %d lost of %d", len(got.out), got.dropped, size)
	}
}
