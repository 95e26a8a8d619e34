package rpc

import (
	"context"
	"math"
	"slices"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A request id is also the name of its task. While the id is an idempotency key, the state machine maps
// it to the task that its submit has returned, which a unique key may have chosen. Independently of
// that, each task keeps its own request id for as long as its record exists.

// nameSearch looks for the task with a request id.
type nameSearch struct {
	name  string
	scope fsm.KeyQuery // only its queue and kind are used
	// isVisible reports whether the caller may see a task. No other task counts.
	isVisible func(*fsm.Task) bool

	found []*fsm.Task
}

// parseName validates a GetTask request that has a request id.
func (v *violations) parseName(ctx context.Context, req *taskraftv1.GetTaskRequest) *nameSearch {
	if req.GetId() != 0 || req.GetUniqueKey() != "" {
		v.add("request_id", "cannot be combined with id or unique_key")
	}
	v.text("request_id", req.GetRequestId(), tasklimit.MaxRequestID)
	return &nameSearch{
		name:      req.GetRequestId(),
		scope:     v.parseKeyScope(req.GetQueue(), req.Kind),
		isVisible: func(t *fsm.Task) bool { return canSeeTask(ctx, t) },
	}
}

func (q *nameSearch) isInScope(t *fsm.Task) bool {
	return (q.scope.Queue == "" || q.scope.Queue == t.KeyScope().Queue) && (!q.scope.HasKind || q.scope.Kind == t.Kind) && q.isVisible(t)
}

func (q *nameSearch) add(t *fsm.Task) {
	if q.isInScope(t) {
		q.found = append(q.found, t)
	}
}

// newestID returns the highest id among the tasks found so far, or 0.
func (q *nameSearch) newestID() (id uint64) {
	for _, t := range q.found {
		id = max(id, t.ID)
	}
	return id
}

// findNamedTask returns the id of the newest task with a request id, from the state or the archive.
func (s *Server) findNamedTask(ctx context.Context, o leader.ReadOptions, q *nameSearch) (uint64, error) {
	var keyedIDs, removedIDs []uint64
	read := func(m *fsm.Machine) {
		keyedIDs = m.TasksOfRequest(q.name)
		for _, id := range keyedIDs {
			if t, _ := m.Task(id); t != nil {
				q.add(t)
			} else {
				removedIDs = append(removedIDs, id)
			}
		}
		for t := range m.Find(&fsmpb.TaskFilter{Kind: q.scope.Kind}, 0, fsm.WithRequestID(q.name)) {
			q.add(t)
			if len(q.found) > maxPageSize { // a name that is reused after each window
				break
			}
		}
	}
	if _, err := s.node.Read(ctx, o, read); err != nil {
		return 0, s.toStatus(err)
	}
	for _, id := range removedIDs {
		if _, err := s.addArchivedTask(ctx, q, archive.Query{Low: id, High: id}); err != nil {
			return 0, err
		}
	}
	// While its idempotency key is stored, a task has no successor with the same name.
	isComplete := true
	if !slices.ContainsFunc(q.found, func(t *fsm.Task) bool { return slices.Contains(keyedIDs, t.ID) }) {
		var err error
		isComplete, err = s.addArchivedTask(ctx, q, archive.Query{Low: q.newestID() + 1, High: math.MaxUint64, RequestID: q.name, For: searchTimeout})
		if err != nil {
			return 0, err
		}
	}
	return q.newestID(), q.check(isComplete)
}

// addArchivedTask adds the newest archived task that matches a query and q's scope, if there is one. It
// reports whether it could search the whole archive.
func (s *Server) addArchivedTask(ctx context.Context, q *nameSearch, query archive.Query) (isComplete bool, err error) {
	query.Limit, query.Match = 1, q.isInScope
	found, err := s.node.SearchArchive(ctx, query)
	if err != nil {
		return false, s.toStatus(err)
	}
	for _, r := range found.Records {
		q.add(r.Task)
	}
	return !found.Incomplete && !found.TimedOut, nil
}

// check returns an error unless the search has found tasks of exactly one queue and kind.
func (q *nameSearch) check(isComplete bool) error {
	metadata := map[string]string{"request_id": fsm.Clip(q.name, maxIDBytes)}
	var scopes []fsm.KeyQuery
	for _, t := range q.found {
		if scope := (fsm.KeyQuery{}.In(t.KeyScope())); !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}
	switch {
	case len(scopes) == 1:
		return nil
	case len(scopes) > 1:
		return statusError(codes.FailedPrecondition, reason.KeyAmbiguous, describeAmbiguity("request id", q.name, scopes), metadata)
	}
	message := "no task has the request id " + quoted(q.name) + ": it has not been submitted, or its record has been removed"
	if !isComplete {
		message += "; a part of the archive was not searched, so also list the tasks with the filter term request_id="
	}
	return statusError(codes.NotFound, reason.TaskNotFound, message, metadata)
}
