package auth

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/reason"
)

// Replica is a master's replica of the table; *cluster.Node implements it.
type Replica interface {
	// CatchUp returns nil once the table has every change that was acknowledged before the call.
	CatchUp(context.Context) error
	// CaughtUp reports whether it has caught up at least once since the master started.
	CaughtUp() bool
	// AwaitsRestore reports whether it is about to be replaced by a backup, which may bring tokens.
	AwaitsRestore() bool
}

const (
	// catchUpTimeout is how long a call waits for its master to catch up, unless it has more time.
	catchUpTimeout = 300 * time.Millisecond
	// confirmationTTL is how long a leader relies on a confirmation by a majority, so that a flood of
	// invalid tokens does not cost a round trip each. A silent leader is replaced no sooner than
	// after three times as long.
	confirmationTTL = 100 * time.Millisecond
)

var errCatchingUp = &Rejection{Reason: reason.NoLeader, Message: "this master has not caught up with a leader, " +
	"so it cannot check the token yet: retry, or use another master"}

var errAwaitsRestore = &Rejection{Reason: reason.NoLeader, Message: "this cluster is waiting for a backup to be restored, " +
	"so it cannot check the token yet: retry later"}

// IsTemporary reports whether err only says that this master cannot check a token at present.
func IsTemporary(err error) bool {
	r, ok := errors.AsType[*Rejection](err)
	return ok && r.Reason == reason.NoLeader
}

// provisionalError is a *Refusal that a newer table might not give: the token, an address or a role may
// have been added since.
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
	if at := a.lastConfirmed.Load(); isLeader && at != nil && start.Sub(*at) < confirmationTTL {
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

// Verify is IdentifyWithin for a login, whose success already says that the token is valid. It also
// catches up before it accepts a token on the evidence of an outdated table.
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

// Authorize is Caller.Want, but catches up with the leader before it denies a role. It must not be
// called while the table is locked.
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

// Authorize runs a check that uses Call.Want. If it denies a role, Authorize catches up with the
// leader and runs it again. It must not be called while the table is locked.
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

// temporaryIfReplaying makes a refusal temporary if the table is still replaying its log after a start:
// it then passes through states of a token that are long over.
func (a *Authenticator) temporaryIfReplaying(err error) error {
	if isProvisional(err) && a.cfg.Replica != nil && !a.cfg.Replica.CaughtUp() {
		return errCatchingUp
	}
	return err
}
