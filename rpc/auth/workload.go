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
	// Verify returns the binding of the token that applies to a JWT, or the JWT's own subject if none does, and the
	// end of its validity. Errors are *Refusal. It does no I/O.
	Verify(jwt string, known *fsm.Tokens) (fsm.Binding, time.Time, error)
	// FetchKeys tries to bring the keys of a JWT's issuer up to date on this master, and notes if it cannot.
	FetchKeys(ctx context.Context, jwt string)
}

// ErrUnknownKey rejects a JWT whose signing key its issuer does not have. Clients retry it, because the key may be
// new, or their next JWT may have another one.
var ErrUnknownKey = &Rejection{Reason: reason.TokenExpired, Message: "the JWT is not signed with a known key of its issuer: " +
	"a new key is fetched within a minute, unless the keys were fixed with taskraft issuer set --keys"}

// ErrBadSignature rejects a JWT that names a known key, but is not signed with it.
var ErrBadSignature = &Rejection{Reason: reason.TokenRefused, Message: "the JWT has an invalid signature"}

// MayBeNewKey reports whether a JWT's error can come from a rotation. Some providers give a new key the old one's id.
func MayBeNewKey(err error) bool {
	return errors.Is(err, ErrUnknownKey) || errors.Is(err, ErrBadSignature)
}

// errJWTOutlived ends every long stream of a workload.
var errJWTOutlived = &Rejection{Reason: reason.TokenExpired, Message: "the JWT expired during the call: continue with a new one"}

// errRebound ends a call whose JWT has come to stand for another token. Clients retry it, as after an expiry.
var errRebound = &Rejection{Reason: reason.TokenExpired, Message: "another token was bound to the JWT's subject during the call: call again"}

// errNoIssuers has the reason of a call without credentials, because the JWT may be meant for a proxy.
var errNoIssuers = &Rejection{Reason: reason.NoClusterKey, Message: "authentication required: the call has only a JWT, and this cluster has no issuer. " +
	"Send a token from taskraft token create, or add an issuer with taskraft issuer set"}

var errJWTExposed = &Rejection{Reason: reason.TokenExposed, Message: "the JWT was sent in plaintext, and others could use it until it expires: send it over TLS only"}

// identifyByJWT returns the workload that has sent a JWT.
func (a *Authenticator) identifyByJWT(jwt string, s CallCredentials) (*Caller, error) {
	known, outdated := a.tokens()
	switch {
	case !s.Forwarded && len(known.Issuers()) == 0 && a.cfg.Negotiator.AllowsPlaintext(): // it is meant for a proxy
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
	if t == nil || t.Person != nil { // a person's roles last only as long as a login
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

// OutliveJWT lets a call continue after its JWT has expired. It is for a download that cannot be resumed, once its
// content is fixed. The call still ends with its token or its role. c may be nil.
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

// fetchKeys waits up to limit for the key of a call's JWT.
func (a *Authenticator) fetchKeys(s CallCredentials, limit time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	a.cfg.JWTs.FetchKeys(ctx, s.jwt())
}
