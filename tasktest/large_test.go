package tasktest_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/sealed"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

const minLargeBytes, maxLargeBytes = 64<<10 + 1, 16 << 20

func patternBytes(size int) []byte { return bytes.Repeat([]byte("0123456"), size/7+1)[:size] }

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantValue(t *testing.T, what string, got, want []byte, err error) {
	t.Helper()
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s: got %d bytes and %v, want %d bytes", what, len(got), err, len(want))
	}
}

func echoPayload(_ context.Context, t *worker.Task) (worker.Result, error) {
	if t.Kind == "fail" {
		return worker.Result{Data: t.Payload}, worker.Permanent(errors.New("as asked"))
	}
	return worker.Result{Data: t.Payload}, nil
}

func TestLargeValuesOnEveryPath(t *testing.T) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Default: echoPayload})
	c := m.Client()
	ctx := t.Context()
	size := minLargeBytes
	next := func() client.Task { size++; return client.Task{Payload: patternBytes(size - 1)} }
	wantEchoed := func(what string, id uint64, err error) {
		t.Helper()
		noError(t, err)
		done, err := c.Wait(ctx, id)
		wantValue(t, what, done.GetResult(), patternBytes(size-1), err)
		whole, err := c.Get(ctx, id)
		wantValue(t, what+", payload", whole.GetSpec().GetPayload(), patternBytes(size-1), err)
	}
	first, err := c.Submit(ctx, next())
	wantEchoed("Submit", first.ID, err)
	many, err := c.SubmitMany(ctx, []client.Task{{After: []uint64{first.ID}}, next()})
	noError(t, err)
	wantEchoed("SubmitMany", many[1].ID, nil)
	batch, err := c.SubmitBatch(ctx, client.Batch{Tasks: []client.Task{next()}})
	wantEchoed("SubmitBatch", batch.First, err)
	id, err := c.SendSignal(ctx, client.Signal{UniqueKey: "k", Name: "go", Start: new(next())})
	wantEchoed("SendSignal", id, err)
	dead, _ := c.SubmitAsync(ctx, client.Task{Kind: "fail", Payload: patternBytes(minLargeBytes)}).Result()
	wantValue(t, "failure", dead.GetResult(), patternBytes(minLargeBytes), nil)
	_, err = c.RetryWith(ctx, dead.GetId(), client.RetryOptions{Payload: &client.Payload{Data: next().Payload}})
	wantEchoed("RetryWith", dead.GetId(), err)

	var got [][]byte
	for e, err := range c.RunAll(ctx, slices.Values(slices.Repeat([]client.Task{{Payload: patternBytes(minLargeBytes)}}, 10))) {
		noError(t, err)
		got = append(got, e.Task.GetResult())
	}
	for u, err := range c.Follow(ctx, first.ID) {
		noError(t, err)
		if u.Done {
			got = append(got, u.Task.GetResult())
		}
	}
	for in, err := range c.Inputs(ctx, many[0].ID) {
		noError(t, err)
		got = append(got, in.GetPayload(), in.GetResult())
	}
	wantValue(t, "RunAll, Follow and Inputs", slices.Concat(got...), bytes.Repeat(patternBytes(minLargeBytes), 13), nil)
}

func TestLargestValueSealedAndPushed(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m, file := tasktest.Start(t), filepath.Join(t.TempDir(), "keys")
	noError(t, sealed.NewKeys(file))
	keys, err := sealed.ReadKeys(file)
	noError(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	m.Work(worker.Config{Default: keys.Handler(echoPayload), Push: &worker.Push{Listener: listener}})
	secret, err := keys.Seal(client.Task{Payload: patternBytes(maxLargeBytes)})
	noError(t, err)
	done, err := m.Client().SubmitAsync(t.Context(), secret).Result()
	noError(t, err)
	done, err = keys.Open(done)
	wantValue(t, "result", done.GetResult(), patternBytes(maxLargeBytes), err)
}

func TestOversizeErrorsNameTheLimit(t *testing.T) {
	m := tasktest.Start(t)
	m.Work(worker.Config{Default: func(context.Context, *worker.Task) (worker.Result, error) {
		return worker.Result{Data: patternBytes(maxLargeBytes + 1)}, nil
	}})
	for want, large := range map[string]client.Task{
		"payload: got 16777217 bytes, want at most 16777216": {Payload: patternBytes(maxLargeBytes + 1)},
		"result: got 16777217 bytes, want at most 16777216":  {},
		"a callback cannot":  {OnDead: []client.Task{{Payload: patternBytes(5 << 20)}}},
		"a broadcast cannot": {Payload: patternBytes(5 << 20), Broadcast: new(client.Broadcast)},
	} {
		if _, err := m.Client().SubmitAsync(t.Context(), large).Result(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestLargeWorkflow(t *testing.T) {
	child := task.Define[string, string]("child")
	agent := task.Define[string, string]("agent")
	text := func(size int) string { return string(patternBytes(size)) }
	for name, maxKept := range map[string]int{"replayed": -1, "kept": 1} {
		t.Run(name, func(t *testing.T) {
			var effects atomic.Int64
			run := func(ctx context.Context, in string) (string, error) {
				if in != "" {
					return in, nil
				}
				for i := range 120 { // enough steps that the handler is kept
					want := text([]int{50_000, 10, 50_000, 100_000}[i%4] + i)
					got, err := worker.Step(ctx, fmt.Sprint("step", i), func(context.Context) (string, error) { effects.Add(1); return want, nil })
					if err != nil || got != want {
						return "", cmp.Or(err, worker.Permanent(fmt.Errorf("step %d returned %d bytes", i, len(got))))
					}
				}
				first, err := child.Call(ctx, "first", text(minLargeBytes))
				if err != nil {
					return "", err
				}
				rest, err := child.FanOut(ctx, "rest", []string{text(1 << 20), "small", text(200_000)}, 2).Get(ctx)
				if err != nil {
					return "", err
				}
				return "", agent.Restart(ctx, first+strings.Join(rest, ""))
			}
			m := tasktest.Start(t)
			m.Work(worker.Config{MaxKept: maxKept, Handlers: task.Handlers(task.Workflow(agent, run),
				task.Workflow(child, func(ctx context.Context, in string) (string, error) {
					earlier, err := agent.Results(ctx)
					return in + strings.Join(earlier, ""), err
				}))})
			r, err := agent.Submit(t.Context(), m.Client(), "", func(t *client.Task) { t.MaxAttempts = 1 })
			noError(t, err)
			_, err = agent.Wait(t.Context(), m.Client(), r.ID)
			noError(t, err)
			got, err := child.Run(t.Context(), m.Client(), "", func(t *client.Task) { t.After = []uint64{r.ID} })
			wantValue(t, "input", []byte(got), []byte(text(minLargeBytes)+text(1<<20)+"small"+text(200_000)), err)
			if effects.Load() != 120 {
				t.Errorf("120 steps had %d effects", effects.Load())
			}
		})
	}
}

func TestStepOverSizeLimitIsNotStarted(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m := tasktest.Start(t)
	var effects atomic.Int64
	m.Work(worker.Config{Default: worker.Workflow(func(ctx context.Context, _ *worker.Task) (_ worker.Result, err error) {
		for i := 0; err == nil; i++ {
			_, err = worker.Step(ctx, fmt.Sprint(i), func(context.Context) (string, error) { effects.Add(1); return string(patternBytes(15 << 20)), nil })
		}
		return worker.Result{}, err
	})})
	_, err := m.Client().SubmitAsync(t.Context(), client.Task{}).Result()
	if effects.Load() != 5 || !strings.Contains(fmt.Sprint(err), `step "5" was not started: a task can have 64 MiB`) {
		t.Errorf("got %d effects and %v, want 5 and the limit", effects.Load(), err)
	}
}
