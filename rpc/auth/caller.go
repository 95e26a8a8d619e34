package auth

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Caller is the identity and the permissions of a client that makes a call. It is immutable.
type Caller struct {
	Token *fsm.Token // nil means full access
	creds CallCredentials
	// outdated means that this master has been out of contact with the leader for so long that the
	// token may have been revoked without its knowledge.
	outdated bool
	// jwtExpiry is when the caller's JWT expires. It is zero if the caller authenticated in another
	// way.
	jwtExpiry time.Time
}

var (
	// clusterKeyCaller is a caller that has authenticated with the cluster key.
	clusterKeyCaller = &Caller{}
	// anonymousCaller is a caller without credentials, on a cluster that requires none.
	anonymousCaller = &Caller{}
)

// IsAnonymous reports whether the caller has presented no credentials. Such a caller has full
// access on this master, but none on a master that knows that the cluster has been locked since.
func (c *Caller) IsAnonymous() bool { return c == anonymousCaller }

// Bearer returns the token or the JWT that the caller sent as a bearer token, or "" if it sent
// none.
func (c *Caller) Bearer() string {
	if !c.jwtExpiry.IsZero() {
		return c.creds.jwt()
	}
	// Ignore the error. It means that the call has two tokens, and such a call would have been
	// rejected.
	line, _ := c.creds.bearer()
	return line
}

// Login returns the secret of a user's single sign-on login. It returns false for all other
// callers.
func (c *Caller) Login() (fsm.TokenSecret, bool) {
	if c != nil && c.Token != nil && c.Token.Person != nil {
		for _, s := range c.Token.Secrets {
			if s.ID == c.secretID() {
				return s, true
			}
		}
	}
	return fsm.TokenSecret{}, false
}

// Special values for the queue in which a role is checked.
const (
	AllQueues = "*" // every queue, including future ones
	AnyQueue  = ""  // at least one queue; the results must then be filtered by the caller's roles
)

// May reports whether the caller has a role in a queue, which may be AllQueues or AnyQueue.
func (c *Caller) May(role rights.Role, queue string) bool {
	switch {
	case c.Token == nil:
		return true
	case c.outdated:
		return false
	case queue == AllQueues:
		return c.Token.Rights.Everywhere(role)
	case queue == AnyQueue:
		return c.Token.Rights.Somewhere(role)
	}
	return c.Token.Rights.May(role, queue)
}

// CheckUpToDate returns a temporary *Rejection if this master cannot know whether the caller's
// token is still valid.
func (c *Caller) CheckUpToDate() error {
	if c.outdated {
		return provisionalError{errCatchingUp}
	}
	return nil
}

// Want returns nil if the caller has a role in a queue, and otherwise a *Rejection that explains
// the denial. The queue may be AllQueues or AnyQueue.
func (c *Caller) Want(role rights.Role, queue string) error {
	if err := c.CheckUpToDate(); err != nil {
		return err
	}
	if c.May(role, queue) {
		return nil
	}
	return provisionalError{missingRoleError(c.Token, role, queue)}
}

// IsCreator reports whether the caller's token created a task, batch or schedule. creator is the
// token number that is stored with that object.
func (c *Caller) IsCreator(creator uint64) bool {
	return creator != 0 && c.Token != nil && c.Token.Number == creator && !c.outdated
}

type callerKey struct{}

// NewContext returns a context that carries c, for in-process calls on behalf of that caller.
func NewContext(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// FromContext returns the caller that NewContext stored in ctx, or nil.
func FromContext(ctx context.Context) *Caller {
	c, _ := ctx.Value(callerKey{}).(*Caller)
	return c
}
