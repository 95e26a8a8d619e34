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
	auth   *Authenticator
	cancel context.CancelCauseFunc
	caller atomic.Pointer[Caller] // with mu held for writing
	expiry *time.Timer            // of its JWT; nil without one

	mu       sync.Mutex
	required map[roleInQueue]struct{}
}

type roleInQueue struct {
	role  rights.Role
	queue string
}

// Begin returns a call of a token's holder, and a context that ends with the call or, by a
// *Refusal as its cause, with the right to go on. The caller of Begin calls End.
func (a *Authenticator) Begin(ctx context.Context, c *Caller) (context.Context, *Call, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	call := &Call{auth: a, cancel: cancel, required: make(map[roleInQueue]struct{})}
	call.caller.Store(c)
	a.mu.Lock()
	a.openCalls[call] = struct{}{}
	a.mu.Unlock()
	if err := call.Revalidate(); err != nil { // the token may have changed before the call was known
		call.End()
		return nil, nil, err
	}
	if !c.jwtExpiry.IsZero() {
		call.expiry = time.AfterFunc(time.Until(c.jwtExpiry), func() { cancel(errJWTOutlived) })
	}
	return ctx, call, nil
}

// End forgets the call.
func (c *Call) End() {
	c.auth.mu.Lock()
	delete(c.auth.openCalls, c)
	c.auth.mu.Unlock()
	if c.expiry != nil {
		c.expiry.Stop()
	}
	c.cancel(nil)
}

// Caller returns who makes the call, with the rights of the present. It waits for nothing: some ask
// while they hold the lock of the table, for which Renew may wait.
func (c *Call) Caller() *Caller { return c.caller.Load() }

// Want is Caller.Want for as long as the call lasts.
func (c *Call) Want(role rights.Role, queue string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := roleInQueue{role, queue}
	if _, granted := c.required[w]; granted {
		return nil
	}
	if err := c.Caller().Want(role, queue); err != nil {
		return err
	}
	c.required[w] = struct{}{}
	return nil
}

// WantFound is Want for the queue of a stored task or schedule, which the request did not name. The refusal does
// not name it either, unless the caller has some role in it.
func (c *Call) WantFound(role rights.Role, queue string) error {
	caller := c.Caller()
	if caller.Token != nil && caller.CheckUpToDate() == nil && !caller.Token.Rights.Covers(queue) {
		return provisionalError{missingRoleError(caller.Token, role, undisclosedQueue)}
	}
	return c.Want(role, queue)
}

// Revalidate looks the token up again, and returns a *Refusal if it does not allow the call any more.
func (c *Call) Revalidate() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	current, err := c.auth.identify(c.Caller().creds)
	if err != nil {
		return c.auth.temporaryIfReplaying(err)
	}
	if current.IsAnonymous() { // the last issuer of an unlocked cluster was removed
		return tokenRejection(c.Caller().Token.Name, "was revoked with its issuer")
	}
	if !current.jwtExpiry.IsZero() && current.Token.Number != c.Caller().Token.Number {
		return c.auth.temporaryIfReplaying(provisionalError{errRebound})
	}
	for w := range c.required {
		if err := current.Want(w.role, w.queue); err != nil {
			return c.auth.temporaryIfReplaying(err)
		}
	}
	c.caller.Store(current)
	return nil
}

// watchTokens ends calls whose tokens change, until ctx is done.
func (a *Authenticator) watchTokens(ctx context.Context) {
	for {
		_, changed := a.cfg.Tokens()
		a.mu.Lock()
		open := make([]*Call, 0, len(a.openCalls))
		for c := range a.openCalls {
			open = append(open, c)
		}
		a.mu.Unlock()
		for _, c := range open {
			if err := c.Revalidate(); err != nil {
				c.cancel(err)
			}
		}
		select {
		case <-changed:
		case <-time.After(maxTokensAge / 5): // the tokens may be too old by now
		case <-ctx.Done():
			return
		}
	}
}
