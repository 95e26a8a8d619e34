package worker

import (
	"sync"
	"time"
)

// postponedReruns stores the plans of reruns that did not fit into the remaining time of their
// attempts. The worker releases such a task, and starts with the rerun if it gets the task again.
// Another worker would have to derive its own plan first.
type postponedReruns struct {
	byTask sync.Map // task ID to *postponedRerun
}

type postponedRerun struct {
	plan      rerunPlan
	secondRun bool
}

// hasTimeForRerun reports whether the attempt has no deadline or is in the first third of its
// timeout. A rerun needs that much time, because it repeats the handler's work outside steps before
// it continues.
func (a *attempt) hasTimeForRerun() bool {
	return a.task.Deadline.IsZero() || time.Until(a.task.Deadline) > a.timeout/3*2
}

func (p *postponedReruns) add(id uint64, next *history) {
	rerun := &postponedRerun{plan: next.plan, secondRun: next.secondRun}
	p.byTask.Store(id, rerun)
	time.AfterFunc(maxRerunKeepTime, func() { p.byTask.CompareAndDelete(id, rerun) })
}

// take removes the postponed rerun of a's task, and returns the history for it. It returns nil if
// the attempt should not start with a rerun.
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
