package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// The state hash (C1): masters that have applied the same entries have the same hash at the same
// index. It has two parts, both updated with every entry:
//
//	chain  hashes all decisions, outcomes and events in sequence, so that a single
//	       different decision changes every later hash
//	sum    adds the hashes of all tasks' records, so that it can be recomputed from the
//	       table: Restore does so, and refuses a snapshot that lost something

// rehash updates the sum from a task's old record (nil: a new task) to its new one.
func (m *Machine) rehash(old, t *Task) {
	if old == nil {
		t.RehashSubmitted()
		m.hashSum += t.Hash()
		return
	}
	m.hashSum += t.HashChanging() - old.HashChanging()
}

// extendHashChain adds the decisions of an entry to the chain.
func (m *Machine) extendHashChain(a *Applied) {
	h := m.hashChain.Word(a.Index).Word(a.Term)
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
	m.hashChain = h
}

// totalSum is the part of the state hash that Restore recomputes.
func (m *Machine) totalSum() base.Hash { return m.hashSum + m.blobs.recordsHash }

// Hash is the state hash after the last entry. Its order is frozen, and interleaves the counters of the older subjects. A
// new subject appends an addToHash that changes nothing while the subject is unused.
func (m *Machine) Hash() uint64 {
	h := m.hashChain.Word(uint64(m.totalSum())).Word(uint64(m.now)).
		Word(m.lastTask).Word(m.lastFence).Word(m.sessions.lastID).Word(m.batches.lastID).Word(m.retention.trimmed)
	for _, n := range []int{
		m.tasks.Len(), m.queues.Len(), m.sessions.records.Len(), m.sessions.workers.Len(), m.requests.Len(), m.clients.Len(),
		m.members.Len(), m.batches.records.Len(), m.schedules.records.Len(), m.sweeps.records.Len(), m.sessions.pushes.Len(),
	} {
		h = h.Word(uint64(n))
	}
	if m.lastToken != 0 {
		h = h.Word(m.lastToken).Word(uint64(m.allTokens.Hash()))
	}
	h = m.restores.addTo(h)
	h = m.dependencies.addToHash(h)
	if n := m.childTasks.visits.Len() + m.retention.relistings.Len(); n > 0 || m.admission.shortage != NotHeld {
		h = h.Word(uint64(n)).Word(uint64(m.admission.shortage))
	}
	h = m.blobs.addToHash(h)
	h = m.retention.addToHash(h)
	h = m.admission.starts.addToHash(h)
	if a := &m.archive; !a.isUnused() {
		h = h.Word(uint64(a.Retain)).Word(a.Counts[SeriesSucceeded]).Word(a.Counts[SeriesFailed]).Word(a.Erased)
	}
	if parts, owners := m.archive.Counts[SeriesValues], m.blobs.archivedOwners.byBlob.Len(); parts > 0 || owners > 0 {
		h = h.Word(parts).Word(uint64(owners))
	}
	return uint64(h)
}
