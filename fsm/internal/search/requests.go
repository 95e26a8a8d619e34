package search

import "github.com/taskraft/taskraft/fsm/internal/index"

// RequestIDTerms returns a task's request id in the form in which the index stores it.
func RequestIDTerms(requestID string) [][]byte {
	if requestID == "" {
		return nil
	}
	return [][]byte{[]byte(requestID)}
}

// AddRequestID indexes the request id of a new task, if it has one. The index stores only hashes, so it
// calls getTerms to get the request ids of other tasks.
func (x *Index) AddRequestID(id uint64, requestID string, getTerms index.TermsFunc) {
	if requestID != "" && !x.requestIDs.Has(id) {
		x.termBuffer = append(x.termBuffer[:0], requestID...)
		x.requestIDs.Add(id, x.termBuffer, getTerms)
	}
}

// ChangeRequestID updates the index after a task's request id has changed. getTerms must already return
// the new one.
func (x *Index) ChangeRequestID(id uint64, before, after string, getTerms index.TermsFunc) {
	if before != after {
		x.requestIDs.Update(id, RequestIDTerms(before), getTerms)
	}
}

// RemoveRequestID removes the request id of a task, if it has one, from the index.
func (x *Index) RemoveRequestID(id uint64) {
	if x.requestIDs.Has(id) {
		x.requestIDs.Remove(id)
	}
}

// WithRequestID returns the IDs, up to lastID, of the tasks that have a request id.
func (x *Index) WithRequestID(requestID string, lastID uint64, getTerms index.TermsFunc) *index.IDSet {
	ids, term := new(index.IDSet), []byte(requestID)
	for _, base := range x.requestIDs.CandidateBlocks(term, 0, lastID>>index.BlockBits) {
		mask := x.requestIDs.Block(term, base, getTerms)
		ids.Append(base, &mask)
	}
	return ids
}
