package fsm

import "github.com/taskraft/taskraft/fsm/internal/index"

// forecastUpdate returns the outcome of the operation's change of t. It is NotWaiting for a task that is to
// start now, and is already due but waits for other tasks. It is Conflict for a move that would break the
// order of a key.
func (m *Machine) forecastUpdate(f *Forecast, t *Task) Outcome {
	c := f.Operation.GetChange()
	if o := m.checkUpdate(t, c); o != Accepted {
		return o
	}
	changesOnlyStart := c.Queue == nil && c.Priority == nil && c.Timeout == nil && c.MaxAttempts == nil
	if changesOnlyStart && t.IsBlocked() && max(t.EligibleAt, m.startTimeOf(c)) <= m.now {
		return NotWaiting
	}
	if !changesQueue(t, c) {
		return Accepted
	}
	if !f.ByID && f.overtakesKey(m, t) {
		return Conflict
	}
	o := m.TrustOutcome(t, destinationQueue(t, c), f.Token)
	if o == Accepted {
		o = f.entries.reserveCapacity(m, t, c)
	}
	if o == Accepted && followsKeyOrder(t) {
		f.recordMove(m, t)
	}
	return o
}

// overtakesKey is moveBreaksKeyOrder for the state after the moves that the forecast has found so far.
func (f *Forecast) overtakesKey(m *Machine, t *Task) bool {
	first := m.WaitsBehind(t)
	if last, hasMoved := f.lastMovedByKey[KeyQuery{Queue: t.Queue, Key: t.ConcurrencyKey()}]; hasMoved && first != 0 {
		last.ID++
		for next := range m.queueStates[t.Queue].keys[t.ConcurrencyKey()].orderedTasks.From(last) {
			first = next.ID
			break
		}
	}
	return first != 0 && first != t.ID && (first < t.ID || !m.taskMetadata(first).IsPending())
}

func (f *Forecast) recordMove(m *Machine, t *Task) {
	if f.lastMovedByKey == nil {
		f.lastMovedByKey = make(map[KeyQuery]index.Key)
	}
	f.lastMovedByKey[KeyQuery{Queue: t.Queue, Key: t.ConcurrencyKey()}] = m.queueStates[t.Queue].keyOrderPosition(t)
}
