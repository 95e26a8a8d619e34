package worker

import (
	"sync"
	"time"
)

// postponedReruns remembers the tasks whose handlers had to run again with longer waits (see
// rerunPlan), but whose attempts had too little time left for that. The worker releases such a
// task. If it gets the task again, it uses the longer waits from the start. Another worker would
// first have to find out by itself that they are needed.
type postponedReruns struct {
	byTask sync.Map // task ID to *postponedRerun
}

type postponedRerun struct {
	plan      rerunPlan
	secondRun bool
}

// hasTimeForRerun reports whether the attempt has enough time left to run its handler again. That
// is the case if it has no deadline or is in the first third of its timeout. So much time is needed
// because the handler repeats all of its work outside steps before it continues.
func (a *attempt) hasTimeForRerun() bool {
	return a.task.Deadline.IsZero() || time.Until(a.task.Deadline) > a.timeout/3*2
}

func (p *postponedReruns) add(id uint64, next *history) {
	rerun := &postponedRerun{plan: next.plan, secondRun: next.secondRun}
	p.byTask.Store(id, rerun)
	time.AfterFunc(maxRerunKeepTime, func() { p.byTask.CompareAndDelete(id, rerun) })
}

// take removes the entry for the attempt's task, and returns the attempt's history with the stored
// rerunPlan applied. It returns nil if there is no entry, or if the attempt is meant to resume a
// live handler.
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
