package worker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

var echoChild = task.Define[string, string]("echo")

// callPattern starts a child task for each input, and returns their results.
type callPattern func(ctx context.Context, inputs []string) ([]string, error)

func callInFanOut(ctx context.Context, inputs []string) ([]string, error) {
	return echoChild.FanOut(ctx, "echo", inputs, 2).Get(ctx)
}

func callConcurrently(ctx context.Context, inputs []string) ([]string, error) {
	var calls []*worker.Future[string]
	for i, in := range inputs {
		calls = append(calls, echoChild.Start(ctx, fmt.Sprint("echo ", i), in))
	}
	return worker.All(calls...).Get(ctx)
}

func callSequentially(names ...string) callPattern {
	return func(ctx context.Context, inputs []string) (results []string, _ error) {
		for i, in := range inputs {
			result, err := echoChild.Call(ctx, names[i], in)
			if err != nil {
				return nil, err
			}
			results = append(results, result)
		}
		return results, nil
	}
}

func TestCallsMatchChangedInputs(t *testing.T) {
	for name, tt := range map[string]struct {
		form            callPattern
		runs            []string // the inputs of each attempt; the last entry also applies to all later attempts
		result, started string
	}{
		"a fan-out in another order":       {callInFanOut, []string{"a b b c d", "d b c a b"}, "d b c a b", "a b b c d"},
		"a fan-out that is partly started": {callInFanOut, []string{"a b", "c b d a", "d a c b"}, "d a c b", "a b c d"},
		"a fan-out with duplicates":        {callInFanOut, []string{"a a", "b a a", "a b a"}, "a b a", "a a b"},
		"a shorter fan-out":                {callInFanOut, []string{"a b c", "c"}, "c", "a b c"},
		"a fan-out with a changed input":   {callInFanOut, []string{"a b c", "c x a"}, "c b a", "a b c"},
		"numbered calls in another order":  {callConcurrently, []string{"a b b c d", "d b c a b"}, "d b c a b", "a b b c d"},
		"a timestamp in a loop":            {callSequentially("n1", "n2"), []string{"t1 t1", "t2 t2"}, "t1 t2", "t1 t2"},
		"the order within an input":        {callSequentially("n1", "n2"), []string{"a,b a,b", "b,a a,b"}, "a,b a,b", "a,b a,b"},
		"unrelated names":                  {callSequentially("start", "end"), []string{"a b", "b a"}, "a a", "a a"},
		"nothing is left to start":         {callSequentially("n1", "n2"), []string{"a b", "a b", "b a"}, "a b", "a b"},
	} {
		t.Run(name, func(t *testing.T) {
			var mu sync.Mutex
			var started []string
			m := tasktest.Start(t)
			m.Work(worker.Config{Handlers: task.Handlers(
				task.Workflow(echoChild, func(_ context.Context, in string) (string, error) {
					mu.Lock()
					defer mu.Unlock()
					started = append(started, in)
					return in, nil
				}),
				task.Workflow(flow, func(ctx context.Context, _ int) (string, error) {
					run := tt.runs[min(worker.TaskOf(ctx).Attempt, len(tt.runs))-1]
					results, err := tt.form(ctx, strings.Fields(run))
					return strings.Join(results, " "), err
				}),
			)})
			got, err := flow.Run(t.Context(), m.Client(), 0)
			if got != tt.result || err != nil {
				t.Errorf("got %q and %v, want %q", got, err, tt.result)
			}
			mu.Lock()
			defer mu.Unlock()
			slices.Sort(started)
			if got := strings.Join(started, " "); got != tt.started {
				t.Errorf("the children had the inputs %q, want %q", got, tt.started)
			}
		})
	}
}

// The inputs are large values, and one child fails until the workflow is retried manually.
func TestRetriedFanOutMatchesReorderedInputs(t *testing.T) {
	padding := strings.Repeat(" ", 300<<10)
	var mu sync.Mutex
	inputs := []string{"a" + padding, "b" + padding, "c" + padding}
	runs := map[string]int{}
	m := tasktest.Start(t)
	m.Work(worker.Config{Handlers: task.Handlers(
		task.Workflow(echoChild, func(_ context.Context, in string) (string, error) {
			mu.Lock()
			defer mu.Unlock()
			runs[in[:1]]++
			if in[:1] == "a" && runs["a"] == 1 {
				return "", worker.Permanent(errors.New("not yet"))
			}
			return in, nil
		}),
		task.Workflow(flow, func(ctx context.Context, _ int) (string, error) {
			mu.Lock()
			inputs = slices.Concat(inputs[1:], inputs[:1])
			own := inputs
			mu.Unlock()
			results, err := callInFanOut(ctx, own)
			return fmt.Sprint(slices.Equal(results, own)), err
		}),
	)})
	r, err := flow.Submit(t.Context(), m.Client(), 0, func(t *client.Task) { t.MaxAttempts = 1 })
	if err != nil {
		t.Fatal(err)
	}
	if _, err := flow.Wait(t.Context(), m.Client(), r.ID); err == nil || !strings.Contains(err.Error(), "not yet") {
		t.Fatalf("got %v, want the child's error", err)
	}
	if _, err := m.Client().Retry(t.Context(), r.ID); err != nil {
		t.Fatal(err)
	}
	if got, err := flow.Wait(t.Context(), m.Client(), r.ID); got != "true" || err != nil {
		t.Errorf("each input has its own result: got %q and %v", got, err)
	}
	mu.Lock()
	defer mu.Unlock()
	if got, want := fmt.Sprint(runs), "map[a:2 b:1 c:1]"; got != want {
		t.Errorf("got the runs %s, want %s", got, want)
	}
}

func TestNumberedCallsInAnotherOrderStop(t *testing.T) {
	r := newWorkflowRig(t)
	r.deploy(func(ctx context.Context, _ int) (_ int, err error) {
		invoices := []string{"one", "two"}
		if worker.TaskOf(ctx).Attempt > 1 {
			slices.Reverse(invoices)
		}
		for i := 0; i < len(invoices) && err == nil; i++ {
			_, err = rigChild.Call(ctx, fmt.Sprint("pay ", i), invoices[i])
		}
		return 0, err
	})
	r.wantEnd("DEAD", `this replay passes call "pay 1" the input that is recorded for call "pay 0"`, "")
}
