package rpc

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A bulk retry also covers *evicted* tasks: those that a limit on counts or bytes has moved to the archive
// within their retention period. The state machine cannot search the archive, so the call retries them
// one by one. A retried task leaves the archive, so a repeated call continues with the rest.

// commandsInFlight is how many commands a call proposes concurrently, so that they share log entries.
const commandsInFlight = 32

// archivedMatch is a task in the archive that is to be retried.
type archivedMatch struct {
	id uint64
	// followsOthers means that the retry depends on those of earlier tasks, which must come first.
	followsOthers bool
}

// evictedRetry is the part of a bulk retry that concerns the archive.
type evictedRetry struct {
	filter  *taskFilter
	each    *taskraftv1.RetryTaskRequest // the options of the retries
	start   time.Time                    // when the call began
	parents []uint64                     // the result of parentsOfRetry for the matches in the state
}

// planEvictedRetry must be called before the state machine retries the matches in the state, which
// inState selects.
func (s *Server) planEvictedRetry(ctx context.Context, f *taskFilter, inState *fsmpb.TaskFilter, each *taskraftv1.RetryTaskRequest) (r evictedRetry, err error) {
	r = evictedRetry{filter: f, each: each, start: time.Now()}
	r.parents, err = s.parentsOfRetry(ctx, each.Dependents, func(m *fsm.Machine) []uint64 { return m.MatchingIDs(inState) })
	return r, err
}

// retryEvicted retries the evicted tasks that match a filter, oldest first, and then the archived dependents of
// all matches. It returns the number of evicted matches. With countOnly, it only counts them.
func (s *Server) retryEvicted(ctx context.Context, r evictedRetry, countOnly bool) (count uint64, warnings []string, err error) {
	tasks, warnings, err := s.findEvicted(ctx, r.filter, s.node.ToStateTime(r.start.UnixNano()))
	if err != nil || countOnly {
		return uint64(len(tasks)), warnings, err
	}
	count, parents, err := s.retryArchived(ctx, tasks, r.each)
	if err == nil {
		err = s.retryArchivedDependents(ctx, slices.Concat(r.parents, parents))
	}
	return count, warnings, err
}

// retryArchived retries tasks in their order, with the options of each. It returns how many it has not
// skipped, and the result of parentsOfRetry for those.
func (s *Server) retryArchived(ctx context.Context, tasks []archivedMatch, each *taskraftv1.RetryTaskRequest) (count uint64, parents []uint64, _ error) {
	for len(tasks) > 0 {
		n := 1
		for n < min(len(tasks), commandsInFlight) && !tasks[n].followsOthers {
			n++
		}
		var group errgroup.Group
		var mu sync.Mutex
		for _, t := range tasks[:n] {
			group.Go(func() error {
				_, ids, err := s.retryTask(ctx, &taskraftv1.RetryTaskRequest{Id: t.id, Changes: each.GetChanges(), Dependents: each.Dependents})
				if isSkippedInBulk(err) {
					return nil
				}
				mu.Lock()
				defer mu.Unlock()
				count++
				parents = append(parents, ids...)
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return 0, nil, err
		}
		tasks = tasks[n:]
	}
	return count, parents, nil
}

// isSkippedInBulk reports whether the error of a retry concerns only its task.
func isSkippedInBulk(err error) bool {
	switch status.Code(err) {
	case codes.FailedPrecondition, codes.AlreadyExists, codes.NotFound:
		return true
	}
	return errorReason(err) == reason.QueueFull
}

func newArchivedMatch(t *fsm.Task) archivedMatch {
	return archivedMatch{id: t.ID, followsOthers: t.Extras != nil && (len(t.Extras.After) > 0 || t.IsChild() || t.Extras.ConcurrencyKey != "")}
}

// findEvicted returns the evicted matches of a filter, oldest first, and a warning about those that lack
// their payloads.
func (s *Server) findEvicted(ctx context.Context, f *taskFilter, start int64) (tasks []archivedMatch, warnings []string, err error) {
	if (f.archived != nil && !*f.archived) || !s.hasFeatureLevel(ctx, feature.Reloads) {
		return nil, nil, nil
	}
	var withoutPayload int
	var example uint64
	large := &largeValueSearch{filter: f, read: s.readValue}
	q := archive.Query{High: math.MaxUint64, Filter: f.TaskFilter, UniqueKey: f.uniqueKey.Key, Match: f.candidateMatcher()}
	err = s.forEachArchivePage(ctx, q, func(page *archive.SearchResult) error {
		if err := large.removeNonMatching(ctx, page, time.Now().Add(searchTimeout)); err != nil {
			return err
		}
		_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
			for _, r := range page.Records {
				switch {
				case f.withoutKind && r.Kind != "", !m.BulkRetryCovers(r.Task, start):
				case r.WithoutPayload:
					withoutPayload++
					example = r.ID
				default:
					tasks = append(tasks, newArchivedMatch(r.Task))
				}
			}
		})
		return err
	})
	if err != nil {
		return nil, nil, s.toStatus(err)
	}
	if withoutPayload > 0 {
		warnings = append(warnings, fmt.Sprintf(
			"the retry skips the matches that were archived without their payloads (%d, such as task %d): retry each by its id, with a payload", withoutPayload, example))
	}
	slices.Reverse(tasks)
	return tasks, warnings, nil
}

// deadTaskFilter converts the filter of RetryDead.
func deadTaskFilter(dead *fsmpb.RetryDead) *taskFilter {
	return &taskFilter{
		TaskFilter:  &fsmpb.TaskFilter{States: []uint32{uint32(fsm.Dead)}, Queue: dead.GetQueue(), Kind: dead.GetKind(), Group: dead.GetGroup()},
		withoutKind: dead.Kind != nil && dead.GetKind() == "",
	}
}
