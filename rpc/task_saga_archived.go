package rpc

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// reloadedSagaDelay keeps a saga from continuing its work between its reload and its cancellation.
// It outlasts the failover after which a client repeats the cancellation.
const reloadedSagaDelay = 24 * time.Hour

// reloadArchivedSaga brings a workflow back from the archive if cancelling it would run compensations.
// It leaves any other task to the cancellation, which also reports a missing task.
func (s *Server) reloadArchivedSaga(ctx context.Context, id uint64) error {
	r, archived, err := s.findTask(ctx, leader.ReadOptions{Level: leader.Stale}, id)
	if err != nil || !archived || !isInSaga(r.Task) {
		return nil
	}
	retry := &taskraftv1.RetryTaskRequest{Id: id, AtOnce: true, Dependents: new(false)}
	if !r.MustCompensate() {
		delay := int64(reloadedSagaDelay)
		if r.TimeLimitAt() != 0 {
			delay = min(delay, r.Extras.TimeLimit/2) // a retry has to start before its deadline
		}
		retry.Changes = &taskraftv1.TaskChanges{Start: &taskraftv1.TaskChanges_Delay{Delay: duration(delay)}}
	}
	if _, err := s.retryTask(ctx, retry); errorReason(err) != reason.NotTerminal { // another call may have retried it
		return err
	}
	return nil
}
