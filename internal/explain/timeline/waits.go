package timeline

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// workerWait is the wait of a READY task.
var workerWait = Part{What: "for a worker"}

// nextAttemptTitle is the title (Part.What) of a wait between attempts. It is shown after "waits"
// or "waited".
const nextAttemptTitle = "for the next attempt"

// finishedWaitTitle is the title of the period between a task's finish and its manual retry.
const finishedWaitTitle = "to be retried manually"

// broadcastWaitTitle is the title of a broadcast's wait for the copies that it sends to workers.
const broadcastWaitTitle = "for its target workers"

// isWaitToStart reports whether the task may have been ready during a wait in progress. A pause of
// its queue prolongs only such a wait, and not a wait for a time, a signal or another task.
func isWaitToStart(p *Part) bool {
	return p.What == workerWait.What || p.What == broadcastWaitTitle || (p.What == nextAttemptTitle && p.Why == "")
}

// newWaitAfterEvent returns the wait that begins with an event.
func (b *timelineBuilder) newWaitAfterEvent(e *taskraftv1.Event) Part {
	parents := len(b.task.GetSpec().GetAfter())
	switch {
	case e.GetType() == "parked":
		p := parseSuspension(e.GetDetail())
		p.Suspended = true
		return p
	case e.GetDetail() == detailUnknown:
		return Part{What: nextAttemptTitle}
	case e.GetState() == taskraftv1.TaskState_READY:
		return workerWait
	// A task that runs without an attempt is a broadcast, which waits for the copies that it sends
	// to workers.
	case e.GetState() == taskraftv1.TaskState_RUNNING:
		return Part{What: broadcastWaitTitle}
	case e.GetType() == "failed", e.GetType() == "timed_out":
		return Part{What: nextAttemptTitle, Why: "retry backoff"}
	case e.GetType() == "snoozed":
		return Part{What: nextAttemptTitle, Why: "snoozed by its handler"}
	case parents == 1:
		return Part{What: "for task", Task: b.task.GetSpec().GetAfter()[0]}
	case parents > 1:
		return Part{What: fmt.Sprintf("for %d tasks", parents)}
	case e.GetType() == "updated":
		return Part{What: "for its start time"}
	case e.GetType() == "created" && b.task.GetCaller() != 0:
		return Part{What: "for its start time", Why: "its caller delays it, or limits how many child tasks run at once"}
	case e.GetType() == "created", e.GetType() == "replaced":
		return Part{What: "for its start time", Why: "submitted with a delay"}
	}
	return Part{What: nextAttemptTitle}
}

// parseSuspension returns the timeline part for the period in which a workflow is suspended. detail
// is the Event.detail of the suspension, which names what the workflow waits for.
func parseSuspension(detail string) Part {
	kind, name, _ := strings.Cut(detail, " ")
	switch kind {
	case "room":
		return Part{What: "for room for its child tasks"}
	case "sleep":
		return Part{What: "in a sleep step:", Name: name}
	case "backoff":
		return Part{What: "to retry the step", Name: name}
	case "signal":
		return Part{What: "for signal", Name: name}
	case "call":
		const task = ", task "
		i := strings.LastIndex(name, task)
		if i < 0 {
			break
		}
		id, _ := strconv.ParseUint(name[i+len(task):], 10, 64) // an id of 0 is shown without a link
		return Part{What: "for the task that it called:", Name: name[:i], Task: id}
	}
	return Part{What: "as its handler asked"}
}

// describeCurrentPeriod fills in the end, the deadline and the explanation of the wait or attempt
// that is still in progress. It takes them from the current state of the task and its queue.
func (b *timelineBuilder) describeCurrentPeriod() {
	if b.currentPeriodIndex < 0 {
		return
	}
	p, t := &b.parts[b.currentPeriodIndex], b.task
	p.To = b.now
	if p.Kind == Run {
		p.Until = toTime(t.GetAttempt().GetDeadline())
		return
	}
	p.What = "waits " + p.What
	switch t.GetState() {
	case taskraftv1.TaskState_SCHEDULED:
		if reason := DeferralReason(t); reason != "" {
			p.Why, p.Bad = reason, true
		} else if w := t.GetParkedFor(); w != nil {
			p.Until = toTime(w.GetUntil())
		} else if t.GetHeld() && t.GetSchedule() != "" {
			p.Why = "an earlier run of its schedule has not finished"
		} else if t.GetHeld() {
			p.Why = "its caller limits how many child tasks run at once"
		} else if t.GetWaitsFor() == 0 {
			p.Until = toTime(t.GetEligibleTime())
		} else if t.GetWaitsFor() > 0 && p.Task == 0 {
			p.Why = fmt.Sprintf("%d of them have not finished", t.GetWaitsFor())
		}
	case taskraftv1.TaskState_READY:
		b.explainWhyNotStarted(p)
	}
	if e := t.GetExpireTime(); e != nil && t.GetAttempts() == 0 && p.Until.IsZero() {
		p.Until = e.AsTime()
	}
}

// DeferralReason describes the limit that holds a task back, such as a full queue or a lack of disk
// space. It returns "" if there is none. A suspended workflow is held back because the limit keeps
// its child tasks from being created. A ready task is held back because the tasks of its queue add
// to the stored data.
func DeferralReason(t *taskraftv1.Task) string {
	switch t.GetHeldBy() {
	case "queue_full":
		return "the queue " + cmp.Or(t.GetFullQueue(), "of its child tasks") + " is full"
	case "blobs_full":
		return "their large values exceed the queue's share of --blob-bytes"
	case "disk_low":
		return "the leader is low on disk space"
	case "memory_low":
		return "the leader is low on memory"
	case "token_rate":
		return "its worker's token is at its rate limit"
	}
	return ""
}

// explainWhyNotStarted sets the reason why a READY task has not started.
func (b *timelineBuilder) explainWhyNotStarted(p *Part) {
	q, spec := b.facts.Queue, b.task.GetSpec()
	p.Bad = true
	switch perKey := q.GetSettings().GetMaxRunningPerKey(); {
	case q.GetHeldBy() == "paused":
		p.Why = "the queue is paused"
	case b.task.GetWaitsForWorker() != "":
		p.Why = "no connected worker can run it; it needs"
		p.Text = b.task.GetWaitsForWorker()
	case DeferralReason(b.task) != "":
		p.Why = "the queue's tasks add to the stored data, and " + DeferralReason(b.task)
	case q.GetHeldBy() == "handler":
		p.Why = fmt.Sprintf("the handler of task %d holds the queue", q.GetHeldByTask())
	case b.task.GetHeldBy() == "key_handler":
		p.Why = "a handler holds its concurrency key:"
		p.Text = spec.GetConcurrencyKey()
	case q.GetHeldBy() == "concurrency":
		p.Why = fmt.Sprintf("the queue is at its concurrency limit of %d", q.GetSettings().GetMaxRunning())
	case q.GetHeldBy() == "rate":
		p.Why = "the queue is at its rate limit"
	case b.task.GetHeldBy() == "kind_concurrency":
		p.Why = "its kind is at the concurrency limit that its workers announce"
	case b.task.GetHeldBy() == "kind_rate":
		p.Why = "its kind is at the rate limit that its workers announce"
	case spec.GetConcurrencyKey() != "" && perKey == 1:
		p.Why = "only one task with its concurrency key runs at a time:"
		p.Text = spec.GetConcurrencyKey()
	case spec.GetConcurrencyKey() != "" && perKey > 1:
		p.Why = fmt.Sprintf("at most %d tasks with its concurrency key run at a time:", perKey)
		p.Text = spec.GetConcurrencyKey()
	default:
		p.Why = "the workers are busy, or other tasks are ahead of it"
		p.Bad = false
	}
}

// toTime converts a timestamp, and returns the zero time for nil.
func toTime(at *timestamppb.Timestamp) (t time.Time) {
	if at != nil {
		t = at.AsTime()
	}
	return t
}
