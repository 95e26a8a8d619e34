package taskview

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// ExplainInterval is how often a waiting command checks why its task has not started.
	ExplainInterval = 2 * time.Second
	// ExplainTransientDelay is how long a command waits before it also reports transient reasons,
	// such as busy workers.
	ExplainTransientDelay = 5 * time.Second
)

// ExplainWaiting returns why a task makes no progress, or "" if it is not waiting. transient
// reports whether the reason is expected to go away without the user's help.
func ExplainWaiting(t *taskraftv1.Task) (text string, transient bool) {
	queue, key := t.GetSpec().GetQueue(), t.GetSpec().GetConcurrencyKey()
	switch state := t.GetState(); {
	case t.GetUploadHeldBy() != "":
		return "waits for room to upload a large value (" + t.GetUploadHeldBy() + ")", false
	case state != taskraftv1.TaskState_READY && state != taskraftv1.TaskState_SCHEDULED:
		return "", false
	case t.GetWaitsForWorker() != "":
		return "no connected worker can run it (" + t.GetWaitsForWorker() + ")" + rejectionSuffix(t), false
	case t.GetHeldBy() == "paused":
		return "the queue " + queue + " is paused", false
	case state == taskraftv1.TaskState_READY && timeline.DeferralReason(t) != "":
		return "the queue " + queue + " is held, because its tasks add to the stored data and " + timeline.DeferralReason(t), false
	case timeline.DeferralReason(t) != "":
		return "waits for room for its child tasks: " + timeline.DeferralReason(t), true
	case t.GetWaitsBehind() != 0:
		return "waits behind task " + phrase.NonZero(t.GetWaitsBehind()) + " of the key " + key, true
	case t.GetHeldBy() == "handler":
		return "a handler holds the queue " + queue, true
	case t.GetHeldBy() == "key_handler":
		return "a handler holds the key " + key, true
	case t.GetHeldBy() == "concurrency":
		return "the queue " + queue + " is at its concurrency limit", true
	case t.GetHeldBy() == "rate":
		return "the queue " + queue + " is at its rate limit", true
	case t.GetHeldBy() == "kind_concurrency":
		return "the kind " + t.GetSpec().GetKind() + " is at its concurrency limit", true
	case t.GetHeldBy() == "kind_rate":
		return "the kind " + t.GetSpec().GetKind() + " is at its rate limit", true
	case t.GetHeldBy() == "key_concurrency":
		return "the key " + key + " is at its concurrency limit", true
	case t.GetHeldBy() == "key_rate":
		return "the key " + key + " is at its rate limit", true
	case state == taskraftv1.TaskState_READY:
		return "waits for a free worker", true
	case t.GetParkedFor().GetKind() == taskraftv1.StepKind_STEP_BACKOFF:
		return "waits to retry step " + t.GetParkedFor().GetName(), true
	case t.GetParkedFor() != nil:
		return "waits for " + stepKindName(t.GetParkedFor().GetKind()) + " " + t.GetParkedFor().GetName(), true
	case t.GetHeld() && t.GetSchedule() != "":
		return "waits for the earlier runs of schedule " + t.GetSchedule(), true
	case t.GetHeld():
		return "waits for its turn among the child tasks of " + phrase.NonZero(t.GetCaller()), true
	case t.GetEligibleTime().AsTime().Before(time.Now()) && t.GetWaitsFor()+uint32(len(t.GetSpec().GetAfter())) > 0:
		return "waits for its dependencies", true
	}
	startTime := t.GetEligibleTime().AsTime().Local().Format(time.DateTime)
	if t.GetError() != "" {
		return t.GetError() + "; the next attempt starts at " + startTime, true
	}
	return "starts at " + startTime, true
}

// rejectionSuffix returns the error from the last worker that could not run a task, formatted as
// the end of a sentence. It returns "" if there is no such error.
func rejectionSuffix(t *taskraftv1.Task) string {
	for _, e := range slices.Backward(t.GetEnded()) {
		if timeline.WasDeclined(e) && e.GetError() != "" {
			return "; " + e.GetWorkerId() + " reports: " + e.GetError()
		}
	}
	return ""
}

// StartExplainer periodically reports on stderr why a task does not start, until stop is called.
func StartExplainer(ctx context.Context, a *app.App, c *client.Client, id uint64) (stop func()) {
	e := WaitExplainer{App: a, Began: time.Now()}
	return RunPeriodically(ctx, ExplainInterval, func(ctx context.Context) {
		if t, err := c.Get(ctx, id); err == nil {
			e.Explain(ctx, c, fmt.Sprint("task ", id), true, t)
		}
	})
}

// RunPeriodically calls f at each interval in a new goroutine, until stop is called or ctx is done.
// stop waits for the goroutine to exit.
func RunPeriodically(ctx context.Context, interval time.Duration, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		tick := time.NewTicker(interval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				f(ctx)
			case <-ctx.Done():
				return
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// describeBlockingTask names the task that must finish before t can start in its ordered queue.
func describeBlockingTask(t *taskraftv1.Task) string {
	if t.GetWaitsBehind() == 0 {
		return ""
	}
	return fmt.Sprintf("task %d of key %s", t.GetWaitsBehind(), show.Clean(t.GetSpec().GetConcurrencyKey()))
}

// suggestKind returns the most similar kind that some worker handles. It returns "" if no kind is
// similar, or if a worker handles kind itself.
func suggestKind(ctx context.Context, c *client.Client, kind string) string {
	workers, _ := c.Workers(ctx, false, client.WithStale()) // an error only means that there is no suggestion
	var kinds []string
	for _, w := range workers {
		kinds = append(kinds, w.GetKinds()...)
	}
	if slices.Contains(kinds, kind) {
		return ""
	}
	return settings.Nearest(kind, slices.Values(kinds))
}

// UnknownQueueWarning returns a warning if the queue does not exist, which usually means a typo. It
// returns "" if the queue exists or the caller cannot see it.
func UnknownQueueWarning(ctx context.Context, a *app.App, c *client.Client, name string) string {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	_, err := c.Queue(ctx, name)
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Reason != reason.QueueNotFound {
		return ""
	}
	text := "there is no queue " + name
	names, _ := app.QueueNames(ctx, c) // an error only means that there is no suggestion
	if near := settings.Nearest(name, slices.Values(names)); near != "" {
		text += " (did you mean " + near + "?)"
	}
	return text
}
