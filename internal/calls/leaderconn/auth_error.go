package leaderconn

import (
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/reason"
)

var (
	// ErrNotTrusted means that the masters do not authenticate this process, or that it does not
	// trust them. It has no token or cluster key, or one that is not valid for this cluster.
	// ErrNotTrusted is the cause of a GaveUpError when no master serves the call, and the reachable
	// ones belong to another cluster or disagree about using TLS.
	ErrNotTrusted = errors.New("authentication failed")
	// ErrNotAllowed means that the token lacks permission for a call. Other calls may succeed.
	ErrNotAllowed = errors.New("permission denied for this token")
)

// AuthErrorForCode returns ErrNotTrusted for UNAUTHENTICATED, ErrNotAllowed for PERMISSION_DENIED,
// and nil for any other code.
func AuthErrorForCode(code codes.Code) error {
	switch code {
	case codes.Unauthenticated:
		return ErrNotTrusted
	case codes.PermissionDenied:
		return ErrNotAllowed
	}
	return nil
}

// WrapAuthError wraps a master's authentication or permission error, so that errors.Is matches it
// with ErrNotTrusted or ErrNotAllowed. The result has the master's message as its text. Other
// errors are returned unchanged.
func WrapAuthError(err error) error {
	st, ok := status.FromError(err)
	if sentinel := AuthErrorForCode(st.Code()); ok && sentinel != nil {
		return &authError{st.Message(), err, sentinel}
	}
	return err
}

// authError wraps an error so that it also matches ErrNotTrusted or ErrNotAllowed.
type authError struct {
	text     string
	err      error
	sentinel error
}

func (e *authError) Error() string        { return e.text }
func (e *authError) Unwrap() error        { return e.err }
func (e *authError) Is(target error) bool { return target == e.sentinel }

// tokenPropagationDelay is how long a follower may take to learn of a token that the leader has
// created.
const tokenPropagationDelay = 300 * time.Millisecond

// mayBeUnreplicatedToken reports whether m may have returned err only because it is a follower that has
// not applied the creation of the token yet. It is true for at most tokenPropagationDelay after the
// first such rejection.
func (r *retryState) mayBeUnreplicatedToken(m *master, err error) bool {
	if status.Code(err) != codes.Unauthenticated || Reason(err) == reason.TLSOnly || r.tracker.cfg.Credentials == nil || r.tracker.isLeader(m) {
		return false
	}
	if r.tokenRejectedAt.IsZero() {
		r.tokenRejectedAt = time.Now()
	}
	return time.Since(r.tokenRejectedAt) < tokenPropagationDelay
}

// dropOutdatedConns handles an authentication error by closing connections that presented a token
// that has since been replaced in the token file. It reports whether err may have come from such a
// connection, in which case the next try uses a new one.
func (r *retryState) dropOutdatedConns(start time.Time, err error) bool {
	return status.Code(err) == codes.Unauthenticated && r.tracker.cfg.Credentials.CloseOutdated(start)
}
