package leaderconn

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// ErrStaleResponse is for calls to return when the answer is older than one seen
// before: another master may have a newer one.
var ErrStaleResponse = errors.New("the response is older than an earlier one")

// unsentError is the failure of a call that never reached a connection.
type unsentError struct{ error }

func (e *unsentError) Unwrap() error { return e.error }

// GaveUpError means that the context ended, or the Follower was closed, before a
// call got its answer.
type GaveUpError struct {
	Cause error // why the context ended
	Last  error // the last try's error, if there was one before
	// Maybe is true when a try may have taken effect.
	Maybe bool
	// NoLeader is true when the last try found no master that leads.
	NoLeader bool
	// Unreachable says of each address why no master answers there; nil: one does.
	Unreachable error
}

func (e *GaveUpError) Error() string {
	switch {
	case e.Unreachable != nil:
		return e.Cause.Error() + " (" + e.Unreachable.Error() + ")"
	case e.Last == nil:
		return e.Cause.Error()
	}
	return e.Cause.Error() + " (last try: " + e.Last.Error() + ")"
}

// Unwrap returns both errors.
func (e *GaveUpError) Unwrap() []error {
	if e.Last == nil {
		return []error{e.Cause}
	}
	return []error{e.Cause, e.Last}
}

// errorClass is what an error means for a call.
type errorClass struct {
	retryable    bool          // repeat it
	interrupted  bool          // its context ended, here or there
	maybeApplied bool          // it may have taken effect
	noLeader     bool          // the master does not lead, or cannot be reached
	retryAfter   time.Duration // wait at least this long
	redirect     *taskraftv1.LeaderInfo
}

// classify decides whether a failed try is repeated. All calls are safe to repeat; a
// call is repeated if another try or another master may succeed.
func classify(err error) errorClass {
	unsent := errors.As(err, new(*unsentError))
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return errorClass{retryable: true, interrupted: true, maybeApplied: !unsent, noLeader: unsent}
	}
	if errors.Is(err, ErrStaleResponse) {
		return errorClass{retryable: true}
	}
	st, ok := status.FromError(err)
	if !ok {
		return errorClass{}
	}
	info, delay := statusDetails(st)
	switch info.GetReason() {
	case reason.NotLeader:
		return errorClass{retryable: true, noLeader: true, redirect: parseRedirect(info.GetMetadata())}
	case reason.NoLeader, reason.Stopping:
		return errorClass{retryable: true, noLeader: true}
	case reason.OutcomeUnknown:
		return errorClass{retryable: true, maybeApplied: true}
	case reason.Overloaded:
		return errorClass{retryable: true, retryAfter: delay}
	case "":
	default:
		return errorClass{}
	}
	switch st.Code() {
	case codes.Unavailable:
		return errorClass{retryable: true, maybeApplied: !unsent, noLeader: true}
	case codes.Canceled, codes.DeadlineExceeded:
		return errorClass{retryable: true, interrupted: true, maybeApplied: !unsent, noLeader: unsent}
	}
	return errorClass{}
}

// MayHaveApplied reports whether a try that failed with err may have taken effect.
func MayHaveApplied(err error) bool { return classify(err).maybeApplied }

// IsRetryable reports whether Do would retry after err.
func IsRetryable(err error) bool { return classify(err).retryable }

// Reason returns the reason of package reason that err carries, or "".
func Reason(err error) string {
	st, ok := status.FromError(err)
	if !ok {
		return ""
	}
	info, _ := statusDetails(st)
	return info.GetReason()
}

// statusDetails returns a status's ErrorInfo, if it is ours, and its RetryInfo.
func statusDetails(st *status.Status) (*errdetails.ErrorInfo, time.Duration) {
	var info *errdetails.ErrorInfo
	var delay time.Duration
	for _, d := range st.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			if d.GetDomain() == reason.Domain {
				info = d
			}
		case *errdetails.RetryInfo:
			delay = d.GetRetryDelay().AsDuration()
		}
	}
	return info, delay
}

// parseRedirect reads the metadata of NOT_LEADER.
func parseRedirect(md map[string]string) *taskraftv1.LeaderInfo {
	term, _ := strconv.ParseUint(md[reason.MetaTerm], 10, 64)
	info := &taskraftv1.LeaderInfo{
		Name:      md[reason.MetaLeader],
		Grpc:      md[reason.MetaLeaderGRPC],
		Http:      md[reason.MetaLeaderHTTP],
		Term:      term,
		ClusterId: md[reason.MetaCluster],
	}
	if masters := md[reason.MetaMasters]; masters != "" {
		info.Masters = strings.Split(masters, ",")
	}
	return info
}
