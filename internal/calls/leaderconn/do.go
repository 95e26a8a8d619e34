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
	minPause = 20 * time.Millisecond
	maxPause = time.Second
	maxHops  = 3 // redirects in a row without a pause

	// noLeaderPause is how long a call that found no leader waits at least, unless a
	// leader becomes known, before it asks again: an election after an observed death
	// takes less, and repeats would only slow the masters down.
	noLeaderPause = 50 * time.Millisecond
)

// errClosed answers calls on a closed Follower.
var errClosed = errors.New("closed")

// Call is one try of a call on the given connection. ctx ends early when another
// master is known to lead.
type Call func(ctx context.Context, conn grpc.ClientConnInterface) error

// Do makes a call on the leader and repeats it until it is answered. It returns
// nil, the error of an answer that repeating cannot change, or a *GaveUpError when
// ctx ended or the Follower was closed first.
func (f *Tracker) Do(ctx context.Context, call Call) error {
	t := tries{f: f, ctx: ctx}
	return t.onLeader(call)
}

// DoOnce is Do for calls that are not safe to repeat: it repeats only tries that
// took no effect for certain.
func (f *Tracker) DoOnce(ctx context.Context, call Call) error {
	t := tries{f: f, ctx: ctx, once: true}
	return t.onLeader(call)
}

// DoAny is Do for calls that every master answers from its own table. It begins
// with the next master in rotation and goes on to the others.
func (f *Tracker) DoAny(ctx context.Context, call Call) error {
	t := tries{f: f, ctx: ctx}
	for n := 1; ; n++ {
		to, masters := f.nextMaster()
		if done, err := t.one(to, call); done {
			return err
		}
		if n%masters != 0 {
			continue // each master once before a pause
		}
		t.hops = maxHops
		if err := t.pause(to); err != nil {
			return err
		}
	}
}

// tries is the course of one Do.
type tries struct {
	f    *Tracker
	ctx  context.Context
	p    Backoff
	hops int
	last error
	errorClass
	once    bool      // not again when it may have taken effect
	unknown bool      // some try may have taken effect
	refused time.Time // when a master first did not know the token
	expired time.Time // since when its JWT is rejected with TOKEN_EXPIRED
}

func (t *tries) onLeader(call Call) error {
	for {
		t.f.awaitIntroduction(t.ctx)
		to := t.f.leader()
		if done, err := t.one(to, call); done {
			return err
		}
		if err := t.pause(to); err != nil {
			return err
		}
	}
}

// one makes a try. done means that err is Do's answer.
func (t *tries) one(to target, call Call) (done bool, err error) {
	if t.f.ctx.Err() != nil {
		return true, &GaveUpError{Cause: errClosed, Last: t.last, Maybe: t.unknown}
	}
	if t.ctx.Err() != nil {
		return true, t.gaveUp()
	}
	ctx, cancel := context.WithCancelCause(t.ctx)
	unbind := context.AfterFunc(to.bound, func() { cancel(errNewLeader) })
	began, jwt := time.Now(), t.f.cfg.Credentials.JWT()
	err = call(ctx, to.master)
	switch took := time.Since(began); {
	case took > maxPause: // a stream that was served: what ended it is new
		t.p.Reset()
		t.hops = 0
	case took > noLeaderPause: // no hop, whatever ended it
		t.hops = 0
	}
	unbind()
	cancel(nil)
	if err == nil {
		return true, nil
	}
	noLeader := t.noLeader
	t.errorClass = classify(err)
	t.again = t.again || t.awaitsJWT(jwt, began, err)
	if !t.again && (t.showedOldToken(began, err) || t.lags(to.master, err) || t.f.stranger(t.ctx, to.master, err)) {
		t.errorClass = errorClass{again: true, noLeader: true}
	}
	t.unknown = t.unknown || t.maybe
	switch {
	case t.cut && context.Cause(ctx) == errNewLeader: // another master is known to lead
		t.noLeader = false
	case t.cut && t.unknown && t.f.leads(to.master): // the leader was reached, now or before, but is slow
		t.noLeader = false
	case t.cut: // no information about the master: noLeader stays as it was
		t.noLeader = t.noLeader || noLeader
	default:
		t.last = err
	}
	switch {
	case !t.again, t.once && t.maybe:
		return true, cmp.Or(t.stillExpired(), err)
	case t.ctx.Err() != nil:
		return true, t.gaveUp()
	case t.noLeader && t.f.untrusted():
		return true, t.gaveUpFor(ErrNotTrusted)
	case t.noLeader && t.f.hopeless():
		return true, t.gaveUpFor(ErrNoMaster)
	}
	if t.redirect != nil {
		t.f.redirected(t.redirect, to.addr)
	}
	return false, nil
}

// pause waits before the next try: not at all when another leader is known and
// the hops allow it.
func (t *tries) pause(to target) error {
	var over <-chan struct{}
	least := t.after
	if (t.hops < maxHops || Mutated("M20b")) && t.after == 0 {
		over = to.over
		if t.noLeader && t.redirect == nil {
			least = noLeaderPause
		}
	}
	began := time.Now()
	waited := t.p.waitAtLeast(t.ctx, over, least)
	if t.ctx.Err() != nil {
		return t.gaveUp()
	}
	if waited || time.Since(began) > minPause {
		t.hops = 0
	} else {
		t.hops++
	}
	return nil
}

func (t *tries) gaveUp() error {
	return cmp.Or(t.stillExpired(), t.gaveUpFor(context.Cause(t.ctx)))
}

func (t *tries) gaveUpFor(cause error) error {
	err := &GaveUpError{Cause: cause, Last: t.last, Maybe: t.unknown, NoLeader: t.noLeader}
	if t.noLeader {
		err.Unreachable = t.f.Unreachable()
		err.NoLeader = cause != ErrNotTrusted // there may well be one
	}
	return err
}

// Backoff makes full-jitter back-off: between zero and a limit that doubles from
// 20 ms to 1 s.
type Backoff struct{ limit time.Duration }

// Reset starts over with the shortest limit.
func (p *Backoff) Reset() { p.limit = 0 }

// Wait pauses until the time is over, ctx ends, or early is closed. It reports
// whether the time was over.
func (p *Backoff) Wait(ctx context.Context, early <-chan struct{}) bool {
	return p.waitAtLeast(ctx, early, 0)
}

func (p *Backoff) waitAtLeast(ctx context.Context, early <-chan struct{}, least time.Duration) bool {
	p.limit = min(max(2*p.limit, minPause), maxPause)
	timer := time.NewTimer(least + rand.N(p.limit))
	defer timer.Stop()
	select {
	case <-early:
		return false
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
