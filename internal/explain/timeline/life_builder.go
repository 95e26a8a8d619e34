package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// timelineBuilder converts a task's events, one at a time, into the waits, attempts and instants of
// its timeline.
type timelineBuilder struct {
	task  *taskraftv1.Task
	facts Facts
	now   time.Time

	parts              []Part
	currentPeriodIndex int                  // index in parts of the wait or attempt in progress, or -1
	lastAttempt        uint32               // number of the latest attempt since the submit or the last manual retry
	connectedAt        map[string]time.Time // when each worker connected, if it did so during the wait in progress
	queuePaused        bool                 // the queue was paused during the wait in progress
	isCountRestarted   bool                 // no attempt has started since a manual retry
}

func (b *timelineBuilder) addEvent(e *taskraftv1.Event) {
	at := e.GetTime().AsTime()
	switch e.GetType() {
	case "created":
		b.addSubmit(e)
		b.beginWait(at, b.newWaitAfterEvent(e))
	case "ready":
		b.beginWait(at, workerWait)
	case "replaced":
		b.addMoment(Part{From: at, What: "replaced by a later submit", By: requester(e)})
		b.beginWait(at, b.newWaitAfterEvent(e))
	case "updated":
		b.addMoment(Part{From: at, What: "updated", Text: e.GetDetail(), By: requester(e)})
		if b.currentPeriodIndex < 0 || b.parts[b.currentPeriodIndex].Kind != Wait || strings.Contains(e.GetDetail(), "run_at=") {
			b.beginWait(at, b.newWaitAfterEvent(e))
		}
	case "retried":
		b.lastAttempt = 0
		title := manualRetryTitle
		if b.restartsToCompensate(e) {
			title = compensateTitle
			if b.currentPeriodIndex >= 0 && b.parts[b.currentPeriodIndex].Kind == Wait {
				b.parts[b.currentPeriodIndex].What = "to be cancelled"
			}
		}
		b.isCountRestarted = title == manualRetryTitle
		b.addMoment(Part{From: at, What: title, By: requester(e), Why: onlyIf(e.GetDetail() == detailUnknown, "at this time or earlier")})
		b.beginWait(at, b.newWaitAfterEvent(e))
	case "assigned", "resumed":
		b.startAttempt(e)
	case "stopping":
		b.addMoment(Part{From: at, What: "told to stop", Why: stopTexts[e.GetCause()], Text: b.userReason(e.GetReason()), By: requester(e), Bad: true})
	case "failed", "snoozed", "released", "timed_out", "requeued", "parked":
		b.finishAttempt(e)
		b.beginWait(at, b.newWaitAfterEvent(e))
	case "completed", "dead", "cancelled", "expired":
		workerLost := e.GetType() == "completed" && (b.currentPeriodIndex < 0 || b.parts[b.currentPeriodIndex].Kind != Run)
		b.finishAttempt(e)
		b.addFinish(e, workerLost)
	case "refused":
		b.addMoment(Part{From: at, What: "late result rejected", Why: rejectionTexts[e.GetOutcome()], Worker: e.GetWorkerId(), Bad: true})
	case eventStepRecorded:
		p := Part{From: at, What: "step recorded:", Cause: eventStepRecorded, Name: e.GetDetail()}
		if e.GetError() != "" {
			p.What = "step failed:"
			p.Text = e.GetError()
			p.Bad = true
		}
		b.addMoment(p)
	case eventSignalled:
		b.addMoment(Part{From: at, What: signalSentTitle, Cause: eventSignalled, Name: e.GetDetail(), By: requester(e)})
	default:
		b.addRelatedEvent(e)
	}
}

// addRelatedEvent handles an event that is not the task's own. That is either a leader change, or
// an event of a queue or worker that may explain why the task is waiting.
func (b *timelineBuilder) addRelatedEvent(e *taskraftv1.Event) {
	at := e.GetTime().AsTime()
	waiting := b.currentPeriodIndex >= 0 && b.parts[b.currentPeriodIndex].Kind == Wait
	switch {
	case e.GetType() == LeaderChanged && len(b.parts) > 0:
		b.addMoment(Part{From: at, Term: e.GetTerm(), What: fmt.Sprintf("new leader in term %d:", e.GetTerm()), Name: cmp.Or(e.GetMember(), "not known")})
	case !waiting:
	case b.parts[b.currentPeriodIndex].What == finishedWaitTitle: // no queue or worker affects a finished task
	case e.GetType() == "session_opened":
		if b.connectedAt == nil {
			b.connectedAt = make(map[string]time.Time)
		}
		b.connectedAt[e.GetWorkerId()] = at
	case e.GetQueue() != b.task.GetSpec().GetQueue():
	case e.GetType() == "queue_paused":
		b.queuePaused = true
		b.addMoment(Part{From: at, What: "queue paused", By: requester(e), Bad: true})
	case e.GetType() == "queue_resumed":
		// The queue was paused until now, even if the event of the pause is missing.
		b.queuePaused = true
		b.addMoment(Part{From: at, What: "queue resumed", By: requester(e)})
	case e.GetType() == "queue_set":
		b.addMoment(Part{From: at, What: "queue changed:", Name: e.GetDetail(), By: requester(e)})
	}
}

// addMoment adds an instant, which has no duration, to the timeline.
func (b *timelineBuilder) addMoment(p Part) {
	p.To = p.From
	if last := len(b.parts) - 1; b.currentPeriodIndex == last && last >= 0 && p.What == signalSentTitle && b.parts[last].From.Equal(p.From) {
		// The signal ended the previous wait, so it belongs before the period that began at the
		// same time.
		b.parts = slices.Insert(b.parts, last, p)
		b.currentPeriodIndex++
		return
	}
	b.parts = append(b.parts, p)
}

// beginPeriod ends the wait or attempt in progress, and appends p as the next one.
func (b *timelineBuilder) beginPeriod(p Part) {
	b.endPeriod(p.From)
	p.Open = true
	b.currentPeriodIndex = len(b.parts)
	b.parts = append(b.parts, p)
}

// endPeriod ends the wait or attempt in progress, if there is one. It drops a wait of zero
// duration.
func (b *timelineBuilder) endPeriod(at time.Time) {
	if b.currentPeriodIndex < 0 {
		return
	}
	p := &b.parts[b.currentPeriodIndex]
	p.To, p.Open = at, false
	if p.Kind == Wait {
		if b.queuePaused && isWaitToStart(p) {
			p.Why, p.Bad = "the queue was paused", true
		}
		p.What = "waited " + p.What
		if !p.To.After(p.From) {
			b.parts = slices.Delete(b.parts, b.currentPeriodIndex, b.currentPeriodIndex+1)
		}
	}
	b.currentPeriodIndex, b.queuePaused = -1, false
	clear(b.connectedAt)
}

// beginWait begins the wait p, unless the task is already waiting for the same thing.
func (b *timelineBuilder) beginWait(at time.Time, p Part) {
	if b.currentPeriodIndex >= 0 && b.parts[b.currentPeriodIndex].Kind == Wait && b.parts[b.currentPeriodIndex].What == p.What && b.parts[b.currentPeriodIndex].Name == p.Name {
		return
	}
	p.Kind, p.From = Wait, at
	b.beginPeriod(p)
}

// The titles (Part.What) of the instants at which a signal was sent and at which the task was
// retried manually. The handler may never receive a signal that was sent.
const (
	signalSentTitle  = "signal sent:"
	manualRetryTitle = "retried manually"
)

// compensateTitle replaces manualRetryTitle if a cancellation has restarted a dead saga. The masters
// write the same text into the detail of that event.
const compensateTitle = "cancelled, to run its compensations"

// CompensationRestarts returns how often a cancellation has restarted the task as a dead saga. Each
// restart raises the task's generation, as a manual retry does.
func (l *Life) CompensationRestarts() (n uint32) {
	for _, p := range l.Parts {
		if p.What == compensateTitle {
			n++
		}
	}
	return n
}

// restartsToCompensate reports whether the retried event e comes from the cancellation of a dead
// saga. Without the event's detail, the task's record tells: it has the cancellation as a signal
// from the time in which the task was finished.
func (b *timelineBuilder) restartsToCompensate(e *taskraftv1.Event) bool {
	if e.GetDetail() == compensateTitle {
		return true
	}
	to := e.GetTime().AsTime()
	from := to
	if e.GetDetail() == detailUnknown && b.currentPeriodIndex >= 0 {
		from = b.parts[b.currentPeriodIndex].From
	}
	return slices.ContainsFunc(b.task.GetSteps(), func(s *taskraftv1.Step) bool {
		at := s.GetTime().AsTime()
		return s.GetName() == cancellationSignal && !at.Before(from) && !at.After(to)
	})
}

// The types of the events for a recorded step and for a signal. The timeline also stores them in
// Part.Cause, to mark the instants that come from such events.
const (
	eventStepRecorded = "step_recorded"
	eventSignalled    = "signalled"
)

// addSubmit adds the moment at which the task was submitted, and names the client, schedule, task
// or batch that submitted it.
func (b *timelineBuilder) addSubmit(e *taskraftv1.Event) {
	t, p := b.task, Part{From: e.GetTime().AsTime(), What: "submitted", By: requester(e)}
	switch {
	case t.GetSchedule() != "":
		p.What = "submitted by schedule"
		p.Name = t.GetSchedule()
		p.By = ""
	case t.GetFollows() != 0:
		p.What = "submitted by task"
		p.Task = t.GetFollows()
		p.By = ""
	case t.GetFollowsBatch() != 0:
		p.What = fmt.Sprintf("submitted when batch %d ended", t.GetFollowsBatch())
		p.By = ""
	}
	b.addMoment(p)
}

// addFinish adds the moment at which the task finished. workerLost means that the result came from
// a worker whose session had expired.
func (b *timelineBuilder) addFinish(e *taskraftv1.Event, workerLost bool) {
	at := e.GetTime().AsTime()
	b.endPeriod(at)
	p := Part{From: at, What: finishTexts[e.GetType()], Cause: e.GetType(), Bad: e.GetType() != "completed"}
	if p.Bad {
		p.Why, p.Text = reasonTexts[e.GetReason()], b.userReason(e.GetReason())
		if strings.HasPrefix(e.GetPrincipal(), "client:") {
			p.By = e.GetPrincipal()
		}
		if e.GetReason() == "parent" {
			p.Text = e.GetError()
		}
	}
	if workerLost && e.GetWorkerId() != "" {
		p.Why = "the result came from a worker that was considered lost:"
		p.Worker = e.GetWorkerId()
	}
	b.addMoment(p)
	// The task has been retried manually since this event.
	if e.GetGeneration() < b.task.GetGeneration() {
		b.beginWait(at, Part{What: finishedWaitTitle})
	}
}

// userReason returns reason if a user wrote it, and "" if it is one of the masters' own codes.
func (b *timelineBuilder) userReason(reason string) string {
	if _, builtin := reasonTexts[reason]; builtin {
		return ""
	}
	return reason
}

// requester returns the principal that requested an event, or "" if a master acted on its own.
func requester(e *taskraftv1.Event) string {
	if strings.HasPrefix(e.GetPrincipal(), "master:") {
		return ""
	}
	return e.GetPrincipal()
}

func onlyIf(cond bool, s string) string {
	if cond {
		return s
	}
	return ""
}
