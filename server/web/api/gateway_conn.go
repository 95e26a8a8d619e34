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

// unaryCallTimeout limits a call that is not a stream. It is the longest wait that a client can
// request, plus a margin.
const unaryCallTimeout = maxWait + 15*time.Second

// gatewayConn is the connection that the gateway's gRPC clients use. It copies the values that a
// request has in its HTTP headers into the message of each call.
type gatewayConn struct{ grpc.ClientConnInterface }

// Invoke implements grpc.ClientConnInterface.
func (c gatewayConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if err := applyHeaders(ctx, args); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, unaryCallTimeout)
	defer cancel()
	return c.ClientConnInterface.Invoke(propagateBlobsHeader(ctx), method, args, reply, opts...)
}

// NewStream implements grpc.ClientConnInterface.
func (c gatewayConn) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.ClientConnInterface.NewStream(propagateBlobsHeader(ctx), d, method, opts...)
	if err != nil {
		return nil, err
	}
	if d.ServerStreams && !d.ClientStreams {
		s = newResponseStream(ctx, s, method)
	}
	return &firstMessageStream{ClientStream: s, ctx: ctx}, nil
}

// firstMessageStream applies the request's headers to the first message that is sent on a stream.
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

// applyHeaders copies values from the HTTP request's headers into the request message m: the resume
// position, the idempotency key and the call id. It also normalizes the update mask of queue
// settings, and rejects an unsupported dry run.
func applyHeaders(ctx context.Context, m any) error {
	if m, ok := m.(*taskraftv1.UpdateQueueRequest); ok {
		m.UpdateMask = topLevelPaths(m.GetUpdateMask())
	}
	if m, ok := m.(*taskraftv1.WatchEventsRequest); ok && headersFromContext(ctx).lastEventID != "" {
		// A browser's EventSource reconnects with the original URL, so Last-Event-ID must override
		// the starting position in that URL.
		m.Since = headersFromContext(ctx).lastEventID
	}
	if m, ok := m.(*taskraftv1.FollowTaskRequest); ok && headersFromContext(ctx).lastEventID != "" {
		cursor := headersFromContext(ctx).cursor
		m.Fence = cursor.fence
		m.Offset = cursor.offset
		m.Resumed = true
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
	default: // reads, and calls that are idempotent in any case
		return nil
	}
	if *id != "" && *id != key {
		return malformedError("Idempotency-Key: differs from request_id")
	}
	*id = key
	// Send the call id as well, because the idempotency key may expire before a retry reaches the
	// next leader.
	return setCallField(m, call)
}

// topLevelPaths reduces each path in a mask to its first element, which names a queue setting. The
// gateway derives the mask from the body, and so also lists the fields inside a setting.
func topLevelPaths(mask *fieldmaskpb.FieldMask) *fieldmaskpb.FieldMask {
	if mask == nil {
		return nil
	}
	out := &fieldmaskpb.FieldMask{}
	for _, path := range mask.GetPaths() {
		path, _, _ = strings.Cut(path, ".")
		if n := len(out.Paths); n == 0 || out.Paths[n-1] != path { // the paths are sorted, so duplicates are adjacent
			out.Paths = append(out.Paths, path)
		}
	}
	return out
}

func malformedError(detail string) error {
	return statusError(codes.InvalidArgument, reason.MalformedRequest, detail)
}

// statusError returns a gRPC error with a reason code, in the form that the gRPC API uses.
func statusError(code codes.Code, errReason, detail string) error {
	st, err := status.New(code, detail).WithDetails(&errdetails.ErrorInfo{Reason: errReason, Domain: reason.Domain})
	if err != nil {
		return status.Error(code, detail)
	}
	return st.Err()
}
