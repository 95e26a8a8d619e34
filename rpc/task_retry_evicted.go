package rpc

import (
	"context"
	"math"
	"slices"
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

// evictedTask is a match in the archive.
type evictedTask struct {
	id uint64
	// followsOthers means that the retry depends on those of earlier tasks, which must come first.
	followsOthers bool
	// cancelledWith has the task's dependencies, if the failure of one has cancelled it.
	cancelledWith []fsm.Parent
}

// retryEvicted retries the evicted tasks that match a filter, oldest first, and returns their number. With
// countOnly, it only counts them. each holds the options of the retries, and start is when the call began.
func (s *Server) retryEvicted(ctx context.Context, f *taskFilter, each *taskraftv1.RetryTaskRequest, start time.Time, countOnly bool) (uint64, error) {
	if (f.archived != nil && !*f.archived) || !s.hasFeatureLevel(ctx, feature.Reloads) {
		return 0, nil
	}
	tasks, err := s.findEvicted(ctx, f, s.node.ToStateTime(start.UnixNano()))
	if err != nil {
		return 0, s.toStatus(err)
	}
	if countOnly {
		return uint64(len(tasks)), nil
	}
	var retried []uint64
	for len(tasks) > 0 {
		n := 1
		for n < min(len(tasks), commandsInFlight) && !tasks[n].followsOthers {
			n++
		}
		var group errgroup.Group
		wasRetried := make([]bool, n)
		for i, t := range tasks[:n] {
			group.Go(func() (err error) {
				wasRetried[i], err = s.retryInBulk(ctx, &taskraftv1.RetryTaskRequest{Id: t.id, Changes: each.GetChanges(), Dependents: each.Dependents})
				return err
			})
		}
		if err := group.Wait(); err != nil {
			return 0, err
		}
		for i, t := range tasks[:n] {
			if wasRetried[i] {
				retried = append(retried, t.id)
			}
		}
		tasks = tasks[n:]
	}
	if len(retried) > 0 && s.retriesDependents(ctx, each.Dependents) {
		err = s.retryEvictedDependents(ctx, retried, f.GetQueue(), start)
	}
	return uint64(len(retried)), err
}

// retryEvictedDependents retries the evicted tasks that were cancelled with one of the sorted parents, and
// theirs. It stays within queue unless that is empty, because the caller's rights cover only the filter.
func (s *Server) retryEvictedDependents(ctx context.Context, parents []uint64, queue string, start time.Time) error {
	cancelled := &taskFilter{TaskFilter: &fsmpb.TaskFilter{States: []uint32{uint32(fsm.Cancelled)}, Queue: queue, First: parents[0] + 1}}
	tasks, err := s.findEvicted(ctx, cancelled, s.node.ToStateTime(start.UnixNano()))
	if err != nil {
		return s.toStatus(err)
	}
	isRetried := make(map[uint64]bool, len(parents))
	for _, id := range parents {
		isRetried[id] = true
	}
	for _, t := range tasks {
		if !slices.ContainsFunc(t.cancelledWith, func(p fsm.Parent) bool { return isRetried[p.Task] }) {
			continue
		}
		isRetried[t.id], err = s.retryInBulk(ctx, &taskraftv1.RetryTaskRequest{Id: t.id})
		if err != nil {
			return err
		}
	}
	return nil
}

// retryInBulk retries one task, and reports whether it was not skipped.
func (s *Server) retryInBulk(ctx context.Context, req *taskraftv1.RetryTaskRequest) (bool, error) {
	_, err := s.RetryTask(ctx, req)
	if isSkippedInBulk(err) {
		return false, nil
	}
	return err == nil, err
}

// isSkippedInBulk reports whether the error of a retry concerns only its task.
func isSkippedInBulk(err error) bool {
	switch status.Code(err) {
	case codes.FailedPrecondition, codes.AlreadyExists, codes.NotFound:
		return true
	}
	return errorReason(err) == reason.QueueFull
}

// findEvicted returns the evicted matches of a filter, oldest first.
func (s *Server) findEvicted(ctx context.Context, f *taskFilter, start int64) (tasks []evictedTask, err error) {
	large := &largeValueSearch{filter: f, read: s.readValue}
	q := archive.Query{High: math.MaxUint64, Filter: f.TaskFilter, UniqueKey: f.uniqueKey.Key, Match: f.candidateMatcher()}
	err = s.forEachArchivePage(ctx, q, func(page *archive.SearchResult) error {
		if err := large.removeNonMatching(ctx, page, time.Now().Add(searchTimeout)); err != nil {
			return err
		}
		_, err := s.node.Read(ctx, leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
			for _, r := range page.Records {
				if r.WithoutPayload || (f.withoutKind && r.Kind != "") || !m.BulkRetryCovers(r.Task, start) {
					continue
				}
				followsOthers := r.Extras != nil && (len(r.Extras.After) > 0 || r.IsChild() || r.Extras.ConcurrencyKey != "")
				t := evictedTask{id: r.ID, followsOthers: followsOthers}
				if fsm.WasCancelledWithParent(r.Task) {
					t.cancelledWith = r.Extras.After
				}
				tasks = append(tasks, t)
			}
		})
		return err
	})
	slices.Reverse(tasks)
	return tasks, err
}

// deadTaskFilter converts the filter of RetryDead.
func deadTaskFilter(dead *fsmpb.RetryDead) *taskFilter {
	return &taskFilter{
		TaskFilter:  &fsmpb.TaskFilter{States: []uint32{uint32(fsm.Dead)}, Queue: dead.GetQueue(), Kind: dead.GetKind(), Group: dead.GetGroup()},
		withoutKind: dead.Kind != nil && dead.GetKind() == "",
	}
}
