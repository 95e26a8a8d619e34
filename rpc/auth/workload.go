package auth

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/reason"
)

// JWTs verifies the JSON Web Tokens of workloads. Package sso implements it.
type JWTs interface {
	// Verify checks a JWT, and returns an issuer and subject together with the JWT's expiry. If a
	// Taskraft token applies to the JWT, the subject is the one that the token is bound to, which
	// may be a pattern. Otherwise it is the JWT's own. Errors are *Rejection. Verify does no I/O.
	Verify(jwt string, known *fsm.Tokens) (fsm.Binding, time.Time, error)
	// FetchKeys tries to update this master's signing keys for the issuer of a JWT. If the keys
	// cannot be updated and the JWT's key is still unknown, it records the issuer for the master's
	// status.
	FetchKeys(ctx context.Context, jwt string)
}

// ErrUnknownKey rejects a JWT that is signed with a key that is not known for its issuer. Clients
// retry after it, because the key may be new, or their next JWT may have another key.
var ErrUnknownKey = &Rejection{Reason: reason.TokenExpired, Message: "the JWT is not signed with a known key of its issuer: " +
	"a new key is fetched within a minute, unless the keys were fixed with taskraft issuer set --keys"}

// ErrBadSignature rejects a JWT that names a known key, but is not signed with it.
var ErrBadSignature = &Rejection{Reason: reason.TokenRefused, Message: "the JWT has an invalid signature"}

// MayBeNewKey reports whether a JWT's error may be caused by a key rotation. That includes a bad
// signature, because some providers give a new key the id of the old one.
func MayBeNewKey(err error) bool {
	return errors.Is(err, ErrUnknownKey) || errors.Is(err, ErrBadSignature)
}

// errJWTExpiredDuringCall cancels a call that lasts longer than its JWT. That happens to every long
// stream of a client that authenticates with a JWT.
var errJWTExpiredDuringCall = &Rejection{Reason: reason.TokenExpired, Message: "the JWT expired during the call: continue with a new one"}

// errSubjectReassigned cancels a call whose JWT's subject has been bound to another token. Clients retry it,
// as after an expiry.
var errSubjectReassigned = &Rejection{Reason: reason.TokenExpired, Message: "another token was bound to the JWT's subject during the call: call again"}

// errNoIssuers rejects a call that has only a JWT, on a cluster without identity providers. It uses
// the same reason code as for a call without credentials, because the JWT may be meant for a proxy.
var errNoIssuers = &Rejection{Reason: reason.NoClusterKey, Message: "authentication required: the call has only a JWT, and this cluster has no issuer. " +
	"Send a token from taskraft token create, or add an issuer with taskraft issuer set"}

var errJWTExposed = &Rejection{Reason: reason.TokenExposed, Message: "the JWT was sent in plaintext, and others could use it until it expires: send it over TLS only"}

// identifyByJWT identifies the workload that has sent a JWT.
func (a *Authenticator) identifyByJWT(jwt string, s CallCredentials) (*Caller, error) {
	known, outdated := a.tokens()
	switch {
	// The cluster has no issuer that could verify the JWT, and requires no credentials. Assume that
	// the JWT is meant for a proxy, and ignore it.
	case !s.Forwarded && len(known.Issuers()) == 0 && a.cfg.Negotiator.AllowsPlaintext():
		return anonymousCaller, nil
	case a.cfg.JWTs == nil:
		return nil, errNoCredentials
	case len(known.Issuers()) == 0:
		return nil, provisionalError{errNoIssuers}
	case !s.Secure:
		return nil, errJWTExposed
	}
	b, until, err := a.verifyJWT(jwt, s, known)
	if err != nil {
		return nil, provisionalError{err}
	}
	t := known.BoundTo(b)
	// The subject must be bound to a workload token. The token of a single sign-on user does not
	// count, because that user's roles are valid only during a login, and a JWT has no login.
	if t == nil || t.Person != nil {
		return nil, provisionalError{&Rejection{Reason: reason.TokenRefused, Message: fmt.Sprintf(
			"no workload token is bound to the subject %q: taskraft token create NAME --may ROLE --issuer %s --subject SUBJECT", b.Subject, b.Issuer)}}
	}
	return checkAllowlist(&Caller{Token: t, creds: s, outdated: outdated, jwtExpiry: until})
}

func (a *Authenticator) verifyJWT(jwt string, s CallCredentials, known *fsm.Tokens) (fsm.Binding, time.Time, error) {
	if c := s.verified; c != nil {
		return c.Token.Binding, c.jwtExpiry, nil
	}
	return a.cfg.JWTs.Verify(jwt, known)
}

// OutliveJWT lets a call continue after its JWT has expired. It is for a download that cannot be
// resumed, once its content is fixed. The call is still cancelled if its token or its role is
// removed. c may be nil.
func (c *Call) OutliveJWT() {
	if c == nil || c.expiry == nil || !c.expiry.Stop() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	next := *c.Caller()
	next.creds.verified = c.Caller()
	c.caller.Store(&next)
}

// fetchKeys waits up to limit for the keys of the issuer of a call's JWT.
func (a *Authenticator) fetchKeys(s CallCredentials, limit time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	a.cfg.JWTs.FetchKeys(ctx, s.jwt())
}
