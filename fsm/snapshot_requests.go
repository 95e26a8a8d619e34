package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A whole snapshot has the request ids in alphabetical order up to level 3, so writing and reading it
// needs all of them in memory. From level 4 on there may be many more, and they are in the order
// of their creation, as the table has them: only those of one instant are sorted by id.

// recordRequest is the field number of Record.request.
const recordRequest = 6

// request adds the record of a request.
func (w *snapshotWriter) request(r *request) bool {
	start := w.Begin()
	kind := w.Open(recordRequest)
	w.Text(1, r.id)
	w.Number(2, r.task)
	w.Fixed(3, r.digest)
	w.Number(4, uint64(r.createdAt))
	w.Number(5, r.maker)
	w.Text(6, r.queue)
	w.Close(kind)
	return w.end(requestKind, start)
}

// requestSorter takes requests in the order of their creation, and writes them in that of a whole
// snapshot.
type requestSorter struct {
	to     *snapshotWriter
	byTime bool
	held   []*request
}

func (s *requestSorter) add(r *request) bool {
	if s.byTime && len(s.held) > 0 && s.held[0].createdAt != r.createdAt {
		s.flush()
	}
	s.held = append(s.held, r)
	return s.to.Err == nil
}

func (s *requestSorter) flush() {
	slices.SortFunc(s.held, func(a, b *request) int { return strings.Compare(a.id, b.id) })
	for _, r := range s.held {
		s.to.request(r)
	}
	s.held = s.held[:0]
}

// request loads the record of a request.
func (l *loader) request(record *fsmpb.RequestRecord) error {
	r := &request{id: record.RequestId, task: record.Task, digest: record.ContentDigest, createdAt: record.CreatedAt, maker: record.Maker, queue: record.Queue}
	if l.version != localVersion && (l.version == localVersion2 || !l.m.atLevel(feature.PackedStorage)) {
		sorted := len(l.requests) == 0 || l.requests[len(l.requests)-1].id < r.id
		l.requests = append(l.requests, r)
		return consistentIf(sorted)
	}
	if last := l.lastRequest; l.version != localVersion && last != nil && last.createdAt == r.createdAt && last.id >= r.id {
		return base.ErrInconsistent
	}
	return l.addRequest(r)
}

// endRequests adds the requests that came in alphabetical order.
func (l *loader) endRequests() error {
	slices.SortStableFunc(l.requests, func(a, b *request) int { return cmp.Compare(a.createdAt, b.createdAt) })
	for i, r := range l.requests {
		if err := l.addRequest(r); err != nil {
			return err
		}
		l.requests[i] = nil
	}
	l.requests = nil
	return nil
}

// addRequest adds a request behind all older ones. If it has a number, it has its row already.
func (l *loader) addRequest(r *request) error {
	last, all := l.lastRequest, &l.m.requests
	l.lastRequest = r
	switch {
	case r.id == "" || r.task == 0 || r.task > l.m.lastTask || r.createdAt < 0 || last != nil && last.createdAt > r.createdAt:
		return base.ErrInconsistent
	case r.queue != "" && !l.m.atLevel(feature.KeyWindows):
		return base.ErrInconsistent
	case l.whole != nil:
		l.whole.requests.add(r)
		return nil
	case r.number != 0:
		all.index(r)
	case !l.consistentRequest(r):
		return base.ErrInconsistent
	case base.Mutated("M14") && r.task%7 == 0:
		return nil
	default:
		all.add(r)
		all.PackAndCompact()
	}
	if !l.holdsRequest(r) {
		all.setFree(r, l.m.requestWindow(r.queue))
	}
	return nil
}

// consistentRequest checks that a request is new, and that its task has it or can have been replaced.
func (l *loader) consistentRequest(r *request) bool {
	t := l.m.tasks.Head(r.task)
	return l.m.requests.get(r.id) == nil && (t == nil || t.RequestID == r.id || t.Extras != nil && t.Extras.UniqueKey != "")
}

// holdsRequest reports whether the task of a request has not ended, and was not replaced by a later
// submit. Most tasks need not be read for that.
func (l *loader) holdsRequest(r *request) bool {
	if l.cache != nil { // the loader has not seen all tasks, and asks for few requests
		return l.cache.search.IsUnfinished(r.task) && l.m.tasks.Head(r.task).RequestID == r.id
	}
	return l.unfinished.Has(r.task) && (!l.replaceable.Has(r.task) || l.m.tasks.Head(r.task).RequestID == r.id)
}
