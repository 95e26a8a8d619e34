package rpc

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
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
// one by one. A retried task leaves the archive, so a repeated call continues with the rest. The call also
// retries the workflows that the state machine skips because they need the results of evicted children.

// commandsInFlight is how many commands a call proposes concurrently, so that they share log entries.
const commandsInFlight = 32

// archivedMatch is a task that is to be retried with records from the archive.
type archivedMatch struct {
	id         uint64
	queue      string
	state      fsm.State
	finishedAt int64
	// followsOthers means that the retry depends on those of earlier tasks, which must come first.
	followsOthers bool
}

// evictedRetry is the part of a bulk retry that concerns the archive.
type evictedRetry struct {
	filter  *taskFilter
	inState *fsmpb.TaskFilter            // selects the matches in the state
	each    *taskraftv1.RetryTaskRequest // the options of the retries
	start   time.Time                    // when the call began
}

// evictedCounts is the result of an evictedRetry.
type evictedCounts struct {
	evicted   uint64 // matches in the archive
	workflows uint64 // matches in the state that need evicted children
	warnings  []string
}

// retryEvicted retries the matches that are evicted or need evicted children, oldest first, and then the
// archived dependents of all matches. With countOnly, it only counts the matches. Otherwise the caller must
// have started the retry of the matches in the state.
func (s *Server) retryEvicted(ctx context.Context, r evictedRetry, countOnly bool) (counts evictedCounts, _ error) {
	if !countOnly { // a match can be evicted until the state machine has reached it
		if _, err := s.awaitPendingRetries(ctx); err != nil {
			return counts, s.toStatus(err)
		}
	}
	start := s.node.ToStateTime(r.start.UnixNano())
	workflows, err := s.findWorkflowsWithEvictedResults(ctx, r, start)
	if err != nil {
		return counts, s.toStatus(err)
	}
	tasks, warnings, err := s.findEvicted(ctx, r.filter, start)
	counts = evictedCounts{evicted: uint64(len(tasks)), workflows: uint64(len(workflows)), warnings: warnings}
	if err != nil || countOnly {
		return counts, err
	}
	if counts.workflows, err = s.retryEach(ctx, workflows, r.each, isSkippedInBulk); err != nil {
		return counts, err
	}
	if counts.evicted, err = s.retryEach(ctx, tasks, r.each, isSkippedInBulk); err != nil {
		return counts, err
	}
	warnings, err = s.retryArchivedDependents(ctx, r.each.Dependents)
	counts.warnings = append(counts.warnings, warnings...)
	return counts, err
}

// findWorkflowsWithEvictedResults returns the matches in the state whose replay needs the result of a child
// task that has left the state, oldest first.
func (s *Server) findWorkflowsWithEvictedResults(ctx context.Context, r evictedRetry, start int64) (tasks []archivedMatch, _ error) {
	if !s.hasFeatureLevel(ctx, feature.ReloadedChildren) {
		return nil, nil
	}
	var ids []uint64
	stale := leader.ReadOptions{Level: leader.Stale}
	_, err := s.node.Read(ctx, stale, func(m *fsm.Machine) {
		if a := m.Archive(); a.Retain > 0 && a.Counts[fsm.SeriesSucceeded] > 0 {
			ids = m.MatchingIDs(r.inState)
		}
	})
	for page := range slices.Chunk(ids, forecastPageSize) {
		_, err = s.node.Read(ctx, stale, func(m *fsm.Machine) {
			for _, id := range page {
				t, _ := m.Task(id)
				if t == nil || !t.State.Terminal() || (r.filter.withoutKind && t.Kind != "") {
					continue
				}
				if m.ChildWithMissingResult(t, fsm.Redo{}) != 0 && m.BulkRetryCovers(t, start) {
					tasks = append(tasks, newArchivedMatch(t))
				}
			}
		})
		if err != nil {
			break
		}
	}
	return tasks, err
}

// skipRule reports whether a series of retries continues although the retry of a task has failed with err.
type skipRule func(id uint64, err error) bool

// retryEach retries tasks in their order, with the options of each, and returns how many it has not skipped.
func (s *Server) retryEach(ctx context.Context, tasks []archivedMatch, each *taskraftv1.RetryTaskRequest, isSkipped skipRule) (uint64, error) {
	var count atomic.Uint64
	for len(tasks) > 0 {
		n := 1
		for n < min(len(tasks), commandsInFlight) && !tasks[n].followsOthers {
			n++
		}
		var group errgroup.Group
		for _, t := range tasks[:n] {
			group.Go(func() error {
				_, err := s.retryTask(ctx, &taskraftv1.RetryTaskRequest{Id: t.id, Changes: each.GetChanges(), Dependents: each.Dependents})
				if isSkipped(t.id, err) {
					return nil
				}
				count.Add(1)
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return 0, err
		}
		tasks = tasks[n:]
	}
	return count.Load(), nil
}

// isSkippedInBulk reports whether the error of a retry concerns only its task.
func isSkippedInBulk(_ uint64, err error) bool {
	switch status.Code(err) {
	case codes.FailedPrecondition, codes.AlreadyExists, codes.NotFound:
		return true
	}
	return errorReason(err) == reason.QueueFull
}

func newArchivedMatch(t *fsm.Task) archivedMatch {
	followsOthers := t.Extras != nil && (len(t.Extras.After) > 0 || t.IsChild() || t.Extras.ConcurrencyKey != "")
	return archivedMatch{t.ID, t.Queue, t.State, t.FinishedAt, followsOthers}
}

// findEvicted returns the evicted matches of a filter, oldest first, and a warning about those that lack
// their payloads.
func (s *Server) findEvicted(ctx context.Context, f *taskFilter, start int64) (tasks []archivedMatch, warnings []string, err error) {
	if f.archived != nil && !*f.archived {
		return nil, nil, nil
	}
	var withoutPayload int
	var example uint64
	large := &largeValueSearch{filter: f, read: s.readValue}
	q := archive.Query{High: math.MaxUint64, Filter: f.TaskFilter, UniqueKey: f.uniqueKey.Key, RequestID: f.requestID, Match: f.candidateMatcher()}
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
