package api

import (
	"context"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// unaryCallTimeout bounds a call that is no stream: the longest wait, and some.
const unaryCallTimeout = maxWait + 15*time.Second

// gatewayConn is the connection of the gateway's clients. It adds to each call what its
// request has in headers rather than in body and path.
type gatewayConn struct{ grpc.ClientConnInterface }

// Invoke implements grpc.ClientConnInterface.
func (c gatewayConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if err := applyHeaders(ctx, args); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, unaryCallTimeout)
	defer cancel()
	return c.ClientConnInterface.Invoke(announceBlobs(ctx), method, args, reply, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (c gatewayConn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.ClientConnInterface.NewStream(announceBlobs(ctx), d, method, opts...)
	if err != nil {
		return nil, err
	}
	if d.ServerStreams && !d.ClientStreams {
		s = newResponseStream(ctx, s, method)
	}
	return &firstMessageStream{ClientStream: s, ctx: ctx}, nil
}

// firstMessageStream completes the first message of a stream.
type firstMessageStream struct {
	grpc.ClientStream
	ctx  context.Context
	sent bool
}

// SendMsg implements grpc.ClientStream.
func (s *firstMessageStream) SendMsg(m any) error {
	if !s.sent {
		s.sent = true
		if err := applyHeaders(s.ctx, m); err != nil {
			return err
		}
	}
	return s.ClientStream.SendMsg(m)
}

// applyHeaders adds the values of the HTTP request's headers to a request message.
func applyHeaders(ctx context.Context, m any) error {
	if m, ok := m.(*taskraftv1.UpdateQueueRequest); ok {
		m.UpdateMask = topLevelPaths(m.GetUpdateMask())
	}
	if m, ok := m.(*taskraftv1.WatchEventsRequest); ok && headersFromContext(ctx).lastEventID != "" {
		m.Since = headersFromContext(ctx).lastEventID // the same URL again, from where it broke off
	}
	if m, ok := m.(*taskraftv1.FollowTaskRequest); ok && headersFromContext(ctx).lastEventID != "" {
		cursor := headersFromContext(ctx).cursor
		m.Fence, m.Offset, m.Resumed = cursor.fence, cursor.offset, true
	}
	key, call := headersFromContext(ctx).idempotencyKey, headersFromContext(ctx).call
	if t, ok := ctx.Value(localTryKey{}).(*localTry); ok {
		if err := checkDryRun(t.req.URL, m); err != nil {
			return err
		}
		t.handler.assignCallID(t.req, m)
		call = t.req.headers.call
	}
	if key == "" {
		return setCallField(m, call)
	}
	var id *string
	switch m := m.(type) {
	case *taskraftv1.SubmitTaskRequest:
		if m.Task == nil {
			m.Task = &taskraftv1.TaskSpec{}
		}
		id = &m.Task.RequestId
	case *taskraftv1.SubmitBatchRequest:
		if m.Batch == nil {
			m.Batch = &taskraftv1.BatchSpec{}
		}
		id = &m.Batch.RequestId
	case *taskraftv1.AskTaskRequest:
		id = &m.RequestId
	case interface{ GetCall() *taskraftv1.Call }:
		return malformedError("Idempotency-Key: supported only when submitting one task or a batch, or asking a task")
	default: // reads, and what is safe to repeat anyway
		return nil
	}
	if *id != "" && *id != key {
		return malformedError("Idempotency-Key: differs from request_id")
	}
	*id = key
	return nil
}

// topLevelPaths keeps of each path the setting itself: the gateway derives a mask from
// the body and names what is inside of settings too.
func topLevelPaths(mask *fieldmaskpb.FieldMask) *fieldmaskpb.FieldMask {
	if mask == nil {
		return nil
	}
	out := &fieldmaskpb.FieldMask{}
	for _, path := range mask.GetPaths() {
		path, _, _ = strings.Cut(path, ".")
		if n := len(out.Paths); n == 0 || out.Paths[n-1] != path { // they are sorted
			out.Paths = append(out.Paths, path)
		}
	}
	return out
}

func malformedError(detail string) error {
	return statusError(codes.InvalidArgument, reason.MalformedRequest, detail)
}

// statusError is an error in the form that the gRPC API gives its errors.
func statusError(code codes.Code, errReason, detail string) error {
	st, err := status.New(code, detail).WithDetails(&errdetails.ErrorInfo{Reason: errReason, Domain: reason.Domain})
	if err != nil {
		return status.Error(code, detail)
	}
	return st.Err()
}
