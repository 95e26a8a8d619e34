package problem

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/reason"
)

// Problem describes why a request was rejected or has failed.
type Problem struct {
	Type   string `json:"type"`  // urn:taskraft:reason:REASON
	Title  string `json:"title"` // the standard text of the status
	Status int    `json:"status"`
	Detail string `json:"detail,omitempty"`
	// Reason is a reason code from package reason.
	Reason string `json:"reason"`
	// Metadata has details, which depend on the reason.
	Metadata map[string]string `json:"metadata,omitempty"`
	// Fields lists the invalid fields of the request.
	Fields []Field `json:"fields,omitempty"`

	// RetryAfter is the delay after which a retry may succeed, or 0. It is sent in the Retry-After
	// header.
	RetryAfter time.Duration `json:"-"`
}

// Field names an invalid field of a request, and describes the error.
type Field struct {
	Field       string `json:"field"`
	Description string `json:"description"`
}

// Complete returns p with Type and Title derived from its reason and status.
func (p Problem) Complete() Problem {
	p.Type, p.Title = "urn:taskraft:reason:"+p.Reason, http.StatusText(p.Status)
	return p
}

// Write writes p as the response. It fills in Type and Title.
func Write(w http.ResponseWriter, p Problem) {
	p = p.Complete()
	h := w.Header()
	h.Set("Content-Type", "application/problem+json")
	h.Set("Cache-Control", "no-store")
	h.Set(ReasonHeader, p.Reason)
	if p.RetryAfter > 0 {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(p.RetryAfter.Seconds()))))
	}
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // fails only if the client has disconnected
}

// ReasonHeader has the reason code of an error response, for clients that do not read the body.
const ReasonHeader = "Taskraft-Reason"

// FromError converts an error of the gRPC API to a Problem.
func FromError(err error) Problem {
	st := status.Convert(err)
	p := Problem{Detail: st.Message()}
	for _, d := range st.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			p.Reason, p.Metadata = d.GetReason(), d.GetMetadata()
		case *errdetails.BadRequest:
			for _, f := range d.GetFieldViolations() {
				p.Fields = append(p.Fields, Field{f.GetField(), f.GetDescription()})
			}
		case *errdetails.RetryInfo:
			p.RetryAfter = d.GetRetryDelay().AsDuration()
		}
	}
	p.Status = httpStatus(st.Code(), p.Reason)
	if p.Reason == "" {
		p.Reason = defaultReasonByCode[st.Code()]
	}
	if p.Reason == "" {
		p.Reason = reason.Internal
	}
	return p
}

// httpStatus returns the HTTP status for a gRPC code, unless the reason code has a more specific
// status.
func httpStatus(c codes.Code, errReason string) int {
	switch errReason {
	case reason.NotLeader: // no leader was found to forward the request to
		return http.StatusServiceUnavailable
	case reason.OutcomeUnknown:
		return http.StatusGatewayTimeout
	case reason.BodyTooLarge:
		return http.StatusRequestEntityTooLarge
	case reason.Compacted:
		return http.StatusGone
	case reason.InvalidField:
		if c == codes.ResourceExhausted { // a task's result exceeds the size limit
			return http.StatusRequestEntityTooLarge
		}
	}
	if s, ok := statusByCode[c]; ok {
		return s
	}
	return http.StatusInternalServerError
}

var statusByCode = map[codes.Code]int{
	codes.Unauthenticated:    http.StatusUnauthorized,
	codes.PermissionDenied:   http.StatusForbidden,
	codes.InvalidArgument:    http.StatusBadRequest,
	codes.OutOfRange:         http.StatusBadRequest,
	codes.NotFound:           http.StatusNotFound,
	codes.AlreadyExists:      http.StatusConflict,
	codes.FailedPrecondition: http.StatusConflict,
	codes.Aborted:            http.StatusConflict,
	codes.ResourceExhausted:  http.StatusTooManyRequests,
	codes.Unavailable:        http.StatusServiceUnavailable,
	codes.DeadlineExceeded:   http.StatusGatewayTimeout,
	codes.Canceled:           499, // the client has cancelled the request, and will not read the response
	codes.Unimplemented:      http.StatusNotImplemented,
}

// defaultReasonByCode has the reason codes for errors that have none, such as transport errors.
var defaultReasonByCode = map[codes.Code]string{
	codes.InvalidArgument:  reason.MalformedRequest,
	codes.DeadlineExceeded: reason.OutcomeUnknown,
	codes.Unavailable:      reason.Stopping,
}

// Quote formats a client's input for an error message. It truncates s to 80 bytes, quotes it, and
// escapes all characters other than printable ASCII.
func Quote(s string) string {
	const maxBytes = 80
	if len(s) > maxBytes {
		s = s[:maxBytes] + "…"
	}
	return fmt.Sprintf("%+q", s)
}
