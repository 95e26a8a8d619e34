package auth

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Caller is who makes a call. It is frozen.
type Caller struct {
	Token *fsm.Token // nil: it may do everything
	creds CallCredentials
	// outdated means that the token may have been removed long ago: nobody has told this master.
	outdated bool
	// jwtExpiry is when its JWT expires; zero if it has authenticated in another way.
	jwtExpiry time.Time
}

var (
	// clusterKeyCaller has the cluster key.
	clusterKeyCaller = &Caller{}
	// anonymousCaller has proved nothing, and calls where nobody needs to.
	anonymousCaller = &Caller{}
)

// IsAnonymous reports whether the caller has proved nothing. It may do everything here, and nothing at
// a master that knows that the cluster is locked by now.
func (c *Caller) IsAnonymous() bool { return c == anonymousCaller }

// Bearer returns the token or the JWT that the caller has sent, "" if it has sent none.
func (c *Caller) Bearer() string {
	if !c.jwtExpiry.IsZero() {
		return c.creds.jwt()
	}
	line, _ := c.creds.bearer() // two of them would not have been let in
	return line
}

// Login returns the secret of a person's single sign-on. It reports false for all other callers.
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

// What a role may be wanted in, besides a queue of some name.
const (
	AllQueues = "*" // all queues that there may ever be
	AnyQueue  = ""  // any queue: what the caller gets then depends on its rights
)

// May reports whether the caller has a role in a queue, in Every or in Some.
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

// CheckUpToDate returns a temporary *Refusal if this master cannot know whether the caller's token is still valid.
func (c *Caller) CheckUpToDate() error {
	if c.outdated {
		return provisionalError{errCatchingUp}
	}
	return nil
}

// Want returns nil if the caller May, and otherwise a *Refusal.
func (c *Caller) Want(role rights.Role, queue string) error {
	if err := c.CheckUpToDate(); err != nil {
		return err
	}
	if c.May(role, queue) {
		return nil
	}
	return provisionalError{missingRoleError(c.Token, role, queue)}
}

// IsCreator reports whether something was made with the caller's token, by the number of its maker's.
func (c *Caller) IsCreator(creator uint64) bool {
	return creator != 0 && c.Token != nil && c.Token.Number == creator && !c.outdated
}

type callerKey struct{}

// NewContext returns a context for calls in this process that somebody else makes.
func NewContext(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// FromContext returns the caller of With, nil if there is none.
func FromContext(ctx context.Context) *Caller {
	c, _ := ctx.Value(callerKey{}).(*Caller)
	return c
}
