package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A batch can hold its results for the client that collects them. It pins the records of its tasks firmly
// (task_inputs.go) while it is unfinished, and for keepResults afterwards. A retry that makes a finished batch
// unfinished again pins the records that are left. A retry in an unfinished batch does not undo a release.

func (r *batchRecord) holdsResults() bool { return r.keepResults > 0 && !r.resultsReleased }

// resultsDueAt is when a tick must release the batch's results; 0: never.
func (r *batchRecord) resultsDueAt() int64 {
	if !r.holdsResults() || r.finishedAt == 0 {
		return 0
	}
	return base.AddTime(r.finishedAt, r.keepResults)
}

// releaseResults leaves the records of a batch's tasks to the retention of their queues.
func (m *Machine) releaseResults(b *batchState) {
	m.batches.edit(b).resultsReleased = true
	m.reindexBatch(b)
}

// releaseDueResults releases the results whose time has passed, within the entry's budget.
func (m *Machine) releaseDueResults() {
	for m.budget > 0 {
		it, ok := m.batches.resultsDue.First()
		if !ok || it.At > m.now {
			return
		}
		m.budget--
		m.releaseResults(m.batches.states[it.ID])
	}
}

// releaseBatches frees the request ids and the results of the caller's batches, and returns the number of
// request ids. An open batch keeps its request id, by which its upload is resumed.
func (m *Machine) releaseBatches(c *fsmpb.ForgetRequests) (freed uint64) {
	for _, id := range c.GetBatchRequests() {
		if b := m.callerBatch(id); b != nil && b.rec.committedAt != 0 && b.rec.requestID != "" {
			delete(m.batches.byRequest, b.rec.requestKey())
			m.batches.edit(b).requestID = ""
			freed++
		}
	}
	for _, id := range c.GetBatchResults() {
		if b := m.callerBatch(id); b != nil && b.rec.committedAt != 0 && b.rec.holdsResults() {
			m.releaseResults(b)
		}
	}
	return freed
}
