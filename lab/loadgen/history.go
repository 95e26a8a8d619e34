package loadgen

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/verify/checker"
)

// historyRecorder records the histories of a sample of tasks, for the checker. A nil recorder
// records nothing.
type historyRecorder struct {
	epoch      time.Time
	epochNanos int64 // epoch in Unix nanoseconds
	maxTasks   int

	mu           sync.Mutex
	sampleStride uint64 // a task is recorded if its id is a multiple of this, which doubles whenever maxTasks is exceeded
	tasks        map[uint64]*taskHistory
}

// taskHistory holds the recorded submit and executions of one task.
type taskHistory struct {
	submit checker.Op // zero until the submit is acknowledged
	runs   []checker.Run
}

func newHistoryRecorder(maxTasks int, epoch time.Time) *historyRecorder {
	if maxTasks == 0 {
		return nil
	}
	return &historyRecorder{epoch: epoch, epochNanos: epoch.UnixNano(), maxTasks: maxTasks, sampleStride: 1, tasks: make(map[uint64]*taskHistory)}
}

// update calls apply with the history of a task, if the task is in the sample.
func (t *historyRecorder) update(id uint64, apply func(*taskHistory)) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if id%t.sampleStride != 0 {
		return
	}
	entry := t.tasks[id]
	if entry == nil {
		entry = new(taskHistory)
		t.tasks[id] = entry
	}
	apply(entry)
	for len(t.tasks) > t.maxTasks {
		t.sampleStride *= 2
		for id := range t.tasks {
			if id%t.sampleStride != 0 {
				delete(t.tasks, id)
			}
		}
	}
}

// unixNanos converts a time since the start of the run to Unix nanoseconds.
func (t *historyRecorder) unixNanos(since time.Duration) int64 { return t.epochNanos + int64(since) }

func (t *historyRecorder) recordSubmit(producer int, r client.Receipt, call, ret time.Duration) {
	t.update(r.ID, func(entry *taskHistory) {
		name := fmt.Sprintf("producer-%d", producer)
		entry.submit = checker.Op{
			Client: name, Kind: "submit", Task: r.ID, Intent: fmt.Sprintf("%s at %d", name, call),
			Call: t.unixNanos(call), Return: t.unixNanos(ret), Outcome: checker.OK, Index: r.Index,
		}
	})
}

func (t *historyRecorder) recordRun(worker string, id, fence uint64, start, end time.Duration) {
	t.update(id, func(entry *taskHistory) {
		entry.runs = append(entry.runs, checker.Run{Worker: worker, Task: id, Fence: fence, Start: t.unixNanos(start), End: t.unixNanos(end)})
	})
}

func (t *historyRecorder) recordConfirmation(id, fence uint64) {
	t.update(id, func(entry *taskHistory) {
		for i := range entry.runs {
			entry.runs[i].Confirmed = entry.runs[i].Confirmed || entry.runs[i].Fence == fence
		}
	})
}

// buildHistory returns everything that was recorded, together with the tasks' current states on the
// masters. A task with a confirmed completion that the masters no longer have counts as succeeded,
// because retention has removed it.
func (t *historyRecorder) buildHistory(ctx context.Context, c *client.Client, queues []string) (*checker.History, error) {
	if t == nil {
		return nil, nil
	}
	states := make(map[uint64]string)
	for _, q := range queues {
		for task, err := range c.List(ctx, client.TaskFilter{Queue: q}.String(), client.WithLinearizable()) {
			if err != nil {
				return nil, fmt.Errorf("read the tasks at the end: %w", err)
			}
			states[task.GetId()] = task.GetState().String()
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	h := new(checker.History)
	for id, entry := range t.tasks {
		if entry.submit.Kind != "" {
			h.Ops = append(h.Ops, entry.submit)
		}
		h.Runs = append(h.Runs, entry.runs...)
		final := checker.Final{Task: id, State: states[id]}
		if final.State == "" {
			if slices.ContainsFunc(entry.runs, func(r checker.Run) bool { return r.Confirmed }) {
				final.State = "SUCCEEDED"
			} else {
				final.Gone = true
			}
		}
		h.Finals = append(h.Finals, final)
	}
	return h, nil
}
