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

// Below feature.TrustedMoves, the state machine moves any task. This file therefore enforces its
// rule for moves (S38) before the command is proposed.

// checkMove rejects an update or a retry that would move a task's workflow history into a queue
// that cannot trust it.
func (s *Server) checkMove(ctx context.Context, cmd *fsmpb.Command, id uint64) error {
	one := &taskFilter{TaskFilter: &fsmpb.TaskFilter{First: id, Last: id}}
	return s.checkBulkMove(ctx, one, cmp.Or(cmd.GetUpdate().GetChange(), cmd.GetRetry().GetChange()))
}

// checkBulkMove is checkMove for all tasks that match a filter.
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
