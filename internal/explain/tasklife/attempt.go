package tasklife

import (
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// resumed is the Why of the second part of an attempt whose worker was away.
const resumed = "its worker reconnected and resumed it"

func (n *narrator) start(e *taskraftv1.Event) {
	at := e.GetTime().AsTime()
	if came, ok := n.came[e.GetWorkerId()]; ok && at.Sub(came) < time.Second && at.Sub(n.parts[n.open].From) > time.Second && n.parts[n.open].Why == "" {
		n.parts[n.open].Why, n.parts[n.open].Worker = "until this worker connected:", e.GetWorkerId()
	}
	if e.GetAttempt() > n.number+1 && n.open >= 0 {
		n.forgotten(n.number+1, e.GetAttempt()-1)
	}
	p := Part{Kind: Run, From: at, What: "attempt", Worker: e.GetWorkerId(), Attempt: e.GetAttempt(), Fence: e.GetFence()}
	if e.GetAttempt() > 0 {
		p.What = fmt.Sprintf("attempt %d", e.GetAttempt())
		n.number = e.GetAttempt()
	}
	if e.GetType() == "resumed" {
		p.Why = resumed
	}
	n.begin(p)
}

// forgotten makes the wait that goes on a gap: there were attempts of which nothing is known.
func (n *narrator) forgotten(from, to uint32) {
	p := &n.parts[n.open]
	p.Kind, p.What, p.Why, p.Until = Gap, fmt.Sprintf("attempts %d to %d", from, to), "no longer recorded", time.Time{}
	if from == to {
		p.What = fmt.Sprintf("attempt %d", from)
	}
}

// stop ends an attempt, with all that the record has of its error.
func (n *narrator) stop(e *taskraftv1.Event) {
	if n.open < 0 || n.parts[n.open].Kind != Run {
		return
	}
	at := e.GetTime().AsTime()
	for i := len(n.parts) - 1; i > n.open; i-- {
		if n.parts[i].Why == stopReasons["timed_out"] && at.Sub(n.parts[i].From) < time.Second {
			n.parts = slices.Delete(n.parts, i, i+1) // it did so at once: that it timed out says all
		}
	}
	p := &n.parts[n.open]
	n.end(at)
	p.Cause, p.Text = e.GetCause(), e.GetError()
	if p.Cause == "" {
		p.Cause = e.GetType()
	}
	for _, a := range n.task.GetEnded() {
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
