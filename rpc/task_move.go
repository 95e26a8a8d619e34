package rpc

import (
	"cmp"
	"context"
	"math"
	"strconv"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The workers of a queue trust the recorded steps and signals of its tasks. A task may therefore
// bring those into another queue only if that queue's permissions allow them (S38). From feature
// level 5 on, the state machine enforces this rule. Below that level it moves any task, so this
// file enforces the rule before the command is proposed.

// checkMove rejects an update or a retry that moves a task to another queue, if the permissions of
// that queue do not allow the steps and signals that the task has already recorded.
func (s *Server) checkMove(ctx context.Context, cmd *fsmpb.Command, id uint64) error {
	one := &taskFilter{TaskFilter: &fsmpb.TaskFilter{First: id, Last: id}}
	return s.checkBulkMove(ctx, one, cmp.Or(cmd.GetUpdate().GetChange(), cmd.GetRetry().GetChange()))
}

// checkBulkMove rejects a change that moves the tasks that match a filter to another queue, if the
// permissions of that queue do not allow the steps and signals that one of the tasks has already
// recorded.
func (s *Server) checkBulkMove(ctx context.Context, f *taskFilter, c *fsmpb.Change) error {
	if c.GetQueue() == "" || s.hasFeatureLevel(ctx, feature.TrustedMoves) {
		return nil
	}
	var untrusted error
	mover := leader.TokenFromContext(ctx).Number
	_, _, _, err := s.scanState(ctx, &taskSearch{filter: f, alwaysScanInBatches: true}, math.MaxInt64, func(w *waitExplainer, t *fsm.Task) bool {
		if o := w.m.TrustOutcome(t, c.GetQueue(), mover); o != fsm.Accepted {
			untrusted = outcomeError(o, map[string]string{"id": strconv.FormatUint(t.ID, 10)})
		}
		return untrusted == nil && !w.m.TrustsEveryMove(c.GetQueue(), mover)
	})
	if err != nil {
		return s.toStatus(err)
	}
	return untrusted
}
