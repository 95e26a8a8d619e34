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
	App           *app.App
	Began         time.Time
	reportedKeys  []string          // the keys of the last reasons
	attemptCounts map[uint64]uint32 // how often each task had been assigned at the last look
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
	reasons := e.selectReasons(tasks, idle && time.Since(e.Began) >= ExplainTransientDelay)
	if len(reasons) == 0 {
		return
	}
	previous := e.reportedKeys
	e.reportedKeys = nil
	for _, r := range reasons {
		if e.reportedKeys = append(e.reportedKeys, r.key); !slices.Contains(previous, r.key) {
			e.printReason(ctx, c, subject, r)
		}
	}
}

// selectReasons returns the different reasons that need the user's attention, or else perhaps the first routine one.
func (e *WaitExplainer) selectReasons(tasks []*taskraftv1.Task, withTransient bool) (reasons []waitReason) {
	before := e.attemptCounts
	e.attemptCounts = make(map[uint64]uint32, len(tasks))
	var transientReasons []waitReason
	for _, t := range tasks {
		e.attemptCounts[t.GetId()] = t.GetAttempts()
		r := waitReason{task: t}
		var transient bool
		r.text, transient = ExplainWaiting(t)
		// Until every worker has released a task, it is either running or waiting for one that has not tried it.
		// With many or busy workers that takes long, and it begins again whenever one of them attaches.
		prevAttempts, seen := before[t.GetId()]
		rejected := lastRejectedAttempt(t)
		if rejected != nil && (transient && t.GetState() == taskraftv1.TaskState_READY || t.GetState() == taskraftv1.TaskState_RUNNING && seen && prevAttempts != t.GetAttempts()) {
			r.text, transient = "no worker has been able to run it so far"+rejectionSuffix(t), false
		}
		if r.key = r.text; rejected != nil && strings.HasSuffix(r.text, rejected.GetError()) {
			r.key = rejected.GetError()
		}
		same := func(other waitReason) bool {
			needs := t.GetWaitsForWorker()
			return other.key == r.key || needs != "" && needs == other.task.GetWaitsForWorker()
		}
		switch i := slices.IndexFunc(reasons, same); {
		case r.text == "":
		case transient:
			transientReasons = append(transientReasons, r)
		case i < 0:
			reasons = append(reasons, r)
		case lastRejectedAttempt(reasons[i].task) == nil: // only a task that a worker has tried has that worker's report
			reasons[i] = r
		}
	}
	if len(reasons) == 0 && withTransient {
		return transientReasons[:min(len(transientReasons), 1)]
	}
	slices.SortFunc(reasons, func(a, b waitReason) int { return cmp.Compare(a.task.GetId(), b.task.GetId()) })
	return reasons[:min(len(reasons), maxReasons)]
}

// lastRejectedAttempt returns a task's last finished attempt if its worker could not run the task, or nil.
func lastRejectedAttempt(t *taskraftv1.Task) *taskraftv1.EndedAttempt {
	if ended := t.GetEnded(); len(ended) > 0 && tasklife.WasDeclined(ended[len(ended)-1]) && ended[len(ended)-1].GetError() != "" {
		return ended[len(ended)-1]
	}
	return nil
}

func (e *WaitExplainer) printReason(ctx context.Context, c *client.Client, subject string, r waitReason) {
	t, text := r.task, r.text
	if strings.HasPrefix(text, "waits ") || strings.HasPrefix(text, "starts ") {
		text = "it " + text
	}
	e.App.Info("taskraft: %s is waiting: %s", subject, show.Clean(text))
	switch {
	case t.GetWaitsForWorker() != "" && rejectionSuffix(t) == "":
		if near := suggestKind(ctx, c, t.GetSpec().GetKind()); near != "" {
			e.App.PrintHint("did you mean the kind "+show.Clean(near)+"?", "")
		}
		e.App.PrintHint("taskraft worker list -o wide", "")
	case t.GetUploadHeldBy() == reason.BlobsFull, t.GetHeldBy() == "blobs_full":
		e.App.PrintHint("taskraft cluster retention", "")
	case t.GetHeldBy() == "paused":
		e.App.PrintHint("taskraft queue resume {arg}", t.GetSpec().GetQueue())
	}
}
