package taskview

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxReasons is how many reasons are reported for the tasks of one batch at a time.
const maxReasons = 5

// WaitExplainer tells the user why tasks do not start, each time the reason changes.
type WaitExplainer struct {
	App           *app.App
	Began         time.Time
	reportedKeys  []string          // identifies the explanations that were printed last, so that they are not repeated
	attemptCounts map[uint64]uint32 // each task's number of attempts at the previous poll
}

// waitReason is the reason why a task does not start.
type waitReason struct {
	task *taskraftv1.Task
	text string
	key  string // identifies the explanation, regardless of which worker reported the error in it
}

// Explain prints why the tasks are waiting, but does not repeat the explanations that it printed
// last time. subject names the task or batch that the user waits for.
//
// A transient cause, such as busy workers, is reported only if there is no other cause, the wait
// has lasted for ExplainTransientDelay, and idle is set. A caller that waits for a batch sets idle
// if none of its tasks is running.
func (e *WaitExplainer) Explain(ctx context.Context, c *client.Client, subject string, idle bool, tasks ...*taskraftv1.Task) {
	reasons := e.selectReasons(tasks, idle && time.Since(e.Began) >= ExplainTransientDelay)
	if len(reasons) == 0 {
		return
	}
	previous := e.reportedKeys
	e.reportedKeys = nil
	for _, r := range reasons {
		e.reportedKeys = append(e.reportedKeys, r.key)
		if !slices.Contains(previous, r.key) {
			e.printReason(ctx, c, subject, r)
		}
	}
}

// selectReasons returns up to maxReasons distinct reasons that need the user's attention. If there
// are none and withTransient is set, it returns the first transient reason.
func (e *WaitExplainer) selectReasons(tasks []*taskraftv1.Task, withTransient bool) (reasons []waitReason) {
	before := e.attemptCounts
	e.attemptCounts = make(map[uint64]uint32, len(tasks))
	var transientReasons []waitReason
	for _, t := range tasks {
		e.attemptCounts[t.GetId()] = t.GetAttempts()
		r := waitReason{task: t}
		var transient bool
		r.text, transient = ExplainWaiting(t)
		// A worker that cannot run a task gives it back. Until every worker has done so, the task
		// is either running or waiting for a worker that has not tried it. That phase is long if
		// there are many workers or busy workers, and it restarts whenever a worker attaches. So
		// report the workers' refusals without waiting for the phase to end.
		prevAttempts, seen := before[t.GetId()]
		rejected := lastRejectedAttempt(t)
		if rejected != nil && ((transient && t.GetState() == taskraftv1.TaskState_READY) || (t.GetState() == taskraftv1.TaskState_RUNNING && seen && prevAttempts != t.GetAttempts())) {
			r.text = "no worker has been able to run it so far" + rejectionSuffix(t)
			transient = false
		}
		r.key = r.text
		if rejected != nil && strings.HasSuffix(r.text, rejected.GetError()) {
			r.key = rejected.GetError()
		}
		same := func(other waitReason) bool {
			needs := t.GetWaitsForWorker()
			return other.key == r.key || (needs != "" && needs == other.task.GetWaitsForWorker())
		}
		switch i := slices.IndexFunc(reasons, same); {
		case r.text == "":
		case transient:
			transientReasons = append(transientReasons, r)
		case i < 0:
			reasons = append(reasons, r)
		case lastRejectedAttempt(reasons[i].task) == nil: // prefer a task that a worker has tried, because it has that worker's error
			reasons[i] = r
		}
	}
	if len(reasons) == 0 && withTransient {
		return transientReasons[:min(len(transientReasons), 1)]
	}
	slices.SortFunc(reasons, func(a, b waitReason) int { return cmp.Compare(a.task.GetId(), b.task.GetId()) })
	return reasons[:min(len(reasons), maxReasons)]
}

// lastRejectedAttempt returns a task's last finished attempt if the worker reported that it could
// not run the task. Otherwise it returns nil.
func lastRejectedAttempt(t *taskraftv1.Task) *taskraftv1.EndedAttempt {
	if ended := t.GetEnded(); len(ended) > 0 && timeline.WasDeclined(ended[len(ended)-1]) && ended[len(ended)-1].GetError() != "" {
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
