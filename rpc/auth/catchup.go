package auth

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/reason"
)

// Replica is a master's replica of the state. *cluster.Node implements it.
type Replica interface {
	// CatchUp returns nil once the replica has every change that was acknowledged before the call.
	CatchUp(context.Context) error
	// CaughtUp reports whether the replica has caught up at least once since the master started.
	CaughtUp() bool
	// AwaitsRestore reports whether the state is about to be replaced by a backup, which may
	// contain tokens.
	AwaitsRestore() bool
}

const (
	// catchUpTimeout is how long a call waits by default for its master to catch up.
	catchUpTimeout = 300 * time.Millisecond
	// leadershipConfirmationTTL is how long a leader relies on a quorum's confirmation of its
	// leadership, so that a flood of invalid tokens does not cost a round trip each. That is safe
	// because the other masters wait at least three times as long before they replace an
	// unresponsive leader.
	leadershipConfirmationTTL = 100 * time.Millisecond
)

var errCatchingUp = &Rejection{Reason: reason.NoLeader, Message: "this master has not caught up with a leader, " +
	"so it cannot check the token yet: retry, or use another master"}

var errAwaitsRestore = &Rejection{Reason: reason.NoLeader, Message: "this cluster is waiting for a backup to be restored, " +
	"so it cannot check the token yet: retry later"}

// IsTemporary reports whether err only means that this master cannot check a token at the moment.
func IsTemporary(err error) bool {
	r, ok := errors.AsType[*Rejection](err)
	return ok && r.Reason == reason.NoLeader
}

// provisionalError wraps a *Rejection that may be wrong if the local state is stale, because the
// token, an allowed address or a role may have been added since.
type provisionalError struct{ error }

func (e provisionalError) Unwrap() error { return e.error }

func isProvisional(err error) bool {
	_, ok := errors.AsType[provisionalError](err)
	return ok
}

// catchUp returns nil once this master's tokens are up to date, or else errCatchingUp.
func (a *Authenticator) catchUp(limit time.Duration) error {
	if a.cfg.Replica == nil {
		return nil
	}
	start, isLeader := time.Now(), a.cfg.IsLeader()
	if at := a.lastConfirmed.Load(); isLeader && at != nil && start.Sub(*at) < leadershipConfirmationTTL {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if limit == 0 || a.cfg.Replica.CatchUp(ctx) != nil {
		return errCatchingUp
	}
	if isLeader {
		a.lastConfirmed.Store(&start)
	}
	return nil
}

// Verify identifies the caller of a login, like IdentifyWithin. A successful login by itself tells
// the client that the token is valid. So if this master's tokens are outdated, Verify catches up
// with the leader before it accepts a token, and not only before it rejects one.
func (a *Authenticator) Verify(s CallCredentials, limit time.Duration) (*Caller, error) {
	c, err := a.IdentifyWithin(s, limit)
	if err != nil || !c.outdated {
		return c, err
	}
	if err := a.catchUp(limit); err != nil {
		return nil, err
	}
	return a.identify(s)
}

// Authorize returns nil if the caller has a role in a queue, and otherwise a *Rejection. Unlike
// Caller.Want, it catches up with the leader before it denies a role. It must not be called under
// the state's lock.
func (a *Authenticator) Authorize(c *Caller, role rights.Role, queue string) error {
	err := c.Want(role, queue)
	if !isProvisional(err) {
		return err
	}
	if err := a.catchUp(catchUpTimeout); err != nil {
		return err
	}
	if c, err = a.identify(c.creds); err != nil {
		return err
	}
	return c.Want(role, queue)
}

// Authorize runs check, a function that tests the caller's roles with Call.Want. If a role is
// missing, Authorize catches up with the leader and runs check again. It must not be called under
// the state's lock.
func (c *Call) Authorize(check func() error) error {
	err := check()
	if !isProvisional(err) {
		return err
	}
	if err := c.auth.catchUp(catchUpTimeout); err != nil {
		return err
	}
	if err := c.Revalidate(); err != nil {
		return err
	}
	return check()
}

// temporaryIfReplaying makes a provisional rejection temporary while the master is still replaying
// its log after a start. During the replay, tokens pass through long outdated states.
func (a *Authenticator) temporaryIfReplaying(err error) error {
	if isProvisional(err) && a.cfg.Replica != nil && !a.cfg.Replica.CaughtUp() {
		return errCatchingUp
	}
	return err
}
