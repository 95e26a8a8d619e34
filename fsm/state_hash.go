package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// The state hash is equal on all masters that have applied the same log entries (C1). It has two
// parts, and every entry updates both:
//   - The hash chain covers all decisions, outcomes and events in sequence. A single different
//     decision therefore changes every later hash.
//   - The hash sum adds up the hashes of all task records, so it can be recomputed from the state.
//     Restore recomputes it, and rejects a snapshot that has lost data.

// updateTaskHashSum updates the hash sum when t replaces old. old is nil for a new task.
func (m *Machine) updateTaskHashSum(old, t *Task) {
	if old == nil {
		t.RehashSubmitted()
		m.recordHashSum += t.Hash()
		return
	}
	m.recordHashSum += t.HashChanging() - old.HashChanging()
}

// changeStableFields calls change, which modifies fields of t that state transitions leave alone, and
// updates the hash. Machine.put accounts only for the other fields. t must be a copy of the stored
// task.
func (m *Machine) changeStableFields(t *Task, change func()) {
	m.recordHashSum -= t.Hash()
	change()
	t.RehashSubmitted()
	m.recordHashSum += t.Hash()
}

// extendHashChain adds the results and events of an entry to the hash chain.
func (m *Machine) extendHashChain(a *Applied) {
	h := m.decisionHashChain.Word(a.Index).Word(a.Term)
	for i := range a.Results {
		r := &a.Results[i]
		h = h.Word(uint64(r.Outcome) | uint64(len(r.Tasks))<<8 | uint64(len(r.Aborts))<<32).Word(r.Batch ^ r.Count<<32)
		for _, o := range r.Outcomes {
			h = h.Word(uint64(o))
		}
		for _, id := range r.IDs {
			h = h.Word(id)
		}
	}
	for i := range a.Events {
		e := &a.Events[i]
		id := e.Batch
		if e.Task != nil {
			id = e.ID
		}
		h = h.Word(uint64(e.Kind) | uint64(e.Cause)<<8).Word(id).Word(e.Fence ^ e.Session<<32)
	}
	m.decisionHashChain = h
}

// totalHashSum returns the hash sum of all tasks and blobs, which is the part of the state hash that
// Restore recomputes.
func (m *Machine) totalHashSum() base.Hash { return m.recordHashSum + m.blobs.recordsHash }

// Hash returns the state hash after the last entry. The order of its inputs must never change,
// which is why the counters of the older parts of the state are mixed together here. A new part of
// the state must add a call of its addToHash method at the end. That method must leave the hash
// unchanged while the part is unused.
func (m *Machine) Hash() uint64 {
	h := m.decisionHashChain.Word(uint64(m.totalHashSum())).Word(uint64(m.now)).
		Word(m.lastTaskID).Word(m.lastFence).Word(m.sessions.lastID).Word(m.batches.lastID).Word(m.retention.removedTaskCount)
	for _, n := range []int{
		m.tasks.Len(), m.queues.Len(), m.sessions.records.Len(), m.sessions.workerRecords.Len(), m.requests.Len(), m.clients.Len(),
		m.members.Len(), m.batches.records.Len(), m.schedules.records.Len(), m.sweeps.records.Len(), m.sessions.pushAddresses.Len(),
	} {
		h = h.Word(uint64(n))
	}
	if m.lastAccessTokenNumber != 0 {
		h = h.Word(m.lastAccessTokenNumber).Word(uint64(m.allTokens.Hash()))
	}
	h = m.restoreHistory.addTo(h)
	h = m.dependencies.addToHash(h)
	if n := m.childTasks.childrenToReconcile.Len() + m.retention.repositionJobs.Len(); n > 0 || m.admission.scarceResource != NotHeld {
		h = h.Word(uint64(n)).Word(uint64(m.admission.scarceResource))
	}
	h = m.blobs.addToHash(h)
	h = m.retention.addToHash(h)
	h = m.admission.queueThrottles.addToHash(h)
	if a := &m.archive; !a.isUnused() {
		h = h.Word(uint64(a.Retain)).Word(a.Counts[SeriesSucceeded]).Word(a.Counts[SeriesFailed]).Word(a.Erased)
	}
	if a := &m.archive; a.SettledParents > 0 || len(a.RetriedParents) > 0 {
		h = h.Word(a.SettledParents).Word(uint64(len(a.RetriedParents)))
	}
	if parts, owners := m.archive.Counts[SeriesValues], m.blobs.refsFromArchivedTasks.byBlob.Len(); parts > 0 || owners > 0 {
		h = h.Word(parts).Word(uint64(owners))
	}
	h = m.tasksByDueTime.addToHash(h)
	h = m.kindLimits.addToHash(h)
	return uint64(h)
}
