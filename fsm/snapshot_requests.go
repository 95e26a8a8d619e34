package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// This file writes and reads the request ids (idempotency keys) of a snapshot.
//
// Up to feature level 3, a full snapshot lists the ids in alphabetical order, so writing or reading
// it needs all of them in memory. From feature level 4 on there may be many more ids. They are then
// listed in creation order, as the state stores them, and only those with the same creation time
// are sorted alphabetically.

// requestFieldNumber is the field number of Record.request.
const requestFieldNumber = 6

// writeRequest adds the record of a request, and reports whether to continue.
func (w *snapshotWriter) writeRequest(r *requestRecord) bool {
	start := w.Begin()
	kind := w.Open(requestFieldNumber)
	w.Text(1, r.id)
	w.Number(2, r.task)
	w.Fixed(3, r.digest)
	w.Number(4, uint64(r.createdAt))
	w.Number(5, r.creatorToken)
	w.Text(6, r.queue)
	w.Fixed(7, r.scope)
	w.Close(kind)
	return w.finishRecord(requestKind, start)
}

// requestSorter receives the records of idempotency keys in creation order, and writes them in the
// order that a full snapshot requires.
type requestSorter struct {
	writer             *snapshotWriter
	sortByCreationTime bool
	unwrittenRecords   []*requestRecord
}

func (s *requestSorter) add(r *requestRecord) bool {
	if s.sortByCreationTime && len(s.unwrittenRecords) > 0 && s.unwrittenRecords[0].createdAt != r.createdAt {
		s.flush()
	}
	s.unwrittenRecords = append(s.unwrittenRecords, r)
	return s.writer.Err == nil
}

func (s *requestSorter) flush() {
	slices.SortFunc(s.unwrittenRecords, compareRequestIDs)
	for _, r := range s.unwrittenRecords {
		s.writer.writeRequest(r)
	}
	s.unwrittenRecords = s.unwrittenRecords[:0]
}

func compareRequestIDs(a, b *requestRecord) int {
	return cmp.Or(strings.Compare(a.id, b.id), cmp.Compare(a.scope, b.scope))
}

// loadRequest loads a request record.
func (l *snapshotLoader) loadRequest(record *fsmpb.RequestRecord) error {
	r := &requestRecord{id: record.RequestId, task: record.Task, digest: record.ContentDigest, createdAt: record.CreatedAt, creatorToken: record.Maker, queue: record.Queue, scope: record.Scope}
	if l.version != localVersion && (l.version == localVersion2 || !l.m.atLevel(feature.PackedStorage)) {
		sorted := len(l.unsortedRequestRecords) == 0 || l.unsortedRequestRecords[len(l.unsortedRequestRecords)-1].id < r.id
		l.unsortedRequestRecords = append(l.unsortedRequestRecords, r)
		return consistentIf(sorted)
	}
	if last := l.lastRequest; l.version != localVersion && last != nil && last.createdAt == r.createdAt && compareRequestIDs(last, r) >= 0 {
		return base.ErrInconsistent
	}
	return l.addRequest(r)
}

// finishRequests sorts the buffered idempotency keys by creation time, and adds them to the state.
// Keys are buffered only if the snapshot lists them in alphabetical order.
func (l *snapshotLoader) finishRequests() error {
	slices.SortStableFunc(l.unsortedRequestRecords, func(a, b *requestRecord) int { return cmp.Compare(a.createdAt, b.createdAt) })
	for i, r := range l.unsortedRequestRecords {
		if err := l.addRequest(r); err != nil {
			return err
		}
		l.unsortedRequestRecords[i] = nil
	}
	l.unsortedRequestRecords = nil
	return nil
}

// addRequest adds the record of an idempotency key, which must not be older than those added
// before. If the record already has a sequence number, it was decoded from a block. It is then only
// indexed, because the store already has its location.
func (l *snapshotLoader) addRequest(r *requestRecord) error {
	last, requests := l.lastRequest, &l.m.requests
	l.lastRequest = r
	switch {
	case r.id == "" || r.task == 0 || r.task > l.m.lastTaskID || r.createdAt < 0 || (last != nil && last.createdAt > r.createdAt):
		return base.ErrInconsistent
	case r.queue != "" && !l.m.atLevel(feature.KeyWindows), r.scope != 0 && !l.m.atLevel(feature.KeyScopes):
		return base.ErrInconsistent
	case l.fullWriter != nil:
		l.fullWriter.requestSorter.add(r)
		return nil
	case r.localSeq != 0:
		requests.addToIndexes(r)
	case !l.isRequestConsistent(r):
		return base.ErrInconsistent
	case base.Mutated("M14") && r.task%7 == 0:
		return nil
	default:
		requests.add(r)
		requests.PackAndCompact()
	}
	if !l.isRequestInUse(r) {
		requests.scheduleKeyExpiry(r, l.m.requestWindow(r.queue))
	}
	return nil
}

// isRequestConsistent reports whether a request record may be loaded. Its request id must not be
// loaded yet. If its task exists, that task must either have the same request id or have a unique
// key, by which a later submit may have replaced it.
func (l *snapshotLoader) isRequestConsistent(r *requestRecord) bool {
	t := l.m.tasks.Head(r.task)
	return l.m.requests.get(scopedRequestID{r.id, r.scope}) == nil && (t == nil || t.RequestID == r.id || (t.Extras != nil && t.Extras.UniqueKey != ""))
}

// isRequestInUse reports whether the idempotency key r still belongs to an unfinished task, and so
// must not expire. It is false if a later submit has replaced the task. For most keys it need not
// read the task.
func (l *snapshotLoader) isRequestInUse(r *requestRecord) bool {
	// With an index cache, the loader has skipped most tasks, so its own sets of task IDs are
	// incomplete. Reading the task is affordable, because only the few keys that the cache omits
	// get here.
	if l.cache != nil {
		return l.cache.search.IsUnfinished(r.task) && l.m.tasks.Head(r.task).RequestID == r.id
	}
	return l.unfinishedTaskIDs.Has(r.task) && (!l.replaceableTaskIDs.Has(r.task) || l.m.tasks.Head(r.task).RequestID == r.id)
}
