package timeline

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxActivities limits the running steps and waits that are listed for one workflow, not counting
// its child tasks. It also limits the names of unread signals.
const maxActivities = 3

// Activities returns what a workflow is doing now, as a few timeline parts: its running steps,
// followed by the sleeps, signals and child tasks that it waits for. children is the number of its
// unfinished child tasks. If children is 0, the child tasks in t's list of waits are counted
// instead. That count can be too low, because a task listing truncates the list.
func Activities(t *taskraftv1.Task, children int) (out []Part) {
	if t.GetFinishTime() != nil {
		return nil
	}
	for _, s := range t.GetRunningSteps() {
		out = append(out, Part{Kind: Run, Open: true, What: "running step", Name: s.GetName(), From: s.GetStartTime().AsTime()})
	}
	var calls []Part
	for _, w := range t.GetWaits() {
		p := Part{Kind: Wait, Open: true, Name: w.GetName(), From: w.GetSince().AsTime(), Until: toTime(w.GetUntil())}
		switch w.GetKind() {
		case taskraftv1.StepKind_STEP_CALL:
			p.What, p.Task = "waiting for child task", w.GetTask()
			calls = append(calls, p)
			continue
		case taskraftv1.StepKind_STEP_BACKOFF:
			p.What = "retrying step"
			p.Bad = true
			p.Text = lastStepError(t, p.Name)
			p.Why = fmt.Sprintf("try %d", w.GetIndex()+2)
		case taskraftv1.StepKind_STEP_SLEEP:
			p.What = "in sleep"
		default:
			p.What = "waiting for signal"
		}
		out = append(out, p)
	}
	out = out[:min(len(out), maxActivities)]
	if n := max(children, len(calls)); n > 1 && len(calls) > 0 {
		calls = []Part{{Kind: Wait, Open: true, What: fmt.Sprintf("waiting for %d child tasks", n), From: calls[0].From}}
	}
	return append(out, calls...)
}

// lastStepError returns the error of a step's last failed try.
func lastStepError(t *taskraftv1.Task, name string) string {
	for _, s := range slices.Backward(t.GetSteps()) {
		if s.GetKind() == taskraftv1.StepKind_STEP_FAILURE && s.GetName() == name {
			return s.GetError()
		}
	}
	return ""
}
