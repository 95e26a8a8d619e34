package rpc

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The state machine brings back the cancelled dependents that are in the state, and the call those in the
// archive. Both reach every queue, as the cancellation did, whatever roles the caller has there. A chain of
// dependents can alternate between the state and the archive.

// retryPollInterval is how often a call checks whether the state machine has finished its retries.
const retryPollInterval = 10 * time.Millisecond

// parentsOfRetry returns the IDs of the tasks whose archived dependents a retry has to bring back: those that
// retried returns, and their cancelled dependents in the state. The caller must not have proposed the retry yet.
// dependents is the request's field.
func (s *Server) parentsOfRetry(ctx context.Context, dependents *bool, retried func(*fsm.Machine) []uint64) (ids []uint64, _ error) {
	if !s.retriesDependents(ctx, dependents) || !s.hasFeatureLevel(ctx, feature.Reloads) {
		return nil, nil
	}
	_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		if m.ArchiveFor() > 0 {
			ids = m.WithCancelledDependents(retried(m))
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	return ids, nil
}

// retryArchivedDependents retries the archived tasks that were cancelled with one of the parents, and theirs.
// The state machine rejects a dependent that still has a failed parent, so parents may include tasks that
// the retry has skipped.
func (s *Server) retryArchivedDependents(ctx context.Context, parents []uint64) error {
	for len(parents) > 0 {
		tasks, err := s.findArchivedDependents(ctx, parents)
		if err == nil && len(tasks) > 0 {
			err = s.awaitPendingRetries(ctx)
		}
		if err != nil {
			return s.toStatus(err)
		}
		_, parents, err = s.retryArchived(ctx, tasks, &taskraftv1.RetryTaskRequest{Dependents: new(true)})
		if err != nil {
			return err
		}
	}
	return nil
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
			tasks = append(tasks, archivedMatch{id: r.ID, followsOthers: r.Extras.ConcurrencyKey != ""})
		}
		return nil
	})
	slices.Reverse(tasks)
	return tasks, err
}

// awaitPendingRetries waits until the state machine has finished the retries that need several log entries.
func (s *Server) awaitPendingRetries(ctx context.Context) error {
	for {
		var isPending bool
		_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { isPending = m.HasPendingRetries() })
		if err != nil || !isPending {
			return err
		}
		select {
		case <-time.After(retryPollInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
