package leaderconn

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
)

const (
	minBackoff   = 20 * time.Millisecond
	maxBackoff   = time.Second
	maxRedirects = 3 // redirects in a row without a pause

	// noLeaderDelay is how long a call that found no leader waits at least, unless a
	// leader becomes known, before it asks again: an election after an observed death
	// takes less, and repeats would only slow the masters down.
	noLeaderDelay = 50 * time.Millisecond
)

// errClosed answers calls on a closed Follower.
var errClosed = errors.New("closed")

// Call is one try of a call on the given connection. ctx ends early when another
// master is known to lead.
type Call func(ctx context.Context, conn grpc.ClientConnInterface) error

// Do makes a call on the leader and repeats it until it is answered. It returns
// nil, the error of an answer that repeating cannot change, or a *GaveUpError when
// ctx ended or the Follower was closed first.
func (t *Tracker) Do(ctx context.Context, call Call) error {
	r := retryState{tracker: t, ctx: ctx}
	return r.runOnLeader(call)
}

// DoOnce is Do for calls that are not safe to repeat: it repeats only tries that
// took no effect for certain.
func (t *Tracker) DoOnce(ctx context.Context, call Call) error {
	r := retryState{tracker: t, ctx: ctx, atMostOnce: true}
	return r.runOnLeader(call)
}

// DoAny is Do for calls that every master answers from its own table. It begins
// with the next master in rotation and goes on to the others.
func (t *Tracker) DoAny(ctx context.Context, call Call) error {
	r := retryState{tracker: t, ctx: ctx}
	for n := 1; ; n++ {
		to, masters := t.nextTarget()
		if done, err := r.tryOnce(to, call); done {
			return err
		}
		if n%masters != 0 {
			continue // each master once before a pause
		}
		r.redirects = maxRedirects
		if err := r.waitBeforeRetry(to); err != nil {
			return err
		}
	}
}

// retryState is the course of one Do.
type retryState struct {
	tracker   *Tracker
	ctx       context.Context
	backoff   Backoff
	redirects int
	lastErr   error
	errorClass
	atMostOnce      bool      // not again when it may have taken effect
	outcomeUnknown  bool      // some try may have taken effect
	tokenRejectedAt time.Time // when a master first did not know the token
	jwtExpiredAt    time.Time // since when its JWT is rejected with TOKEN_EXPIRED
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

// tryOnce makes a try. done means that err is Do's answer.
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
	err = call(ctx, to.master)
	switch elapsed := time.Since(start); {
	case elapsed > maxBackoff: // a stream that was served: what ended it is new
		r.backoff.Reset()
		r.redirects = 0
	case elapsed > noLeaderDelay: // no hop, whatever ended it
		r.redirects = 0
	}
	unbind()
	cancel(nil)
	if err == nil {
		return true, nil
	}
	noLeader := r.noLeader
	r.errorClass = classify(err)
	r.retryable = r.retryable || r.shouldRetryJWT(jwt, start, err)
	if !r.retryable && (r.dropOutdatedConns(start, err) || r.mayLackNewToken(to.master, err) || r.tracker.detectNonMaster(r.ctx, to.master, err)) {
		r.errorClass = errorClass{retryable: true, noLeader: true}
	}
	r.outcomeUnknown = r.outcomeUnknown || r.maybeApplied
	switch {
	case r.interrupted && context.Cause(ctx) == errNewLeader: // another master is known to lead
		r.noLeader = false
	case r.interrupted && r.outcomeUnknown && r.tracker.isLeader(to.master): // the leader was reached, now or before, but is slow
		r.noLeader = false
	case r.interrupted: // no information about the master: noLeader stays as it was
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

// waitBeforeRetry waits before the next try: not at all when another leader is known and
// the hops allow it.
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

func (r *retryState) contextError() error {
	return cmp.Or(r.jwtExpiredError(), r.newGaveUpError(context.Cause(r.ctx)))
}

func (r *retryState) newGaveUpError(cause error) error {
	err := &GaveUpError{Cause: cause, Last: r.lastErr, Maybe: r.outcomeUnknown, NoLeader: r.noLeader}
	if r.noLeader {
		err.Unreachable = r.tracker.Unreachable()
		err.NoLeader = cause != ErrNotTrusted // there may well be one
	}
	return err
}

// Backoff makes full-jitter back-off: between zero and a limit that doubles from
// 20 ms to 1 s.
type Backoff struct{ limit time.Duration }

// Reset starts over with the shortest limit.
func (b *Backoff) Reset() { b.limit = 0 }

// Wait pauses until the time is over, ctx ends, or early is closed. It reports
// whether the time was over.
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
