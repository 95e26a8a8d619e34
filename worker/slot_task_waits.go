package worker

import "time"

// taskWaitWarningDelay is how long all slots must have waited for other tasks before the worker
// warns. Tests shorten it.
var taskWaitWarningDelay = 10 * time.Second

// taskWaits tracks the handlers that have waited for other tasks for a long time, through a client.
// Such a handler keeps its slot, so those tasks may never get one. It is guarded by attemptTable.mu.
type taskWaits struct {
	longWaits map[*attempt]int // number of long waits in progress
	warned    bool             // no long wait has ended since the last warning
}

// BeginTaskWait implements handlerinfo.Attempt.
func (a *attempt) BeginTaskWait() (end func()) {
	t := a.table
	long, ended := false, false // guarded by t.mu
	timer := time.AfterFunc(taskWaitWarningDelay, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if !ended {
			long = true
			t.addLongWait(a)
		}
	})
	return func() {
		timer.Stop()
		t.mu.Lock()
		defer t.mu.Unlock()
		ended = true
		if long {
			t.removeLongWait(a)
		}
	}
}

// addLongWait counts a wait of a, and warns if the handlers in all slots have one. The caller must
// hold t.mu.
func (t *attemptTable) addLongWait(a *attempt) {
	waits := &t.taskWaits
	mapPut(&waits.longWaits, a, waits.longWaits[a]+1)
	waitingSlots := 0
	for waiting := range waits.longWaits {
		if waiting.stage == stageRunning && waiting.task.Broadcast == 0 {
			waitingSlots++
		}
	}
	if waits.warned || waitingSlots < max(t.pool.slots, 1) {
		return
	}
	waits.warned = true
	t.log.Warn("all slots wait for other tasks, which may need a slot themselves: use child tasks, two signals or more slots",
		"worker", t.worker, "count", waitingSlots, "dur", taskWaitWarningDelay)
}

// removeLongWait undoes addLongWait. The caller must hold t.mu.
func (t *attemptTable) removeLongWait(a *attempt) {
	waits := &t.taskWaits
	waits.warned = false
	waits.longWaits[a]--
	if waits.longWaits[a] == 0 {
		delete(waits.longWaits, a)
	}
}
