package timeline

import (
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// resumedExplanation is the explanation (Part.Why) that is shown where an attempt continues after
// its worker has reconnected.
const resumedExplanation = "its worker reconnected and resumed it"

// startAttempt adds the start of an attempt to the timeline. If the task had waited for a long time
// and the attempt's worker has only just connected, the wait is explained as lasting until that
// worker connected.
func (b *timelineBuilder) startAttempt(e *taskraftv1.Event) {
	at := e.GetTime().AsTime()
	if connectedAt, ok := b.connectedAt[e.GetWorkerId()]; ok && at.Sub(connectedAt) < time.Second && at.Sub(b.parts[b.currentPeriodIndex].From) > time.Second && b.parts[b.currentPeriodIndex].Why == "" {
		b.parts[b.currentPeriodIndex].Why = "until this worker connected:"
		b.parts[b.currentPeriodIndex].Worker = e.GetWorkerId()
	}
	if e.GetAttempt() > b.lastAttempt+1 && b.currentPeriodIndex >= 0 {
		b.markGap(b.lastAttempt+1, e.GetAttempt()-1)
	}
	p := Part{Kind: Run, From: at, What: "attempt", Worker: e.GetWorkerId(), Attempt: e.GetAttempt(), Fence: e.GetFence()}
	if e.GetAttempt() > 0 {
		p.What = fmt.Sprintf("attempt %d", e.GetAttempt())
		b.lastAttempt = e.GetAttempt()
	}
	if e.GetType() == "resumed" {
		p.Why = resumedExplanation
	} else if b.isCountRestarted && e.GetAttempt() > 0 {
		p.Why = "counted from the manual retry"
	}
	b.isCountRestarted = false
	b.beginPeriod(p)
}

// markGap turns the wait in progress into a [Gap], a period that stands for attempts of which
// nothing is recorded. first and last are the numbers of those attempts.
func (b *timelineBuilder) markGap(first, last uint32) {
	p := &b.parts[b.currentPeriodIndex]
	p.Kind = Gap
	p.What = fmt.Sprintf("attempts %d to %d", first, last)
	p.Why = "no longer recorded"
	p.Until = time.Time{}
	if first == last {
		p.What = fmt.Sprintf("attempt %d", first)
	}
}

// finishAttempt closes the open attempt. It prefers the error in the task's record, because events
// truncate errors.
func (b *timelineBuilder) finishAttempt(e *taskraftv1.Event) {
	if b.currentPeriodIndex < 0 || b.parts[b.currentPeriodIndex].Kind != Run {
		return
	}
	at := e.GetTime().AsTime()
	for i := len(b.parts) - 1; i > b.currentPeriodIndex; i-- {
		if b.parts[i].Why == stopTexts["timed_out"] && at.Sub(b.parts[i].From) < time.Second {
			// the attempt stopped promptly, so its outcome "timed out" suffices
			b.parts = slices.Delete(b.parts, i, i+1)
		}
	}
	p := &b.parts[b.currentPeriodIndex]
	b.endPeriod(at)
	p.Cause, p.Text = e.GetCause(), e.GetError()
	if p.Cause == "" {
		p.Cause = e.GetType()
	}
	for _, a := range b.task.GetEnded() {
		if a.GetFence() == p.Fence && a.GetCause() == p.Cause && a.GetError() != "" {
			p.Text = a.GetError()
		}
	}
	if p.Text == "attempt timed out" {
		p.Text = ""
	}
	p.Bad = !slices.Contains([]string{"completed", "parked", "snoozed", "released", "closed", "left"}, p.Cause)
}

// UsedAttempts returns the number of attempts to show for a task. Normally that is the number of
// times that the task was assigned.
//
// Assignments that end in a suspension, or that a worker declines, do not count as attempts. They
// cannot be subtracted, because there can be any number of them and the task's record keeps only
// the latest. For a task that has any, the result is the number of failures plus the attempt that
// followed them.
func UsedAttempts(t *taskraftv1.Task) uint32 {
	if !slices.ContainsFunc(t.GetEnded(), func(e *taskraftv1.EndedAttempt) bool { return WasDeclined(e) || e.GetCause() == "parked" }) {
		return t.GetAttempts()
	}
	used := t.GetFailures()
	switch t.GetState() {
	case taskraftv1.TaskState_RUNNING, taskraftv1.TaskState_STOPPING, taskraftv1.TaskState_SUCCEEDED:
		used++
	default:
		if slices.ContainsFunc(t.GetEnded(), func(e *taskraftv1.EndedAttempt) bool { return !WasDeclined(e) }) {
			used = max(used, 1)
		}
	}
	return min(used, t.GetAttempts())
}

// WasDeclined reports whether a worker released an attempt because it cannot run the task,
// permanently or temporarily.
func WasDeclined(e *taskraftv1.EndedAttempt) bool {
	return e.GetCause() == "cannot_run" || e.GetCause() == "unwell"
}
