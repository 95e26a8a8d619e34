package rpc

import (
	"context"
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
)

func TestTokenExpiryDuringCommitReportsUnknownOutcome(t *testing.T) {
	s, expired := new(Server), &auth.Rejection{Reason: reason.TokenExpired}
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(expired)
	if err := preferAuthError(ctx, s.toStatus(fmt.Errorf("%w: %w", leader.ErrUncertain, expired))); errorReason(err) != reason.OutcomeUnknown {
		t.Errorf("after the proposal: %v", err)
	}
	if err := preferAuthError(ctx, s.toStatus(ctx.Err())); err != expired {
		t.Errorf("before the proposal: %v", err)
	}
}
