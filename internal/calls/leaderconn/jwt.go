package leaderconn

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	// renewalLimit is how long a call waits for a valid JWT. The masters fetch a new signing key within a minute.
	renewalLimit = 70 * time.Second
	// servedAfter is longer than a rejection takes: such a try was a stream whose JWT was valid until now.
	servedAfter = 5 * time.Second
)

// bearer adds the party's current JWT to each call, so a rotation needs no new connection.
type bearer struct{ party *trust.Credentials }

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if jwt := b.party.JWT(); jwt != "" {
		return map[string]string{"authorization": "Bearer " + jwt}, nil
	}
	return nil, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (bearer) RequireTransportSecurity() bool { return true }

// awaitsJWT reports whether a try that was rejected for the JWT sent is worth a retry: the token file has
// another one, or may get one.
func (t *tries) awaitsJWT(sent string, began time.Time, err error) bool {
	if sent == "" || status.Code(err) != codes.Unauthenticated {
		return false
	}
	party := t.f.cfg.Credentials
	renewable := party.RereadJWT()
	if party.JWT() != sent {
		t.expired = time.Time{}
		return true
	}
	if Reason(err) != reason.TokenExpired {
		return false
	}
	if t.expired.IsZero() || time.Since(began) > servedAfter {
		t.expired = time.Now()
	}
	t.f.warnExpired(err)
	return t.f.cfg.AwaitJWT || renewable && time.Since(t.expired) < renewalLimit
}

// stillExpired returns the error of a call that ends while its JWT is rejected, and otherwise nil.
func (t *tries) stillExpired() error {
	cancelled := t.ctx.Err() == context.Canceled && context.Cause(t.ctx) != context.DeadlineExceeded
	switch {
	case t.expired.IsZero() || Reason(t.last) != reason.TokenExpired || cancelled:
		return nil
	case t.unknown:
		return &GaveUpError{Cause: WrapAuthError(t.last), Maybe: true}
	}
	return t.last
}

// warnExpired logs at most once a minute.
func (f *Tracker) warnExpired(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.warnedOfJWT) >= time.Minute {
		f.warnedOfJWT = time.Now()
		f.log.Warn("the masters reject the JWT, and there is no newer one", "err", WrapAuthError(err))
	}
}
