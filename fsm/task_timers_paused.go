package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// A restored task may have finished, or received a signal, after the backup. While the restore pauses its
// queue, none of its timers fires, so that an operator can cancel or signal it before a deadline makes it Dead and
// submits its callback. The timers stay in the due indexes, where ticks skip each of them once. When a pause
// ends, ticks start again from the beginning.

// areTimersPaused reports whether a restore has paused the timers of t, which is in the queue q. The
// timeout of an attempt still applies.
func (q *queueState) areTimersPaused(t *Task) bool {
	return q.hasPausedTimers() && !t.IsHeldBySession()
}

func (q *queueState) hasPausedTimers() bool {
	return q.rec.isPaused && (q.rec.isPausedByRestore || q.rec.retentionPaused) && q.m.atLevel(feature.PausedTimers)
}

// HasPausedTimers reports whether a restore has paused the timers of a queue's tasks.
func (m *Machine) HasPausedTimers(queue string) bool {
	q := m.queueStates[queue]
	return q != nil && q.hasPausedTimers()
}

// skipTimer lets ticks continue after it, the timer of t, which is not running.
func (m *Machine) skipTimer(t *Task, it index.Key) {
	m.workBudget--
	m.spendBudgetForPayload(t)
	m.spendBudgetForHistory(t)
	it.ID++
	m.tasksByDueTime.skippedBefore = it
}

// firstTimeoutAfter returns the earliest timeout that is later than at, except for the paused deadlines of open
// broadcasts. Those are few and in memory, so every call skips them again.
func (m *Machine) firstTimeoutAfter(at int64) (it index.Key, ok bool) {
	it, ok = m.timeouts.firstAfter(at)
	for ok && it.At <= m.now {
		if t := m.tasks.Head(it.ID); !m.queueStates[t.Queue].areTimersPaused(t) {
			break
		}
		it, ok = m.timeouts.Next(index.Key{At: it.At, ID: it.ID + 1})
	}
	return it, ok
}

// reviewSkippedTimers must be called before the pause of q changes. Ticks then look at all skipped timers again.
func (m *Machine) reviewSkippedTimers(q *queueState) {
	if q.rec.isPausedByRestore || q.rec.retentionPaused {
		m.tasksByDueTime.skippedBefore = index.Key{}
	}
}

// skippedToProto returns the snapshot's form of skippedBefore, which is nil if no timer was skipped.
func (x *dueIndex) skippedToProto() *fsmpb.TimerPosition {
	if x.skippedBefore == (index.Key{}) {
		return nil
	}
	return &fsmpb.TimerPosition{At: x.skippedBefore.At, Task: x.skippedBefore.ID}
}

// loadSkipped must be called after the tasks have been loaded, because each of them could move
// skippedBefore.
func (x *dueIndex) loadSkipped(p *fsmpb.TimerPosition) {
	x.skippedBefore = index.Key{At: p.GetAt(), ID: p.GetTask()}
}

// addToHash adds skippedBefore to the hash of the state, unless no timer was skipped.
func (x *dueIndex) addToHash(h base.Hash) base.Hash {
	if x.skippedBefore == (index.Key{}) {
		return h
	}
	return h.Pair(uint64(x.skippedBefore.At), x.skippedBefore.ID)
}

// ExpiryForecast counts the tasks that expire as soon as a restore's pause ends, because they are past their
// deadline or expires_in. The caller sets Queue and Now.
type ExpiryForecast struct {
	Queue string // the queue that is resumed; empty for all
	Now   int64
	Tasks uint64

	next [2]index.Key // where the forecast continues in each due index
}

// ForecastExpiries continues f with at most limit further tasks, and reports whether f is complete.
func (m *Machine) ForecastExpiries(f *ExpiryForecast, limit int) (done bool) {
	for i, timers := range [...]*dueIndex{&m.tasksByDueTime, &m.timeouts} {
		for it := range timers.From(f.next[i]) {
			if it.At > f.Now {
				break
			}
			if limit == 0 {
				return false
			}
			limit--
			f.next[i] = index.Key{At: it.At, ID: it.ID + 1}
			t := m.tasks.Head(it.ID)
			// A broadcast is Running while it is open, and counts for its targets.
			isOverdue := (t.HasExpired(f.Now) || t.State == Running) && t.Target() == nil
			if isOverdue && (f.Queue == "" || f.Queue == t.Queue) && m.queueStates[t.Queue].areTimersPaused(t) {
				f.Tasks++
			}
		}
	}
	return true
}
