package tasklife

import (
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// whyResumed is the Why of the second part of an attempt whose worker was away.
const whyResumed = "its worker reconnected and resumed it"

func (b *lifeBuilder) startAttempt(e *taskraftv1.Event) {
	at := e.GetTime().AsTime()
	if connectedAt, ok := b.connectedAt[e.GetWorkerId()]; ok && at.Sub(connectedAt) < time.Second && at.Sub(b.parts[b.openIndex].From) > time.Second && b.parts[b.openIndex].Why == "" {
		b.parts[b.openIndex].Why, b.parts[b.openIndex].Worker = "until this worker connected:", e.GetWorkerId()
	}
	if e.GetAttempt() > b.lastAttempt+1 && b.openIndex >= 0 {
		b.markGap(b.lastAttempt+1, e.GetAttempt()-1)
	}
	p := Part{Kind: Run, From: at, What: "attempt", Worker: e.GetWorkerId(), Attempt: e.GetAttempt(), Fence: e.GetFence()}
	if e.GetAttempt() > 0 {
		p.What = fmt.Sprintf("attempt %d", e.GetAttempt())
		b.lastAttempt = e.GetAttempt()
	}
	if e.GetType() == "resumed" {
		p.Why = whyResumed
	}
	b.openPart(p)
}

// markGap makes the wait that goes on a gap: there were attempts of which nothing is known.
func (b *lifeBuilder) markGap(first, last uint32) {
	p := &b.parts[b.openIndex]
	p.Kind, p.What, p.Why, p.Until = Gap, fmt.Sprintf("attempts %d to %d", first, last), "no longer recorded", time.Time{}
	if first == last {
		p.What = fmt.Sprintf("attempt %d", first)
	}
}

// finishAttempt ends an attempt, with all that the record has of its error.
func (b *lifeBuilder) finishAttempt(e *taskraftv1.Event) {
	if b.openIndex < 0 || b.parts[b.openIndex].Kind != Run {
		return
	}
	at := e.GetTime().AsTime()
	for i := len(b.parts) - 1; i > b.openIndex; i-- {
		if b.parts[i].Why == stopTexts["timed_out"] && at.Sub(b.parts[i].From) < time.Second {
			b.parts = slices.Delete(b.parts, i, i+1) // it did so at once: that it timed out says all
		}
	}
	p := &b.parts[b.openIndex]
	b.closePart(at)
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

// UsedAttempts returns a task's assignments, unless some were suspended or went to workers that could not run it. Those
// have no limit, and the record keeps only the last ones, so it then counts the failures and the attempt after them.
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

// WasDeclined reports whether a worker has released an attempt because it cannot run the task, at all or for now.
func WasDeclined(e *taskraftv1.EndedAttempt) bool {
	return e.GetCause() == "cannot_run" || e.GetCause() == "unwell"
}
