package auth

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
)

// Call is a call in progress that was made with a token. It records the roles that it has required,
// so that it can be cancelled as soon as its token loses one of them.
type Call struct {
	auth   *Authenticator
	cancel context.CancelCauseFunc
	caller atomic.Pointer[Caller] // written only with mu held
	expiry *time.Timer            // cancels the call when its JWT expires; nil without a JWT

	mu            sync.Mutex
	requiredRoles map[roleInQueue]struct{}
}

type roleInQueue struct {
	role  rights.Role
	queue string
}

// Begin registers a call that is made with a token. The returned context is cancelled by End, or
// with a *Rejection as its cause when the token no longer permits the call. The caller must call
// End.
func (a *Authenticator) Begin(ctx context.Context, c *Caller) (context.Context, *Call, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	call := &Call{auth: a, cancel: cancel, requiredRoles: make(map[roleInQueue]struct{})}
	call.caller.Store(c)
	a.mu.Lock()
	a.openCalls[call] = struct{}{}
	a.mu.Unlock()
	if err := call.Revalidate(); err != nil { // the token may have changed before the call was registered
		call.End()
		return nil, nil, err
	}
	if !c.jwtExpiry.IsZero() {
		call.expiry = time.AfterFunc(time.Until(c.jwtExpiry), func() { cancel(errJWTExpiredDuringCall) })
	}
	return ctx, call, nil
}

// End unregisters the call and cancels its context.
func (c *Call) End() {
	c.auth.mu.Lock()
	delete(c.auth.openCalls, c)
	c.auth.mu.Unlock()
	if c.expiry != nil {
		c.expiry.Stop()
	}
	c.cancel(nil)
}

// Caller returns the caller with its current roles. It never blocks, because it is also called
// under the state's lock, for which Revalidate may be waiting.
func (c *Call) Caller() *Caller { return c.caller.Load() }

// Want returns nil if the caller has a role in a queue, and otherwise a *Rejection. Unlike
// Caller.Want, it remembers the role, so that the call is cancelled if the token later loses it.
func (c *Call) Want(role rights.Role, queue string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := roleInQueue{role, queue}
	if _, granted := c.requiredRoles[w]; granted {
		return nil
	}
	if err := c.Caller().Want(role, queue); err != nil {
		return err
	}
	c.requiredRoles[w] = struct{}{}
	return nil
}

// WantFound requires a role in a queue, like Call.Want. Use it for a queue that the request did not
// name, but that was found in a stored task or schedule. The rejection does not reveal the queue's
// name, unless the caller has some role in that queue.
func (c *Call) WantFound(role rights.Role, queue string) error {
	caller := c.Caller()
	if caller.Token != nil && caller.CheckUpToDate() == nil && !caller.Token.Rights.Covers(queue) {
		return provisionalError{missingRoleError(caller.Token, role, undisclosedQueue)}
	}
	return c.Want(role, queue)
}

// Revalidate looks the token up again, and returns a *Rejection if it no longer permits the call.
func (c *Call) Revalidate() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	current, err := c.auth.identify(c.Caller().creds)
	if err != nil {
		return c.auth.temporaryIfReplaying(err)
	}
	// The call's JWT is now ignored, because the cluster's last issuer was removed and the cluster
	// accepts calls without credentials.
	if current.IsAnonymous() {
		return tokenRejection(c.Caller().Token.Name, "was revoked with its issuer")
	}
	if !current.jwtExpiry.IsZero() && current.Token.Number != c.Caller().Token.Number {
		return c.auth.temporaryIfReplaying(provisionalError{errSubjectReassigned})
	}
	for w := range c.requiredRoles {
		if err := current.Want(w.role, w.queue); err != nil {
			return c.auth.temporaryIfReplaying(err)
		}
	}
	c.caller.Store(current)
	return nil
}

// watchTokens revalidates all calls whenever the tokens or the logouts change, and cancels those
// that are no longer permitted. It runs until ctx is done.
func (a *Authenticator) watchTokens(ctx context.Context) {
	for {
		_, changed := a.cfg.Tokens()
		_, loggedOut := a.logouts.changed.Get()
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
		case <-loggedOut:
		case <-time.After(maxTokensAge / 5): // the tokens may have become outdated without changing
			if slices.ContainsFunc(open, func(c *Call) bool { return c.Caller().HasBrowserSession() }) {
				a.logouts.syncIfStale()
			}
		case <-ctx.Done():
			return
		}
	}
}
