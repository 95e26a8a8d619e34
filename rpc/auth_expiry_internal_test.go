package rpc

import (
	"context"
	"errors"
	"testing"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
)

func TestRejectionDuringCallHidesNoOutcome(t *testing.T) {
	for _, why := range []string{reason.TokenExpired, reason.TokenRefused, reason.NoRight} {
		s, rejection := new(Server), &auth.Rejection{Reason: why}
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(rejection)
		if !errors.Is(context.Cause(ctx), leader.ErrCallerRejected) {
			t.Errorf("%s: the leader would not wait for the result of a command in flight", why)
		}
		if err := preferAuthError(ctx, s.toStatus(leader.ErrUncertain)); errorReason(err) != reason.OutcomeUnknown {
			t.Errorf("%s after the proposal: %v", why, err)
		}
		if err := preferAuthError(ctx, s.toStatus(ctx.Err())); err != rejection {
			t.Errorf("%s before the proposal: %v", why, err)
		}
	}
}
