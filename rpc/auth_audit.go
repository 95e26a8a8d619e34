package rpc

import (
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/security/redact"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// audit writes an audit log line for a call that changes the cluster itself. It skips dry runs,
// calls rejected for their credentials or permissions, which are already logged, and calls that
// fail with NOT_LEADER or CHANGE_UNDER_WAY, which the client retries.
func (s *Server) audit(ctx context.Context, c *auth.Caller, method string, req any, err error) {
	if _, rejected := errors.AsType[*auth.Rejection](err); rejected || !methodPolicies[method].audited {
		return
	}
	if dryRun, ok := req.(interface{ GetValidateOnly() bool }); ok && dryRun.GetValidateOnly() {
		return
	}
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		return
	}
	if errReason := errorReason(err); errReason == reason.NotLeader || errReason == reason.ChangeUnderWay {
		return
	}
	s.authenticator.AuditChange(c, method, remoteAddr(ctx), err, auditAttrs(req)...)
}

// auditAttrs describes the change that a request makes, as key-value pairs for the audit log.
func auditAttrs(req any) (out []any) {
	if m, ok := req.(interface{ GetName() string }); ok {
		out = append(out, "name", m.GetName())
	}
	if m, ok := req.(interface{ GetMay() []string }); ok && len(m.GetMay()) > 0 {
		out = append(out, "may", strings.Join(m.GetMay(), " "))
	}
	switch m := req.(type) {
	case *taskraftv1.TransferLeadershipRequest:
		out = append(out, "to", m.GetTo())
	case *taskraftv1.CreateTokenRequest:
		if m.GetIssuer() != "" {
			out = append(out, "issuer", m.GetIssuer(), "subject", m.GetSubject())
		}
	case *taskraftv1.SetIssuerRequest:
		out = append(out, "url", redact.URL(m.GetUrl()), "audience", m.GetAudience(), "client_id", m.GetClientId(), "sets_keys", m.Keys != nil)
		if m.AllowUnverifiedEmail != nil {
			out = append(out, "allow_unverified_email", m.GetAllowUnverifiedEmail())
		}
	case *taskraftv1.SetIssuerRuleRequest:
		out = append(out, "claim", m.GetClaim())
	case *taskraftv1.SetLockRequest:
		out = append(out, "locked", m.GetLocked())
	case *taskraftv1.SetRetentionRequest:
		if m.BlobBytes != nil {
			return append(out, "blob_bytes", *m.BlobBytes)
		}
		out = append(out, "retain_count", m.GetRetainCount())
	case *taskraftv1.SetArchiveRequest:
		out = append(out, "retain", m.GetRetain().AsDuration())
	case *taskraftv1.FinalizeRequest:
		if m.Hold != nil {
			return append(out, "hold", m.GetHold())
		}
		out = append(out, "level", m.GetLevel())
	}
	return out
}

// returnsContent reports whether the method may return payloads and results for the caller to read.
// It is false for the methods of workers, which receive payloads in order to run tasks.
func (p methodPolicy) returnsContent() bool {
	return p.role == rights.Watch || p.role == rights.Read || p.role == rights.Operate
}

// auditRead records in the audit log the queues whose payloads or results a response reveals to the
// caller.
func (s *Server) auditRead(ctx context.Context, c *auth.Caller, resp any) {
	last := ""
	for _, queue := range queuesWithContent(resp) {
		if queue != last {
			s.authenticator.AuditRead(c, remoteAddr(ctx), queue)
		}
		last = queue
	}
}

// queuesWithContent returns the queues whose payloads or results are in a response. For most
// responses it returns none.
func queuesWithContent(resp any) (queues []string) {
	task := func(x *taskraftv1.Task) {
		hasResult := func(s *taskraftv1.Step) bool { return len(s.GetResult()) > 0 }
		if len(x.GetSpec().GetPayload())+len(x.GetResult())+len(x.GetSpec().GetPayloadBlob())+len(x.GetResultBlob()) > 0 || slices.ContainsFunc(x.GetSteps(), hasResult) {
			queues = append(queues, x.GetSpec().GetQueue())
		}
	}
	schedule := func(x *taskraftv1.Schedule) {
		if spec := x.GetSpec().GetTask(); len(spec.GetPayload()) > 0 {
			queues = append(queues, queueOrDefault(spec.GetQueue()))
		}
	}
	switch m := resp.(type) {
	case *taskraftv1.GetBroadcastResponse:
		task(m.GetTask())
		if slices.ContainsFunc(m.GetTargets(), func(x *taskraftv1.Target) bool { return len(x.GetResult()) > 0 }) {
			queues = append(queues, m.GetTask().GetSpec().GetQueue())
		}
	case interface{ GetTask() *taskraftv1.Task }:
		task(m.GetTask())
	case *taskraftv1.WatchTasksResponse:
		for _, x := range m.GetEnded() {
			task(x)
		}
	case *taskraftv1.ChangeTasksResponse:
		for _, x := range m.GetTasks() {
			task(x)
		}
	case *taskraftv1.ListInputsResponse:
		for _, x := range m.GetInputs() {
			if len(x.GetPayload())+len(x.GetResult()) > 0 {
				queues = append(queues, x.GetQueue())
			}
		}
	case interface{ GetSchedule() *taskraftv1.Schedule }:
		schedule(m.GetSchedule())
	case *taskraftv1.ListSchedulesResponse:
		for _, x := range m.GetSchedules() {
			schedule(x)
		}
	}
	return queues
}

// readAuditStream is a server stream that calls auditRead for each message that it sends.
type readAuditStream struct {
	grpc.ServerStream
	s      *Server
	caller *auth.Caller
}

// auditReads wraps a stream in a readAuditStream if its method may return payloads or results.
func (s *Server) auditReads(stream grpc.ServerStream, c *auth.Caller, policy methodPolicy) grpc.ServerStream {
	if !policy.returnsContent() {
		return stream
	}
	return &readAuditStream{stream, s, c}
}

// SendMsg implements grpc.ServerStream.
func (r *readAuditStream) SendMsg(m any) error {
	r.s.auditRead(r.Context(), r.caller, m)
	return r.ServerStream.SendMsg(m)
}

// errorReason returns the reason code in an error's gRPC status, or "" if it has none.
func errorReason(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}
