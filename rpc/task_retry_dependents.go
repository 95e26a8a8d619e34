package rpc

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The state machine brings back the cancelled dependents that are in the state, and the call those in the
// archive. Both reach every queue, as the cancellation did, whatever roles the caller has there. A chain of
// dependents can alternate between the state and the archive.
//
// The state lists the retried tasks until their archived dependents have been retried. If a call is
// interrupted, the next retry therefore finishes its work, also on another leader.

// retryPollInterval is how often a call checks whether the state machine has finished its retries.
const retryPollInterval = 10 * time.Millisecond

// retryArchivedDependents retries the archived tasks that were cancelled with a task that has since been
// retried, and theirs. The state machine rejects a dependent that still has a failed parent. dependents is
// the request's field. It returns a warning if a dependent stays cancelled for another reason.
func (s *Server) retryArchivedDependents(ctx context.Context, dependents *bool) (warnings []string, _ error) {
	if !s.retriesDependents(ctx, dependents) {
		return nil, nil
	}
	// Two calls that found the same dependent could retry it again after it has run and failed.
	select {
	case s.dependentsTurn <- struct{}{}:
		defer func() { <-s.dependentsTurn }()
	case <-ctx.Done():
		return nil, s.toStatus(ctx.Err())
	}
	var warnOnce sync.Once
	isSkipped := func(id uint64, err error) bool {
		why := errorReason(err)
		// A dependent whose large values do not fit must not fail all later retries.
		if !isSkippedInBulk(id, err) && why != reason.BlobsFull {
			return false
		}
		if why != reason.ParentFailed && why != reason.NotTerminal {
			warnOnce.Do(func() {
				warnings = []string{fmt.Sprintf("at least one archived dependent, task %d, stays cancelled: %s", id, status.Convert(err).Message())}
			})
		}
		return true
	}
	for {
		count, err := s.settleRetriedParents(ctx, isSkipped)
		if err != nil || count == 0 {
			return warnings, err
		}
	}
}

// settleRetriedParents retries the direct archived dependents of the tasks in fsm.Archive.RetriedParents,
// and removes those tasks from that list. It returns the number of retried dependents.
func (s *Server) settleRetriedParents(ctx context.Context, isSkipped skipRule) (count uint64, _ error) {
	state, err := s.readArchiveState(ctx)
	if err == nil && len(state.RetriedParents) > 0 {
		// Until then, a dependent may still have a failed parent, or be evicted before its retry.
		state, err = s.awaitPendingRetries(ctx)
	}
	if err != nil {
		return 0, s.toStatus(err)
	}
	if len(state.RetriedParents) == 0 {
		return 0, nil
	}
	tasks, err := s.findArchivedDependents(ctx, slices.Clone(state.RetriedParents))
	if err != nil {
		return 0, s.toStatus(err)
	}
	count, err = s.retryEach(ctx, tasks, &taskraftv1.RetryTaskRequest{Dependents: new(true)}, isSkipped)
	if err != nil {
		return 0, err
	}
	settle := &fsmpb.Retry{SettledParents: state.SettledParents + uint64(len(state.RetriedParents))}
	if _, _, err := s.node.Propose(leader.WithToken(ctx, leader.Token{}), &fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: settle}}); err != nil {
		return 0, s.toStatus(err)
	}
	return count, nil
}

func (s *Server) readArchiveState(ctx context.Context) (state fsm.Archive, err error) {
	_, err = s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { state = m.Archive() })
	return state, err
}

// findArchivedDependents returns the archived tasks that were cancelled with one of the parents, oldest
// first. It sorts parents.
func (s *Server) findArchivedDependents(ctx context.Context, parents []uint64) (tasks []archivedMatch, err error) {
	slices.Sort(parents)
	cancelled := &fsmpb.TaskFilter{States: []uint32{uint32(fsm.Cancelled)}}
	q := archive.Query{Low: parents[0] + 1, High: math.MaxUint64, Filter: cancelled, Parents: parents, Match: fsm.WasCancelledWithParent}
	err = s.forEachArchivePage(ctx, q, func(page *archive.SearchResult) error {
		for _, r := range page.Records {
			// Dependents of one another are safe to retry concurrently: a task that is rejected
			// because of its parent is found again after that parent's retry.
			match := newArchivedMatch(r.Task)
			match.followsOthers = r.Extras.ConcurrencyKey != ""
			tasks = append(tasks, match)
		}
		return nil
	})
	slices.Reverse(tasks)
	return tasks, err
}

// awaitPendingRetries waits until the state machine has finished the retries that need several log entries,
// and returns the state of the archive at that moment. It does not wait if the archive is off.
func (s *Server) awaitPendingRetries(ctx context.Context) (state fsm.Archive, _ error) {
	for {
		var isPending bool
		_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { state, isPending = m.Archive(), m.HasPendingRetries() })
		if err != nil || !isPending || state.Retain == 0 {
			return state, err
		}
		select {
		case <-time.After(retryPollInterval):
		case <-ctx.Done():
			return state, ctx.Err()
		}
	}
}
