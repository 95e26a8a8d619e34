package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A batch can keep its results for the client that collects them. It then protects the records of
// its tasks from every retention limit (see task_inputs.go). The protection lasts while the batch
// is unfinished and for resultRetentionPeriod afterwards, unless the client releases the results
// sooner.
//
// Retrying a task of a finished batch reopens the batch, and protects the remaining records again.
// Retrying a task of an unfinished batch does not: results that the client has released stay
// unprotected.

func (r *batchRecord) holdsResults() bool { return r.resultRetentionPeriod > 0 && !r.resultsReleased }

// resultReleaseTime returns the time at which a tick must release the batch's results, or 0 for never.
func (r *batchRecord) resultReleaseTime() int64 {
	if !r.holdsResults() || r.finishedAt == 0 {
		return 0
	}
	return base.AddTime(r.finishedAt, r.resultRetentionPeriod)
}

// releaseResults stops holding a batch's results, so that the retention settings of their queues
// apply to the tasks' records.
func (m *Machine) releaseResults(b *batchState) {
	m.batches.edit(b).resultsReleased = true
	m.reindexBatch(b)
}

// releaseDueResults releases the results whose holding period has expired, within the entry's
// budget.
func (m *Machine) releaseDueResults() {
	for m.workBudget > 0 {
		it, ok := m.batches.byResultReleaseTime.First()
		if !ok || it.At > m.now {
			return
		}
		m.workBudget--
		m.releaseResults(m.batches.states[it.ID])
	}
}

// releaseBatchRequestIDsAndResults frees the request ids and releases the results of the caller's batches that c
// lists. It returns the number of freed request ids. An open batch keeps its request id, which the
// client needs to resume the upload.
func (m *Machine) releaseBatchRequestIDsAndResults(c *fsmpb.ForgetRequests) (freed uint64) {
	for _, id := range c.GetBatchRequests() {
		if b := m.batchModifiableByCaller(id); b != nil && b.rec.committedAt != 0 && b.rec.requestID != "" {
			delete(m.batches.byRequest, b.rec.requestKey())
			m.batches.edit(b).requestID = ""
			freed++
		}
	}
	for _, id := range c.GetBatchResults() {
		if b := m.batchModifiableByCaller(id); b != nil && b.rec.committedAt != 0 && b.rec.holdsResults() {
			m.releaseResults(b)
		}
	}
	return freed
}
