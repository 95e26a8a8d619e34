package leaderconn

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	minBackoff   = 20 * time.Millisecond
	maxBackoff   = time.Second
	maxRedirects = 3 // consecutive redirects that are followed without a delay

	// noLeaderDelay is the minimum delay before a call that found no leader is retried, unless a
	// leader becomes known. An election after an observed crash takes less time than this, and
	// earlier retries would only slow the masters down.
	noLeaderDelay = 50 * time.Millisecond
)

// errClosed is the error of calls on a closed Tracker.
var errClosed = errors.New("closed")

// Call makes one try of a call on the given connection. ctx is cancelled early if another master is
// known to be the leader.
type Call func(ctx context.Context, conn grpc.ClientConnInterface) error

// Do makes a call on the leader, and retries it until it gets a final response. It returns nil, an
// error that a retry cannot change, or a *GaveUpError. It gives up if ctx is done, if the Tracker
// is closed, or if the addresses or the credentials are evidently wrong.
func (t *Tracker) Do(ctx context.Context, call Call) error {
	r := retryState{tracker: t, ctx: ctx}
	return r.runOnLeader(call)
}

// DoOnce is like Do, but for calls that are not idempotent. It retries only after tries that
// certainly had no effect.
func (t *Tracker) DoOnce(ctx context.Context, call Call) error {
	r := retryState{tracker: t, ctx: ctx, atMostOnce: true}
	return r.runOnLeader(call)
}

// DoAny is like Do, but for calls that any master can serve from its own state. It tries the
// masters in round-robin order.
func (t *Tracker) DoAny(ctx context.Context, call Call) error {
	r := retryState{tracker: t, ctx: ctx}
	for n := 1; ; n++ {
		to, masters := t.nextTarget()
		if done, err := r.tryOnce(to, call); done {
			return err
		}
		if n%masters != 0 {
			continue // try each master once before backing off
		}
		r.redirects = maxRedirects
		if err := r.waitBeforeRetry(to); err != nil {
			return err
		}
	}
}

// retryState is the state of one call of Do, DoOnce or DoAny across its tries. The embedded
// errorClass describes the latest try.
type retryState struct {
	tracker   *Tracker
	ctx       context.Context
	backoff   Backoff
	redirects int
	lastErr   error
	errorClass
	atMostOnce      bool      // do not retry a try that may have taken effect
	outcomeUnknown  bool      // some try may have taken effect
	tokenRejectedAt time.Time // when a master first rejected the token
	jwtExpiredAt    time.Time // when rejections with TOKEN_EXPIRED began
	refusals        proxyRefusals
}

func (r *retryState) runOnLeader(call Call) error {
	for {
		r.tracker.awaitLeaderConfirmation(r.ctx)
		to := r.tracker.leaderTarget()
		if done, err := r.tryOnce(to, call); done {
			return err
		}
		if err := r.waitBeforeRetry(to); err != nil {
			return err
		}
	}
}

// tryOnce makes one try and classifies its error. If done is true, err is the final result of the
// call.
func (r *retryState) tryOnce(to target, call Call) (done bool, err error) {
	if r.tracker.ctx.Err() != nil {
		return true, &GaveUpError{Cause: errClosed, Last: r.lastErr, Maybe: r.outcomeUnknown}
	}
	if r.ctx.Err() != nil {
		return true, r.contextError()
	}
	ctx, cancel := context.WithCancelCause(r.ctx)
	unbind := context.AfterFunc(to.callScope, func() { cancel(errNewLeader) })
	start, jwt := time.Now(), r.tracker.cfg.Credentials.JWT()
	err = r.tracker.checkVersion(ctx, to.master)
	wasSent := err == nil
	if wasSent {
		err = call(ctx, to.master)
	}
	switch elapsed := time.Since(start); {
	case elapsed > maxBackoff: // a long-lived stream broke, so this failure is unrelated to earlier ones
		r.backoff.Reset()
		r.redirects = 0
	// A redirect loop consists of fast tries, so a slow try restarts the count of redirects.
	case elapsed > noLeaderDelay:
		r.redirects = 0
	}
	unbind()
	cancel(nil)
	if err == nil {
		return true, nil
	}
	noLeader := r.noLeader
	r.errorClass = classify(err)
	r.maybeApplied = r.maybeApplied && wasSent
	r.retryable = r.retryable || r.shouldRetryJWT(jwt, start, err)
	if !r.retryable && (r.dropOutdatedConns(start, err) || r.mayBeUnreplicatedToken(to.master, err) || r.tracker.detectNonMaster(r.ctx, to.master, err)) {
		r.errorClass = errorClass{retryable: true, noLeader: true}
	}
	if r.refusals.isBlocked(r.ctx, to.master, err) {
		r.retryable = false
	}
	r.outcomeUnknown = r.outcomeUnknown || r.maybeApplied
	switch {
	case r.interrupted && context.Cause(ctx) == errNewLeader: // another master is known to be the leader
		r.noLeader = false
	// The interrupted try was sent to the known leader, and some try of this call may have been
	// applied. That suggests a slow leader, so the cluster is not reported as leaderless.
	case r.interrupted && r.outcomeUnknown && r.tracker.isLeader(to.master):
		r.noLeader = false
	// An interrupted try does not reveal whether there is a leader. If the previous try found none,
	// that finding still stands.
	case r.interrupted:
		r.noLeader = r.noLeader || noLeader
	default:
		r.lastErr = err
	}
	switch {
	case !r.retryable, r.atMostOnce && r.maybeApplied:
		return true, cmp.Or(r.jwtExpiredError(), err)
	case r.ctx.Err() != nil:
		return true, r.contextError()
	case r.noLeader && r.tracker.isUntrusted():
		return true, r.newGaveUpError(ErrNotTrusted)
	case r.noLeader && r.tracker.hasOnlyNonMasters():
		return true, r.newGaveUpError(ErrNoMaster)
	}
	if r.redirect != nil {
		r.tracker.handleRedirect(r.redirect, to.addr)
	}
	return false, nil
}

// waitBeforeRetry backs off before the next try. The wait ends as soon as another leader is known,
// unless the call has used up maxRedirects or the master has requested a delay. It returns the
// call's final error if the context is done.
func (r *retryState) waitBeforeRetry(to target) error {
	var leaderChanged <-chan struct{}
	minDelay := r.retryAfter
	if (r.redirects < maxRedirects || Mutated("M20b")) && r.retryAfter == 0 {
		leaderChanged = to.leaderChanged
		if r.noLeader && r.redirect == nil {
			minDelay = noLeaderDelay
		}
	}
	start := time.Now()
	waited := r.backoff.waitAtLeast(r.ctx, leaderChanged, minDelay)
	if r.ctx.Err() != nil {
		return r.contextError()
	}
	if waited || time.Since(start) > minBackoff {
		r.redirects = 0
	} else {
		r.redirects++
	}
	return nil
}

// contextError returns the final error of a call whose context is done.
func (r *retryState) contextError() error {
	return cmp.Or(r.jwtExpiredError(), r.newGaveUpError(context.Cause(r.ctx)))
}

func (r *retryState) newGaveUpError(cause error) error {
	err := &GaveUpError{Cause: cause, Last: r.lastErr, Maybe: r.outcomeUnknown, NoLeader: r.noLeader}
	if r.noLeader {
		err.Unreachable = r.tracker.Unreachable()
		// A connection error concerns only the address that happened to be tried last.
		if err.Unreachable == nil && status.Code(r.lastErr) == codes.Unavailable && Reason(r.lastErr) == "" {
			err.Unreachable = r.tracker.leaderUnreachable()
		}
		err.NoLeader = cause != ErrNotTrusted // if the credentials fail, the cluster may well have a leader
	}
	return err
}

// Backoff implements exponential backoff with full jitter. Each delay is random between zero and a
// limit that doubles from 20 ms to 1 s.
type Backoff struct{ limit time.Duration }

// Reset returns to the shortest limit.
func (b *Backoff) Reset() { b.limit = 0 }

// Wait blocks until the next delay has elapsed, ctx is done, or interrupt is ready. It reports
// whether the full delay elapsed.
func (b *Backoff) Wait(ctx context.Context, interrupt <-chan struct{}) bool {
	return b.waitAtLeast(ctx, interrupt, 0)
}

func (b *Backoff) waitAtLeast(ctx context.Context, interrupt <-chan struct{}, minDelay time.Duration) bool {
	b.limit = min(max(2*b.limit, minBackoff), maxBackoff)
	timer := time.NewTimer(minDelay + rand.N(b.limit))
	defer timer.Stop()
	select {
	case <-interrupt:
		return false
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
