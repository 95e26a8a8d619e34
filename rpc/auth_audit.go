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
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// audit logs a call that changes the cluster itself. Who was refused is logged already, and another
// master is asked next if this one does not lead.
func (s *Server) audit(ctx context.Context, c *auth.Caller, method string, req any, err error) {
	if _, refused := errors.AsType[*auth.Rejection](err); refused || !needs[method].audited {
		return
	}
	if trial, ok := req.(interface{ GetValidateOnly() bool }); ok && trial.GetValidateOnly() {
		return
	}
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		return
	}
	if why := reasonOf(err); why == reason.NotLeader || why == reason.ChangeUnderWay {
		return
	}
	s.callers.AuditChange(c, method, remote(ctx), err, about(req)...)
}

// about returns what a request changes, in pairs for the log.
func about(req any) (out []any) {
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
		out = append(out, "url", m.GetUrl(), "audience", m.GetAudience(), "client_id", m.GetClientId(), "sets_keys", m.Keys != nil)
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
		out = append(out, "level", m.GetLevel())
	}
	return out
}

// reads reports whether who calls a method may get payloads and results to read. Workers get them to
// work.
func (n need) reads() bool {
	return n.role == rights.Watch || n.role == rights.Read || n.role == rights.Operate
}

// auditRead logs who gets an answer with payloads or results.
func (s *Server) auditRead(ctx context.Context, c *auth.Caller, answer any) {
	last := ""
	for _, queue := range contentOf(answer) {
		if queue != last {
			s.callers.AuditRead(c, remote(ctx), queue)
		}
		last = queue
	}
}

// contentOf returns the queues whose payloads or results are in an answer; most have none.
func contentOf(answer any) (queues []string) {
	task := func(x *taskraftv1.Task) {
		left := func(s *taskraftv1.Step) bool { return len(s.GetResult()) > 0 }
		if len(x.GetSpec().GetPayload())+len(x.GetResult())+len(x.GetSpec().GetPayloadBlob())+len(x.GetResultBlob()) > 0 || slices.ContainsFunc(x.GetSteps(), left) {
			queues = append(queues, x.GetSpec().GetQueue())
		}
	}
	schedule := func(x *taskraftv1.Schedule) {
		if spec := x.GetSpec().GetTask(); len(spec.GetPayload()) > 0 {
			queues = append(queues, queueOf(spec.GetQueue()))
		}
	}
	switch m := answer.(type) {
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

// readStream logs what its caller reads.
type readStream struct {
	grpc.ServerStream
	s      *Server
	caller *auth.Caller
}

// auditReads returns a stream that logs what its caller reads, if the method is for that.
func (s *Server) auditReads(stream grpc.ServerStream, c *auth.Caller, n need) grpc.ServerStream {
	if !n.reads() {
		return stream
	}
	return &readStream{stream, s, c}
}

// SendMsg implements grpc.ServerStream.
func (r *readStream) SendMsg(m any) error {
	r.s.auditRead(r.Context(), r.caller, m)
	return r.ServerStream.SendMsg(m)
}

// reasonOf returns the reason that a status has, "" for none.
func reasonOf(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}
