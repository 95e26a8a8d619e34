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
	// jwtRenewalTimeout is how long a call waits for a valid JWT. The masters fetch a new signing
	// key within a minute.
	jwtRenewalTimeout = 70 * time.Second
	// maxRejectionLatency is the longest time that a master takes to reject a call whose JWT has
	// already expired. A try that fails later than that was a long-lived stream whose JWT has only
	// just expired, so the wait for a new JWT starts again.
	maxRejectionLatency = 5 * time.Second
)

// bearerCredentials adds the current JWT to each call, so that rotating the JWT needs no new
// connection.
type bearerCredentials struct{ creds *trust.Credentials }

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (b bearerCredentials) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	if jwt := b.creds.JWT(); jwt != "" {
		return map[string]string{"authorization": "Bearer " + jwt}, nil
	}
	return nil, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (bearerCredentials) RequireTransportSecurity() bool { return true }

// shouldRetryJWT reports whether a try failed because its JWT was rejected, and a retry may
// succeed. That is the case if the token file already holds another JWT, or may get one soon. sent
// is the JWT with which the try was made.
func (r *retryState) shouldRetryJWT(sent string, start time.Time, err error) bool {
	if sent == "" || status.Code(err) != codes.Unauthenticated {
		return false
	}
	creds := r.tracker.cfg.Credentials
	renewable := creds.RereadJWT()
	if creds.JWT() != sent {
		r.jwtExpiredAt = time.Time{}
		return true
	}
	if Reason(err) != reason.TokenExpired {
		return false
	}
	if r.jwtExpiredAt.IsZero() || time.Since(start) > maxRejectionLatency {
		r.jwtExpiredAt = time.Now()
	}
	r.tracker.warnJWTExpired(err)
	return r.tracker.cfg.AwaitJWT || (renewable && time.Since(r.jwtExpiredAt) < jwtRenewalTimeout)
}

// jwtExpiredError returns the final error of a call that stops retrying while its JWT is rejected
// as expired. It returns nil for any other call, and if the caller has cancelled.
func (r *retryState) jwtExpiredError() error {
	cancelled := r.ctx.Err() == context.Canceled && context.Cause(r.ctx) != context.DeadlineExceeded
	switch {
	case r.jwtExpiredAt.IsZero() || Reason(r.lastErr) != reason.TokenExpired || cancelled:
		return nil
	case r.outcomeUnknown:
		return &GaveUpError{Cause: WrapAuthError(r.lastErr), Maybe: true}
	}
	return r.lastErr
}

// warnJWTExpired logs that the JWT is rejected, at most once a minute.
func (t *Tracker) warnJWTExpired(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.lastJWTWarning) >= time.Minute {
		t.lastJWTWarning = time.Now()
		t.log.Warn("the masters reject the JWT, and there is no newer one", "err", WrapAuthError(err))
	}
}
