package worker

import (
	"context"
	"errors"

	"github.com/taskraft/taskraft/client"
)

// retryIfKey is the context key of the predicate that RetryIf has set.
type retryIfKey struct{}

// RetryIf returns middleware that retries only the errors for which isRetryable returns true. Every
// other error acts like a [Permanent] one, also in a [Step] without a policy and in [Saga.Finish].
//
// isRetryable is not asked about errors that already say what happens next, such as those of
// [RetryAfter] and [Snooze], or about timeouts, panics, and an outage of the cluster.
//
//	worker.RetryIf(func(err error) bool { return !errors.Is(err, sql.ErrNoRows) })
func RetryIf(isRetryable func(error) bool) Middleware {
	return func(next Handler) Handler {
		return func(ctx context.Context, t *Task) (Result, error) {
			ctx = context.WithValue(ctx, retryIfKey{}, isRetryable)
			res, err := next(ctx, t)
			return res, applyRetryIf(ctx, err)
		}
	}
}

// applyRetryIf returns err, as a permanent error if the predicate of RetryIf rejects it.
func applyRetryIf(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	isRetryable, _ := ctx.Value(retryIfKey{}).(func(error) bool)
	if isRetryable == nil || hasOwnRetryRule(ctx, err) || isRetryable(err) {
		return err
	}
	return Permanent(err)
}

// hasOwnRetryRule reports whether the worker or the handler has already decided what err leads to.
func hasOwnRetryRule(ctx context.Context, err error) bool {
	_, hasDelay := errors.AsType[retryError](err)
	_, isElsewhere := errors.AsType[elsewhereError](err)
	_, isShared := errors.AsType[sharedCallError](err)
	_, isUnrecorded := errors.AsType[*unrecordedOutcomeError](err)
	isClusterOutage := errors.Is(err, client.ErrNoLeader) || errors.Is(err, client.ErrUncertain)
	return IsPermanent(err) || isInterruption(ctx, err) || errors.Is(err, errPanicked) || hasDelay || isElsewhere || isShared || isUnrecorded || isClusterOutage
}
