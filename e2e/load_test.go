package e2e

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// commandTask returns a task that runs argv with stdin as its standard input.
func commandTask(t *testing.T, queue, stdin string, argv ...string) client.Task {
	t.Helper()
	body, err := json.Marshal(struct {
		Argv  []string `json:"argv"`
		Stdin string   `json:"stdin"`
	}{argv, stdin})
	if err != nil {
		t.Fatal(err)
	}
	return client.Task{Queue: queue, Kind: "command", Payload: body, ContentType: "application/json"}
}

// waitForFileScript returns shell code that waits until file exists. A test creates the file to let
// a task finish.
func waitForFileScript(file string) string { return "until [ -e " + file + " ]; do sleep 0.02; done" }

// commandStdout returns the standard output of a command task. It returns an error unless the task
// succeeded with exit status 0.
func commandStdout(task *taskraftv1.Task) (string, error) {
	var r struct {
		ExitCode int    `json:"exit_code"`
		Stdout   string `json:"stdout"`
		Stderr   string `json:"stderr"`
	}
	if task.GetState() != taskraftv1.TaskState_SUCCEEDED {
		return "", fmt.Errorf("task %d is %v: %s %s", task.GetId(), task.GetState(), task.GetReason(), task.GetError())
	}
	if err := json.Unmarshal(task.GetResult(), &r); err != nil {
		return "", fmt.Errorf("task %d: result %q: %w", task.GetId(), task.GetResult(), err)
	}
	if r.ExitCode != 0 {
		return "", fmt.Errorf("task %d: exit status %d: %s", task.GetId(), r.ExitCode, r.Stderr)
	}
	return r.Stdout, nil
}

// awaitRunning waits until the task is running with a fencing token greater than afterFence, and
// returns the task.
func awaitRunning(t *testing.T, c *client.Client, id, afterFence uint64) *taskraftv1.Task {
	t.Helper()
	var task *taskraftv1.Task
	ctx := withTimeout(t, time.Minute)
	must(t, localcluster.Poll(ctx, 5*time.Millisecond, fmt.Sprintf("task %d runs under a fence above %d", id, afterFence), func() bool {
		var err error
		task, err = c.Get(ctx, id)
		must(t, err)
		return task.GetState() == taskraftv1.TaskState_RUNNING && task.GetAttempt().GetFence() > afterFence
	}))
	return task
}

// sha256sumOutput returns the output of sha256sum for text on its standard input.
func sha256sumOutput(text string) string { return fmt.Sprintf("%x  -\n", sha256.Sum256([]byte(text))) }

// loadGenerator submits tasks at a steady rate, regardless of failures of the masters, and keeps
// its own list of the acknowledged tasks. Nothing else may use its queue.
type loadGenerator struct {
	client *client.Client
	queue  string
	stop   context.CancelFunc
	wg     sync.WaitGroup

	mu sync.Mutex // guards the fields below
	// want holds the expected output of each acknowledged task, keyed by task id.
	want         map[uint64]string
	duplicateIDs []uint64 // task ids that were returned by two different submits
	submitErrors []error
}

// startLoad submits a sha256sum task to queue every interval. At most 256 calls are in flight, each
// with a timeout of one minute.
func startLoad(t *testing.T, masters []string, queue string, interval time.Duration) *loadGenerator {
	t.Helper()
	return startLoadWithClient(t, newClient(t, masters), queue, interval)
}

// startLoadWithClient is like startLoad, but uses the given client.
func startLoadWithClient(t *testing.T, c *client.Client, queue string, interval time.Duration) *loadGenerator {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	l := &loadGenerator{client: c, queue: queue, stop: cancel, want: make(map[uint64]string)}
	calls := make(chan struct{}, 256)
	l.wg.Go(func() {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for n := 0; ; n++ {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			text := fmt.Sprintf("%s %d\n", queue, n)
			task := commandTask(t, queue, text, "sha256sum")
			calls <- struct{}{}
			l.wg.Go(func() {
				defer func() { <-calls }()
				l.submit(t.Context(), task, sha256sumOutput(text))
			})
		}
	})
	t.Cleanup(func() {
		l.stop()
		l.wg.Wait()
	})
	return l
}

func (l *loadGenerator) submit(ctx context.Context, task client.Task, want string) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	receipt, err := l.client.Submit(ctx, task)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch _, seen := l.want[receipt.ID]; {
	case err != nil:
		l.submitErrors = append(l.submitErrors, err)
	case seen:
		l.duplicateIDs = append(l.duplicateIDs, receipt.ID)
	default:
		l.want[receipt.ID] = want
	}
}

// finish stops submitting, waits until every call has returned and checks that
// none failed.
func (l *loadGenerator) finish(t *testing.T) {
	t.Helper()
	l.stop()
	l.wg.Wait()
	if len(l.submitErrors) > 0 {
		t.Errorf("%d of %d submits failed, want none: %v", len(l.submitErrors), len(l.submitErrors)+len(l.want), errors.Join(l.submitErrors...))
	}
	if len(l.duplicateIDs) > 0 {
		t.Error(invariant.Violation("S3", "two submits were answered with one task: %v", l.duplicateIDs))
	}
}

// failureCount returns how many calls have failed so far.
func (l *loadGenerator) failureCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.submitErrors)
}

// checkResults waits for every acknowledged task, and verifies its result (S1, S5). It then checks
// that the workers' journals have exactly one completion of each task (S4). The workers in killed
// may have died between completing a task and journaling it, so their completions may be missing.
func (l *loadGenerator) checkResults(t *testing.T, c *localcluster.Cluster, tally *localcluster.Tally, killed map[string]bool) {
	t.Helper()
	mayBeUnjournaled := make(map[uint64]bool)
	for id, task := range l.awaitTasks(t) {
		switch got, err := commandStdout(task); {
		case err != nil:
			t.Error(err)
		case got != l.want[id]:
			t.Error(invariant.Violation("S5", "task %d printed %q, want %q", id, got, l.want[id]))
		}
		if n := len(task.GetEnded()); n > 0 && killed[task.GetEnded()[n-1].GetWorkerId()] {
			mayBeUnjournaled[id] = true
		}
	}
	ctx := withTimeout(t, 2*time.Minute)
	for task, err := range l.client.List(ctx, "queue="+l.queue, client.WithLinearizable()) {
		if _, ours := l.want[task.GetId()]; err != nil || !ours {
			t.Error(invariant.Violation("S2", "the masters list task %d, which nobody submitted, or fail: %v", task.GetId(), err))
		}
	}
	var readErr error
	err := localcluster.Poll(ctx, 20*time.Millisecond, "every completion is in a journal", func() bool {
		lines, err := c.Settled()
		tally.Add(lines...)
		readErr = err
		return err != nil || len(l.missingCompletions(tally, mayBeUnjournaled)) == 0
	})
	if err := errors.Join(err, readErr); err != nil {
		t.Errorf("%v: tasks %v", err, l.missingCompletions(tally, mayBeUnjournaled))
	}
	if duplicates := tally.Duplicates(); len(duplicates) > 0 {
		t.Error(invariant.Violation("S4", "completions recorded more than once: tasks %v", duplicates))
	}
}

// awaitTasks waits for every acknowledged task to finish, and returns the tasks by id. It times out
// if no task finishes for a minute. There is no total limit, because a test runs longer on a slow
// machine, and so leaves more tasks to wait for.
func (l *loadGenerator) awaitTasks(t *testing.T) map[uint64]*taskraftv1.Task {
	t.Helper()
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	stalled := time.AfterFunc(time.Minute, func() { cancel(errors.New("no task has finished for a minute")) })
	defer stalled.Stop()
	records := make(map[uint64]*taskraftv1.Task, len(l.want))
	for finished, err := range l.client.WaitAll(ctx, slices.Values(slices.Sorted(maps.Keys(l.want)))) {
		if finished.Task == nil {
			t.Fatal(invariant.Violation("S1", "acknowledged task %d, after %d of %d had finished: %v", finished.ID, len(records), len(l.want), err))
		}
		records[finished.ID] = finished.Task
		stalled.Reset(time.Minute)
	}
	if len(records) != len(l.want) {
		t.Fatal(invariant.Violation("S1", "%d of %d acknowledged tasks have finished: %v", len(records), len(l.want), context.Cause(ctx)))
	}
	return records
}

// missingCompletions returns the ids of the tasks whose completion should be in a journal but is
// not.
func (l *loadGenerator) missingCompletions(tally *localcluster.Tally, mayBeUnjournaled map[uint64]bool) (ids []uint64) {
	for id := range l.want {
		if !tally.Has(id) && !mayBeUnjournaled[id] {
			ids = append(ids, id)
		}
	}
	return ids
}
