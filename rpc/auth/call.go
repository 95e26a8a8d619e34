package auth

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
)

// Call is a call of a token's holder while it lasts. It remembers what it has needed, so that it
// ends as soon as its token does not allow that any more.
type Call struct {
	callers *Authenticator
	end     context.CancelCauseFunc
	caller  atomic.Pointer[Caller] // with mu held for writing
	expiry  *time.Timer            // of its JWT; nil without one

	mu    sync.Mutex
	wants map[want]struct{}
}

type want struct {
	role  rights.Role
	queue string
}

// Begin returns a call of a token's holder, and a context that ends with the call or, by a
// *Refusal as its cause, with the right to go on. The caller of Begin calls End.
func (a *Authenticator) Begin(ctx context.Context, c *Caller) (context.Context, *Call, error) {
	ctx, end := context.WithCancelCause(ctx)
	call := &Call{callers: a, end: end, wants: make(map[want]struct{})}
	call.caller.Store(c)
	a.mu.Lock()
	a.open[call] = struct{}{}
	a.mu.Unlock()
	if err := call.Revalidate(); err != nil { // the token may have changed before the call was known
		call.End()
		return nil, nil, err
	}
	if !c.jwtUntil.IsZero() {
		call.expiry = time.AfterFunc(time.Until(c.jwtUntil), func() { end(errJWTOutlived) })
	}
	return ctx, call, nil
}

// End forgets the call.
func (c *Call) End() {
	c.callers.mu.Lock()
	delete(c.callers.open, c)
	c.callers.mu.Unlock()
	if c.expiry != nil {
		c.expiry.Stop()
	}
	c.end(nil)
}

// Caller returns who makes the call, with the rights of the present. It waits for nothing: some ask
// while they hold the lock of the table, for which Renew may wait.
func (c *Call) Caller() *Caller { return c.caller.Load() }

// Want is Caller.Want for as long as the call lasts.
func (c *Call) Want(role rights.Role, queue string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := want{role, queue}
	if _, granted := c.wants[w]; granted {
		return nil
	}
	if err := c.Caller().Want(role, queue); err != nil {
		return err
	}
	c.wants[w] = struct{}{}
	return nil
}

// WantFound is Want for the queue of a stored task or schedule, which the request did not name. The refusal does
// not name it either, unless the caller has some role in it.
func (c *Call) WantFound(role rights.Role, queue string) error {
	who := c.Caller()
	if who.Token != nil && who.CheckUpToDate() == nil && !who.Token.Rights.Covers(queue) {
		return byTable{noRight(who.Token, role, undisclosed)}
	}
	return c.Want(role, queue)
}

// Revalidate looks the token up again, and returns a *Refusal if it does not allow the call any more.
func (c *Call) Revalidate() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, err := c.callers.identify(c.Caller().shown)
	if err != nil {
		return c.callers.whileReplaying(err)
	}
	if now.IsAnonymous() { // the last issuer of an unlocked cluster was removed
		return refused(c.Caller().Token.Name, "was revoked with its issuer")
	}
	if !now.jwtUntil.IsZero() && now.Token.Number != c.Caller().Token.Number {
		return c.callers.whileReplaying(byTable{errRebound})
	}
	for w := range c.wants {
		if err := now.Want(w.role, w.queue); err != nil {
			return c.callers.whileReplaying(err)
		}
	}
	c.caller.Store(now)
	return nil
}

// follow ends calls whose tokens change, until ctx is done.
func (a *Authenticator) follow(ctx context.Context) {
	for {
		_, changed := a.cfg.Tokens()
		a.mu.Lock()
		open := make([]*Call, 0, len(a.open))
		for c := range a.open {
			open = append(open, c)
		}
		a.mu.Unlock()
		for _, c := range open {
			if err := c.Revalidate(); err != nil {
				c.end(err)
			}
		}
		select {
		case <-changed:
		case <-time.After(maxAge / 5): // the tokens may be too old by now
		case <-ctx.Done():
			return
		}
	}
}
