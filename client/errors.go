package client

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/reason"
)

var (
	// ErrNoLeader reports that no leader was reached before the context was done. Nothing was
	// changed.
	ErrNoLeader = errors.New("no leader found")
	// ErrNoMaster reports that every address is served by something other than a master, and that
	// this Client has never reached a master. Retrying does not help. The error also matches
	// ErrNoLeader.
	ErrNoMaster = leaderconn.ErrNoMaster
	// ErrNotTrusted reports that authentication failed, for one of these reasons:
	//   - The token is unknown, revoked, expired, malformed or for another cluster.
	//   - The cluster requires a credential, and the client has none.
	//   - The client has a credential, and the cluster uses plaintext.
	//
	// Retrying does not help. If a token file holds an expired JWT, a call waits up to 70 s for a
	// new JWT before it fails.
	ErrNotTrusted = leaderconn.ErrNotTrusted
	// ErrNotAllowed reports that the token lacks the permission for this call. Retrying does not
	// help until the token is granted the role. Other calls may succeed.
	ErrNotAllowed = leaderconn.ErrNotAllowed
	// ErrUncertain reports that the call may or may not have taken effect, now or later. A submit
	// with a RequestID is safe to retry.
	ErrUncertain = errors.New("outcome unknown")
)

// Error is returned when the masters reject a call.
type Error struct {
	Op       string     // the operation, such as "submit"
	Code     codes.Code // gRPC code
	Reason   string     // a constant of package rpc/reason; empty for transport errors
	Message  string
	Fields   []Field           // the invalid fields of the request
	Metadata map[string]string // details, as documented for each reason

	uncertain bool
}

// Field names an invalid field of a request, and describes the rule that it breaks.
type Field struct{ Name, Description string }

func (e *Error) Error() string { return e.Op + ": " + e.Message }

// Is supports errors.Is. It matches [ErrUncertain] if the call may have taken effect,
// [ErrNotTrusted] and [ErrNotAllowed] for authentication and permission errors, [ErrRejected] and
// [ErrNoAnswer] for the requests of [Client.Ask], and the context errors after a timeout or a
// cancellation.
func (e *Error) Is(target error) bool {
	switch target {
	case ErrUncertain:
		return e.uncertain
	case ErrRejected:
		return e.Reason == reason.RequestRejected
	case ErrNoAnswer:
		return e.Reason == reason.NoAnswer
	case context.DeadlineExceeded:
		return e.Code == codes.DeadlineExceeded
	case context.Canceled:
		return e.Code == codes.Canceled
	case ErrNotTrusted, ErrNotAllowed:
		return leaderconn.AuthErrorForCode(e.Code) == target
	}
	return false
}

func hasReason(err error, want string) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Reason == want
}

// invalidArgument returns the Error for a request that the client itself rejects, without sending
// it.
func invalidArgument(op string, fields ...Field) error {
	e := &Error{Op: op, Code: codes.InvalidArgument, Reason: reason.InvalidField, Fields: fields}
	for i, f := range fields {
		if i > 0 {
			e.Message += "; "
		}
		e.Message += f.Name + ": " + f.Description
	}
	return e
}

// wrapError converts an error of package leaderconn into the error that callers see. Only if
// isMutation is true can the result match ErrUncertain.
func wrapError(op string, err error, isMutation bool) error {
	if err == nil {
		return nil
	}
	if aborted, ok := errors.AsType[*leaderconn.GaveUpError](err); ok {
		switch {
		case isMutation && aborted.Maybe:
			return fmt.Errorf("%s: %w: %w", op, ErrUncertain, aborted)
		case aborted.NoLeader:
			return fmt.Errorf("%s: %w: %w", op, ErrNoLeader, aborted)
		}
		return fmt.Errorf("%s: %w", op, aborted)
	}
	st, ok := status.FromError(err)
	if !ok {
		return fmt.Errorf("%s: %w", op, err)
	}
	e := &Error{Op: op, Code: st.Code(), Message: st.Message()}
	for _, d := range st.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			if d.GetDomain() == reason.Domain {
				e.Reason, e.Metadata = d.GetReason(), d.GetMetadata()
			}
		case *errdetails.BadRequest:
			for _, v := range d.GetFieldViolations() {
				e.Fields = append(e.Fields, Field{v.GetField(), v.GetDescription()})
			}
		}
	}
	if e.isUnknownMethod() {
		e.Message += ": the master runs an older version: upgrade the masters, and see taskraft cluster finalize"
	}
	e.uncertain = isMutation && e.isIndefinite()
	return e
}

// isUnknownMethod reports whether the server implements the gRPC service, but not the method.
func (e *Error) isUnknownMethod() bool {
	return e.Code == codes.Unimplemented && strings.HasPrefix(e.Message, "unknown method")
}

// isIndefinite reports whether the error leaves it unknown whether the call took effect.
func (e *Error) isIndefinite() bool {
	switch e.Reason {
	case reason.CallForgotten, reason.OutcomeUnknown, reason.Internal:
		return true
	case "":
		switch e.Code {
		case codes.Unavailable, codes.Canceled, codes.DeadlineExceeded, codes.Internal, codes.Unknown:
			return true
		}
	}
	return false
}
