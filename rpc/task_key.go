package rpc

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/reason"
)

// maxListedScopes is how many of an ambiguous key's queues and kinds an error names.
const maxListedScopes = 5

// keyedRequest names a task by its id or by its unique key.
type keyedRequest interface {
	GetId() uint64
	GetUniqueKey() string
	GetQueue() string
}

// parseIDOrKey checks that a request names a task by either an id or a unique key, and returns the
// query for that key. kind is the request's optional kind.
func (v *violations) parseIDOrKey(req keyedRequest, kind *string) fsm.KeyQuery {
	key := v.parseKeyScope(req.GetQueue(), kind)
	key.Key = req.GetUniqueKey()
	switch {
	case key.Key == "" && (key.Queue != "" || key.HasKind):
		v.add("unique_key", "missing: queue and kind only narrow a unique key")
	case key.Key == "":
		v.checkID(req.GetId())
	case req.GetId() != 0:
		v.add("unique_key", "cannot be combined with id")
	}
	v.text("unique_key", key.Key, tasklimit.MaxUniqueKey)
	return key
}

// parseKeyScope validates the queue and the optional kind that narrow a look-up, and returns them as a
// query without a key.
func (v *violations) parseKeyScope(queue string, kind *string) fsm.KeyQuery {
	key := fsm.KeyQuery{Queue: queue, HasKind: kind != nil}
	if key.HasKind {
		key.Kind = *kind
	}
	v.text("kind", key.Kind, tasklimit.MaxKind)
	if key.Queue != "" {
		v.checkQueueName("queue", key.Queue)
	}
	return key
}

// visibleKeyHolder returns the id of the task that holds a unique key, or an error unless the caller may
// see exactly one.
func visibleKeyHolder(ctx context.Context, m *fsm.Machine, key fsm.KeyQuery) (uint64, error) {
	holders := slices.DeleteFunc(m.KeyHolders(key), func(t *fsm.Task) bool { return !canSeeTask(ctx, t) })
	switch len(holders) {
	case 0:
		return 0, keyNotFoundError(key.Key)
	case 1:
		return holders[0].ID, nil
	}
	return 0, ambiguousKeyError(ctx, m, key)
}

// latestTaskWithKey returns the id of the task that holds a unique key, or else of the newest task
// that had it, even if its record has left the state. Only the tasks that the caller may see count.
func (s *Server) latestTaskWithKey(ctx context.Context, key fsm.KeyQuery) (uint64, error) {
	isVisible := func(t *fsm.Task) bool { return canSeeTask(ctx, t) }
	var latest *fsm.Task
	var ambiguous error
	read := func(m *fsm.Machine) {
		key = m.Scoped(key)
		switch scopes := m.ScopesInUse(key, isVisible); len(scopes) {
		case 0:
		case 1:
			key = scopes[0]
		default:
			ambiguous = ambiguousKeyError(ctx, m, key)
		}
		latest, _ = m.Task(m.LatestOfUniqueKey(key, isVisible))
	}
	if _, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, read); err != nil {
		return 0, s.toStatus(err)
	}
	if ambiguous != nil {
		return 0, ambiguous
	}
	// Retention may have removed a newer task with this key. For example, it can remove a task that
	// succeeded before it removes an older DEAD one.
	if latest == nil || latest.State.Terminal() {
		var err error
		if latest, err = s.newestRemovedWithKey(ctx, key, latest); err != nil {
			return 0, err
		}
	}
	if latest == nil {
		return 0, statusError(codes.NotFound, reason.TaskNotFound, "no task has the unique key "+quoted(key.Key), keyMetadata(key.Key))
	}
	return latest.ID, nil
}

// newestRemovedWithKey searches the tasks that retention has removed for the newest visible one with a
// unique key. The argument known is the newest such task that the caller has found so far, or nil. It
// is returned if no removed task is newer.
func (s *Server) newestRemovedWithKey(ctx context.Context, key fsm.KeyQuery, known *fsm.Task) (*fsm.Task, error) {
	match := func(t *fsm.Task) bool { return key.Matches(t) && canSeeTask(ctx, t) }
	if t := s.node.TrimmedWithKey(key.Key, match); t != nil && (known == nil || t.ID > known.ID) {
		known = t
	}
	q := archive.Query{High: math.MaxUint64, UniqueKey: key.Key, Match: match, Limit: 1}
	if known != nil {
		q.Low = known.ID + 1
	}
	found, err := s.node.SearchArchive(ctx, q)
	if err != nil {
		return nil, s.toStatus(err)
	}
	if len(found.Records) > 0 {
		return found.Records[0].Task, nil
	}
	return known, nil
}

func keyNotFoundError(key string) error {
	return statusError(codes.NotFound, reason.TaskNotFound, "no unfinished task has the unique key "+quoted(key), keyMetadata(key))
}

// ambiguousKeyError returns the error for a unique key that several scopes use. It names those in which
// the caller may see a task.
func ambiguousKeyError(ctx context.Context, m *fsm.Machine, key fsm.KeyQuery) error {
	scopes := m.ScopesInUse(key, func(t *fsm.Task) bool { return canSeeTask(ctx, t) })
	if len(scopes) < 2 {
		return outcomeError(fsm.KeyAmbiguous, keyMetadata(key.Key))
	}
	return statusError(codes.FailedPrecondition, reason.KeyAmbiguous, describeAmbiguity("unique key", key.Key, scopes), keyMetadata(key.Key))
}

// describeAmbiguity returns the message for a key that several scopes use. noun is the type of the key.
func describeAmbiguity(noun, key string, scopes []fsm.KeyQuery) string {
	var listed []string
	for _, scope := range scopes[:min(len(scopes), maxListedScopes)] {
		listed = append(listed, describeTask(scope.Kind, scope.Queue))
	}
	if more := len(scopes) - len(listed); more > 0 {
		listed = append(listed, fmt.Sprintf("%d more", more))
	}
	return fmt.Sprintf("the %s %s belongs to %s: name the queue or the kind", noun, quoted(key), strings.Join(listed, ", and to "))
}

func keyMetadata(key string) map[string]string {
	return map[string]string{"unique_key": fsm.Clip(key, maxIDBytes)}
}

func describeTask(kind, queue string) string {
	return fmt.Sprintf("a task of kind %s in queue %s", quoted(kind), queue)
}
