package worker

import (
	"sync"
	"time"
)

// postponedReruns remembers the reruns for which an attempt had too little time left. The worker hands such a task back,
// and begins its next attempt with the rerun. Another worker that gets the task has to make its own plan first.
type postponedReruns struct {
	byTask sync.Map // task ID to *postponedRerun
}

type postponedRerun struct {
	plan      rerunPlan
	secondRun bool
}

// hasTimeForRerun reports whether an attempt is in the first third of its timeout. A rerun repeats what the handler has
// done outside steps, and then continues.
func (a *attempt) hasTimeForRerun() bool {
	return a.task.Deadline.IsZero() || time.Until(a.task.Deadline) > a.timeout/3*2
}

func (p *postponedReruns) add(id uint64, next *history) {
	rerun := &postponedRerun{plan: next.plan, secondRun: next.secondRun}
	p.byTask.Store(id, rerun)
	time.AfterFunc(maxRerunKeepTime, func() { p.byTask.CompareAndDelete(id, rerun) })
}

// take returns the history for the rerun with which an attempt begins, or nil.
func (p *postponedReruns) take(a *attempt) *history {
	if a.task.Attempt == 1 {
		return nil
	}
	found, ok := p.byTask.LoadAndDelete(a.task.ID)
	if !ok {
		return nil
	}
	a.history.CompareAndSwap(nil, new(history))
	h, rerun := a.history.Load(), found.(*postponedRerun)
	if h.resumedFence != 0 {
		return nil
	}
	h.plan = rerun.plan
	h.secondRun = rerun.secondRun
	return h
}
