package taskcmd

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/tasklife"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxReasons is how many reasons are reported for the tasks of one batch at a time.
const maxReasons = 5

// WaitExplainer tells the user why something does not start, whenever that changes.
type WaitExplainer struct {
	App      *app.App
	Began    time.Time
	said     []string          // the keys of the last reasons
	assigned map[uint64]uint32 // how often each task had been assigned at the last look
}

// waitReason is why a task does not start.
type waitReason struct {
	task *taskraftv1.Task
	text string
	key  string // the same for reasons that differ only in the worker that reports them
}

// Explain prints why some tasks are waiting. subject is the task or batch that the user waits for. Reasons that
// pass by themselves are reported only if it is idle, and there is no other.
func (e *WaitExplainer) Explain(ctx context.Context, c *client.Client, subject string, idle bool, tasks ...*taskraftv1.Task) {
	reasons := e.reasons(tasks, idle && time.Since(e.Began) >= ExplainTransientDelay)
	if len(reasons) == 0 {
		return
	}
	said := e.said
	e.said = nil
	for _, r := range reasons {
		if e.said = append(e.said, r.key); !slices.Contains(said, r.key) {
			e.print(ctx, c, subject, r)
		}
	}
}

// reasons returns the different reasons that need the user's attention, or else perhaps the first routine one.
func (e *WaitExplainer) reasons(tasks []*taskraftv1.Task, withRoutine bool) (reasons []waitReason) {
	before := e.assigned
	e.assigned = make(map[uint64]uint32, len(tasks))
	var routine []waitReason
	for _, t := range tasks {
		e.assigned[t.GetId()] = t.GetAttempts()
		r := waitReason{task: t}
		var passes bool
		r.text, passes = ExplainWaiting(t)
		// Until every worker has released a task, it is either running or waiting for one that has not tried it.
		// With many or busy workers that takes long, and it begins again whenever one of them attaches.
		was, seen := before[t.GetId()]
		refusal := latestRefusal(t)
		if refusal != nil && (passes && t.GetState() == taskraftv1.TaskState_READY || t.GetState() == taskraftv1.TaskState_RUNNING && seen && was != t.GetAttempts()) {
			r.text, passes = "no worker has been able to run it so far"+lastRefusal(t), false
		}
		if r.key = r.text; refusal != nil && strings.HasSuffix(r.text, refusal.GetError()) {
			r.key = refusal.GetError()
		}
		same := func(other waitReason) bool {
			needs := t.GetWaitsForWorker()
			return other.key == r.key || needs != "" && needs == other.task.GetWaitsForWorker()
		}
		switch at := slices.IndexFunc(reasons, same); {
		case r.text == "":
		case passes:
			routine = append(routine, r)
		case at < 0:
			reasons = append(reasons, r)
		case latestRefusal(reasons[at].task) == nil: // only a task that a worker has tried has that worker's report
			reasons[at] = r
		}
	}
	if len(reasons) == 0 && withRoutine {
		return routine[:min(len(routine), 1)]
	}
	slices.SortFunc(reasons, func(a, b waitReason) int { return cmp.Compare(a.task.GetId(), b.task.GetId()) })
	return reasons[:min(len(reasons), maxReasons)]
}

// latestRefusal returns a task's last finished attempt if its worker could not run the task, or nil.
func latestRefusal(t *taskraftv1.Task) *taskraftv1.EndedAttempt {
	if ended := t.GetEnded(); len(ended) > 0 && tasklife.WasDeclined(ended[len(ended)-1]) && ended[len(ended)-1].GetError() != "" {
		return ended[len(ended)-1]
	}
	return nil
}

func (e *WaitExplainer) print(ctx context.Context, c *client.Client, subject string, r waitReason) {
	t, why := r.task, r.text
	if strings.HasPrefix(why, "waits ") || strings.HasPrefix(why, "starts ") {
		why = "it " + why
	}
	e.App.Info("taskraft: %s is waiting: %s", subject, show.Clean(why))
	switch {
	case t.GetWaitsForWorker() != "" && lastRefusal(t) == "":
		if near := nearestKind(ctx, c, t.GetSpec().GetKind()); near != "" {
			e.App.PrintHint("did you mean the kind "+show.Clean(near)+"?", "")
		}
		e.App.PrintHint("taskraft worker list -o wide", "")
	case t.GetUploadHeldBy() == reason.BlobsFull, t.GetHeldBy() == "blobs_full":
		e.App.PrintHint("taskraft cluster retention", "")
	case t.GetHeldBy() == "paused":
		e.App.PrintHint("taskraft queue resume {arg}", t.GetSpec().GetQueue())
	}
}
