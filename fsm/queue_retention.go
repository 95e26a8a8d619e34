package fsm

// trimsPerFinish is how many old records the end of a task may remove in the same entry; ticks
// remove the rest. It is above 1 so that a queue at its limit in bytes shrinks even under load.
// These removals do not count as transitions: the leader that plans an entry need not know how
// full a queue is.
const trimsPerFinish = 4

// retain removes records above the limits of the queue and of all queues, oldest first.
func (m *Machine) retain(q *queueState) {
	for range trimsPerFinish {
		if !q.overfull() {
			break
		}
		m.trim(q)
	}
	m.setTrimDue(q)
	m.trimAll(trimsPerFinish)
}

// trimDue removes the queue's records that exceed its limits or are past their time, within the
// entry's budget.
func (m *Machine) trimDue(q *queueState) {
	for m.budget > 0 && q.terminal.len() > 0 {
		if at := q.trimAt(); at == 0 || at > m.now {
			break
		}
		m.budget--
		m.trim(q)
	}
	m.setTrimDue(q)
	if q.rec.deleting && q.terminal.len() == 0 {
		m.finishDeletion(q)
	}
}

// trim removes the record whose time comes first; for a broadcast, first its targets one by one,
// then the broadcast.
func (m *Machine) trim(q *queueState) {
	it, _ := q.terminal.first()
	t, _ := m.tasks.Get(it.id)
	if last := m.lastTarget(t); last != nil {
		t = last
	}
	why := q.trimReason()
	if why == TrimAge && t.trimAt() > m.now {
		why = TrimCount // over all queues
	}
	m.discard(q, t, why)
}

// TrimReason is why retention removed a record.
type TrimReason uint8

// The reasons.
const (
	TrimAge     TrimReason = iota // its task's retain has passed
	TrimCount                     // its queue had more than retain_count, or all queues had more than they may
	TrimBytes                     // they took more than retain_bytes
	TrimDeleted                   // somebody deleted it
)

// trimReason is why the queue's next record is removed.
func (q *queueState) trimReason() TrimReason {
	switch d := q.rec.settings; {
	case q.rec.deleting:
		return TrimDeleted
	case uint64(q.records()) > firstSet(nil, d.RetainCount, DefaultRetainCount):
		return TrimCount
	case uint64(q.terminalBytes) > firstSet(nil, d.RetainBytes, DefaultRetainBytes):
		return TrimBytes
	default:
		return TrimAge
	}
}

// discard drops the record of an ended task, and counts it as trimmed.
func (m *Machine) discard(q *queueState, t *Task, why TrimReason) {
	m.trimmed++
	rec := m.editQueue(q)
	rec.trimmed++
	m.countUnnamed(q, 0, 1)
	if why != TrimAge && m.atLevel(2) {
		rec.trimmedBy[why]++
	}
	m.drop(q, t)
	m.emit(Event{Kind: TaskTrimmed, Task: t, Trim: why})
	if q.records() == 0 {
		m.updateIdle(q)
	}
}

// overfull reports whether the queue keeps more terminal records than its limits.
func (q *queueState) overfull() bool { return q.terminal.len() > 0 && q.trimReason() != TrimAge }

// trimAt is when the queue next has a record to remove; 0: never. For a queue above its limits,
// or one that is deleted, it is 1, the earliest time there is.
func (q *queueState) trimAt() int64 {
	if q.overfull() || q.rec.deleting {
		return 1
	}
	it, _ := q.terminal.first()
	return it.at
}

// setTrimDue updates the queue's due time for retention. There is one for all its records.
func (m *Machine) setTrimDue(q *queueState) {
	if due := q.trimAt(); due != q.trimDueAt {
		m.setNameDue(dueQueue, q.rec.name, q.trimDueAt, due)
		q.trimDueAt = due
	}
}
