package rpc

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// toAPIArchivedTask is toAPITask for an archived record.
func toAPIArchivedTask(r archive.Record, withContent bool) *taskraftv1.Task {
	out := toAPITask(r.Task, withContent)
	out.Archived, out.PayloadRemoved = true, r.WithoutPayload
	return out
}

// errReloaded is returned if a retry moved a task from the archive to the state after the caller
// had read the state, and before it read the archive.
var errReloaded = statusError(codes.Unavailable, reason.Overloaded, "a retry has just loaded the task from the archive: try again", nil)

// readArchivedTask looks in the archive for a task that is not in the state. If the task is not
// there either, it returns a status that explains why. known tells whether a task with this id once
// existed, as fsm.Machine.Task reports it. If not, the archive is not searched.
func (s *Server) readArchivedTask(ctx context.Context, id uint64, known bool) (archive.Record, error) {
	if !known {
		return archive.Record{}, s.unknownTaskError(ctx, id)
	}
	found, err := s.node.SearchArchive(ctx, archive.Query{Low: id, High: id, Limit: 1})
	switch {
	case err != nil:
		return archive.Record{}, s.toStatus(err)
	case len(found.Records) > 0:
		return found.Records[0], nil
	}
	if err := s.deletedError(id); err != nil {
		return archive.Record{}, err
	}
	if s.localTask(ctx, id) != nil {
		return archive.Record{}, errReloaded
	}
	if found.Incomplete {
		msg := outcomeStatuses[fsm.Forgotten].message + "; " + incompleteArchiveWarning
		return archive.Record{}, statusError(codes.NotFound, reason.Forgotten, msg, map[string]string{"id": strconv.FormatUint(id, 10)})
	}
	return archive.Record{}, taskNotFoundError(id, true)
}

// findTaskOrTrimmed is findTask, but also finds a recently removed task whose record is still
// cached for waiting callers.
func (s *Server) findTaskOrTrimmed(ctx context.Context, o leader.ReadOptions, id uint64) (*fsm.Task, error) {
	r, _, err := s.findTask(ctx, o, id)
	if errorReason(err) == reason.Forgotten {
		if cached := s.node.Trimmed(id); cached != nil {
			return cached, nil
		}
	}
	return r.Task, err
}

// authorizeDelete authorizes the deletion of a task, by requiring the method's role in the task's
// queue. If the task's record is already gone, its queue is unknown. Erasing the task's remaining
// data then requires that role in all queues.
func authorizeDelete(a *accessRequest) error {
	err := authorizeTask(a)
	if errorReason(err) == reason.Forgotten && requireAllQueues(a) == nil {
		return nil
	}
	return err
}

// canAnswerWait reports whether a record can be the response to a wait. A success whose result was
// removed cannot, because it would look like a success with an empty result.
func canAnswerWait(r archive.Record) bool { return !r.WithoutPayload || r.State != fsm.Succeeded }

// findTask returns a task from the state or from the archive, or a status that explains why there
// is none.
func (s *Server) findTask(ctx context.Context, o leader.ReadOptions, id uint64) (r archive.Record, archived bool, err error) {
	var known bool
	if _, err := s.node.Read(ctx, o, func(m *fsm.Machine) { r.Task, known = m.Task(id) }); err != nil {
		return r, false, s.toStatus(err)
	}
	if r.Task != nil {
		return r, false, nil
	}
	r, err = s.readArchivedTask(ctx, id, known)
	if errors.Is(err, errReloaded) {
		return s.findTask(ctx, o, id)
	}
	return r, err == nil, err
}

// newDeleteCommand returns a command that deletes a task whether it is in the state or in the
// archive when the command is applied. If part of the archive is unreachable, it assumes that the
// task may be there. The caller must have made a linearizable read.
func (s *Server) newDeleteCommand(ctx context.Context, id uint64) (*fsmpb.Delete, error) {
	d := &fsmpb.Delete{Tasks: []uint64{id}}
	var t *fsm.Task
	var archiveOn bool
	read := func(m *fsm.Machine) {
		t, _ = m.Task(id)
		archiveOn = m.ArchiveFor() > 0
	}
	if _, err := s.node.Read(ctx, staleRead, read); err != nil {
		return d, err
	}
	if !archiveOn {
		return d, nil
	}
	if t == nil {
		found, err := s.node.SearchArchive(ctx, archive.Query{Low: id, High: id, Limit: 1})
		d.Archived = found.Incomplete
		if err != nil || len(found.Records) == 0 {
			return d, err
		}
		t = found.Records[0].Task
		targets, err := s.archivedTargets(ctx, t)
		d.Tasks = append(d.Tasks, targets...)
		if err != nil {
			return d, err
		}
	}
	d.Archived, d.RequestId = true, t.RequestID
	d.KeySlot, d.Queue = t.KeySlot(), t.Queue
	return d, nil
}

// archivedTargets returns the ids of an archived broadcast's targets, and none for any other task.
func (s *Server) archivedTargets(ctx context.Context, broadcast *fsm.Task) (ids []uint64, err error) {
	if broadcast.Extras == nil || broadcast.Extras.Broadcast == nil {
		return nil, nil
	}
	q := archive.Query{
		Low: broadcast.ID + 1, High: 1<<64 - 1, Filter: &fsmpb.TaskFilter{Queue: broadcast.Queue, Until: broadcast.FinishedAt + 1},
		Match: func(t *fsm.Task) bool {
			return t.Extras != nil && t.Extras.Target != nil && t.Extras.Target.Broadcast == broadcast.ID
		},
	}
	err = s.forEachArchivePage(ctx, q, func(page *archive.SearchResult) error {
		for _, r := range page.Records {
			ids = append(ids, r.ID)
		}
		return nil
	})
	return ids, err
}

// forEachArchivePage calls visit with all matches of a query, newest first. visit may raise the page's Low,
// to see the records below it again.
func (s *Server) forEachArchivePage(ctx context.Context, q archive.Query, visit func(*archive.SearchResult) error) error {
	const pageSize = 256
	q.Low, q.Limit, q.For = max(q.Low, 1), pageSize, searchTimeout
	for q.High >= q.Low {
		page, err := s.node.SearchArchive(ctx, q)
		if err == nil {
			err = visit(&page)
		}
		if err != nil || page.Low <= q.Low {
			return err
		}
		q.High = page.Low - 1
	}
	return nil
}

// mayHaveArchived reports whether the archive may have tasks of a queue by the time a command is
// applied.
func (s *Server) mayHaveArchived(ctx context.Context, queue string) (bool, error) {
	var archiveOn, exists bool
	read := func(m *fsm.Machine) { archiveOn, exists = m.ArchiveFor() > 0, m.Queue(queue) != nil }
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, read); err != nil || !archiveOn || exists {
		return archiveOn, err
	}
	found, err := s.node.SearchArchive(ctx, archive.Query{High: 1<<64 - 1, Filter: &fsmpb.TaskFilter{Queue: queue}, Limit: 1})
	return len(found.Records) > 0 || found.Incomplete, err
}

// ReadArchive yields the tasks that match a filter from the archive files in dir, newest first,
// including the large values that those files have. It needs no running master. An invalid filter
// yields the same status error as ListTasks returns.
func ReadArchive(ctx context.Context, dir, filter string) iter.Seq2[*taskraftv1.Task, error] {
	return func(yield func(*taskraftv1.Task, error) bool) {
		var v violations
		f := v.parseFilter(filter)
		a, err := archive.OpenReadOnly(dir)
		if v.err() != nil {
			err = v.err()
		}
		q := archive.Query{High: 1<<64 - 1, Filter: f.TaskFilter, UniqueKey: f.uniqueKey.Key, RequestID: f.requestID, Match: f.candidateMatcher(), Limit: 10 * maxPageSize, For: searchTimeout}
		large := &largeValueSearch{filter: f, read: func(ctx context.Context, task uint64, ref string) ([]byte, error) {
			return a.ReadValue(ctx, task, ref, blobref.Size(ref))
		}}
		for err == nil && q.High > 0 {
			var found archive.SearchResult
			found, err = a.Search(ctx, q)
			err = cmp.Or(err, large.removeNonMatching(ctx, &found, time.Now().Add(searchTimeout)))
			for _, r := range found.Records {
				t := toAPIArchivedTask(r, true)
				err = cmp.Or(err, inlineArchivedValues(ctx, a, t))
				if !yield(t, nil) {
					return
				}
			}
			q.High = max(found.Low, 1) - 1
		}
		if err == nil {
			err = a.Corruption()
		}
		if err != nil {
			yield(nil, err)
		}
	}
}
