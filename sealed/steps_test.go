package sealed_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// While a workflow is suspended, the master stores its steps and child calls, and can read neither.
func TestStepsAreSealed(t *testing.T) {
	_, keys := newKeys(t)
	m := tasktest.Start(t)
	m.Work(worker.Config{
		Slots: 2, Middleware: []worker.Middleware{keys.Handler},
		Default: worker.Workflow(func(ctx context.Context, w *worker.Task) (worker.Result, error) {
			if w.Kind == "child" {
				return worker.Result{Data: append(w.Payload, " answer"...)}, nil
			}
			word, err := worker.Step(ctx, "word", func(context.Context) (string, error) { return "secret step", nil })
			if err != nil {
				return worker.Result{}, err
			}
			res, err := worker.CallTask(ctx, "ask", &taskraftv1.TaskSpec{Kind: "child", Payload: []byte("secret question")})
			if err != nil {
				return worker.Result{}, err
			}
			if _, err := worker.WaitSignal[string](ctx, "go", time.Hour); err != nil {
				return worker.Result{}, err
			}
			return worker.Result{Data: []byte(word + ", " + string(res.Data))}, nil
		}),
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	task, err := keys.Seal(client.Task{Kind: "parent"})
	if err != nil {
		t.Fatal(err)
	}
	r, err := m.Client().Submit(ctx, task)
	if err != nil {
		t.Fatal(err)
	}
	var record *taskraftv1.Task
	for tick := time.NewTicker(5 * time.Millisecond); record.GetParkedFor().GetName() != "go"; <-tick.C {
		if record, err = m.Client().Get(ctx, r.ID); err != nil {
			t.Fatal(err)
		}
	}
	if text := record.String(); len(record.GetSteps()) != 2 || strings.Contains(text, "secret") {
		t.Errorf("a master has %s", text)
	}
	if err := m.Client().Signal(ctx, r.ID, "go", ""); err != nil {
		t.Fatal(err)
	}
	if record, err = m.Client().Wait(ctx, r.ID); err != nil {
		t.Fatal(err)
	}
	if record, err = keys.Open(record); err != nil || string(record.GetResult()) != "secret step, secret question answer" {
		t.Errorf("got %q, %v", record.GetResult(), err)
	}
}

// A handler gets its inputs decrypted, and the new payload of a restart is encrypted.
func TestInputsAndRestartsAreSealed(t *testing.T) {
	_, keys := newKeys(t)
	m := tasktest.Start(t)
	m.Work(worker.Config{
		Middleware: []worker.Middleware{keys.Handler},
		Default: worker.Workflow(func(ctx context.Context, w *worker.Task) (worker.Result, error) {
			if len(w.Payload) > 0 {
				return worker.Result{Data: append(w.Payload, '!')}, nil
			}
			var text []byte
			for in, err := range worker.Inputs(ctx) {
				if err != nil {
					return worker.Result{}, err
				}
				text = append(in.Payload, in.Result.Data...)
			}
			return worker.Result{}, worker.Restart(ctx, text, "text/plain")
		}),
	})
	var tasks []client.Task
	for _, plain := range []client.Task{{Kind: "first", Payload: []byte("secret")}, {Kind: "second", AfterItems: []uint32{0}}} {
		task, err := keys.Seal(plain)
		if err != nil {
			t.Fatal(err)
		}
		tasks = append(tasks, task)
	}
	receipts, err := m.Client().SubmitMany(t.Context(), tasks)
	if err != nil {
		t.Fatal(err)
	}
	record, err := m.Client().Wait(t.Context(), receipts[1].ID)
	if err != nil {
		t.Fatal(err)
	}
	if record, err = keys.Open(record); err != nil || string(record.GetResult()) != "secretsecret!!" {
		t.Errorf("got %v, %v", record, err)
	}
}

// A replay recognizes nested steps, although the marker of a nested step is encrypted together with
// its result.
func TestReplayOfNestedSteps(t *testing.T) {
	_, keys := newKeys(t)
	handler := func(outer string) worker.Handler {
		return keys.Handler(worker.Workflow(func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
			_, err := worker.Step(ctx, outer, func(ctx context.Context) (int, error) {
				return worker.Step(ctx, "inner", func(context.Context) (int, error) { return 1, nil })
			})
			if err != nil {
				return worker.Result{}, err
			}
			_, err = worker.WaitSignal[any](ctx, "go", 0)
			return worker.Result{}, err
		}))
	}
	m, ctx := tasktest.Start(t), t.Context()
	m.Work(worker.Config{Default: handler("outer")})
	task, err := keys.Seal(client.Task{Kind: "nesting"})
	if err != nil {
		t.Fatal(err)
	}
	receipt, err := m.Client().Submit(ctx, task)
	if err := errors.Join(err, m.Advance(ctx, 0)); err != nil {
		t.Fatal(err)
	}
	history, err := tasktest.LoadHistory(ctx, m.Client(), receipt.ID)
	if err != nil {
		t.Fatal(err)
	}
	for outer, want := range map[string][]string{"outer": nil, "renamed": {"outer"}} {
		got, err := worker.Replay(ctx, handler(outer), history)
		if err != nil || got.Outcome != worker.ReplayPending || !slices.Equal(got.Unused, want) {
			t.Errorf("as %s: got %+v, %v, want the unused steps %q", outer, got, err, want)
		}
	}
}
