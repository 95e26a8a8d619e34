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
	if is := AuthErrorForCode(st.Code()); ok && is != nil {
		return &refusal{st.Message(), err, is}
	}
	return err
}

// refusal is an error that is also ErrNotTrusted or ErrNotAllowed.
type refusal struct {
	text string
	err  error
	is   error
}

func (r *refusal) Error() string        { return r.text }
func (r *refusal) Unwrap() error        { return r.err }
func (r *refusal) Is(target error) bool { return target == r.is }

// lag is how long a follower may not know a token yet that the leader has made.
const lag = 300 * time.Millisecond

// lags reports whether err, the answer of m, may only mean that m is behind the leader.
func (t *tries) lags(m *master, err error) bool {
	if status.Code(err) != codes.Unauthenticated || Reason(err) == reason.TLSOnly || t.f.cfg.Credentials == nil || t.f.leads(m) {
		return false
	}
	if t.refused.IsZero() {
		t.refused = time.Now()
	}
	return time.Since(t.refused) < lag
}

// showedOldToken reports whether err may be about a token that the token file has replaced since the
// connection was made. The next try then has a new connection.
func (t *tries) showedOldToken(began time.Time, err error) bool {
	return status.Code(err) == codes.Unauthenticated && t.f.cfg.Credentials.CloseOutdated(began)
}
