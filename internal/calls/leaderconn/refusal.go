package leaderconn

import (
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/reason"
)

var (
	// ErrNotTrusted means that this program is not let in, or does not believe the masters: it has no
	// token or cluster key, or one that is of no use there. It is the cause of a GaveUpError when no
	// master answers and those that are there are of another cluster or speak otherwise.
	ErrNotTrusted = errors.New("authentication failed")
	// ErrNotAllowed means that a token has no right to a call. Others may go through.
	ErrNotAllowed = errors.New("permission denied for this token")
)

// AuthErrorForCode returns ErrNotTrusted or ErrNotAllowed if a master answered with that, else nil.
func AuthErrorForCode(code codes.Code) error {
	switch code {
	case codes.Unauthenticated:
		return ErrNotTrusted
	case codes.PermissionDenied:
		return ErrNotAllowed
	}
	return nil
}

// WrapAuthError returns err, which errors.Is then finds to be an ErrNotTrusted or ErrNotAllowed if that is
// what a master answered; its text is the master's.
func WrapAuthError(err error) error {
	st, ok := status.FromError(err)
	if sentinel := AuthErrorForCode(st.Code()); ok && sentinel != nil {
		return &authError{st.Message(), err, sentinel}
	}
	return err
}

// authError is an error that is also ErrNotTrusted or ErrNotAllowed.
type authError struct {
	text     string
	err      error
	sentinel error
}

func (e *authError) Error() string        { return e.text }
func (e *authError) Unwrap() error        { return e.err }
func (e *authError) Is(target error) bool { return target == e.sentinel }

// tokenPropagationDelay is how long a follower may not know a token yet that the leader has made.
const tokenPropagationDelay = 300 * time.Millisecond

// mayLackNewToken reports whether err, the answer of m, may only mean that m is behind the leader.
func (r *retryState) mayLackNewToken(m *master, err error) bool {
	if status.Code(err) != codes.Unauthenticated || Reason(err) == reason.TLSOnly || r.tracker.cfg.Credentials == nil || r.tracker.isLeader(m) {
		return false
	}
	if r.tokenRejectedAt.IsZero() {
		r.tokenRejectedAt = time.Now()
	}
	return time.Since(r.tokenRejectedAt) < tokenPropagationDelay
}

// dropOutdatedConns reports whether err may be about a token that the token file has replaced since the
// connection was made. The next try then has a new connection.
func (r *retryState) dropOutdatedConns(start time.Time, err error) bool {
	return status.Code(err) == codes.Unauthenticated && r.tracker.cfg.Credentials.CloseOutdated(start)
}
