package rpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/rpc/auth"
)

// authorizeStream is the counterpart of authorizeUnary for streams. Each received message is
// authorized separately.
func (s *Server) authorizeStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
	ctx := stream.Context()
	c, err := s.identify(ctx, metadata.ValueFromIncomingContext(ctx, authorizationHeader))
	policy := methodPolicies[info.FullMethod]
	switch {
	case policy.public:
		return next(srv, stream)
	case err != nil:
		return s.rejectCall(ctx, info.FullMethod, err)
	case c.Token == nil:
		err := next(srv, s.auditReads(stream, c, policy))
		s.audit(ctx, c, info.FullMethod, nil, err)
		return err
	}
	ctx, call, err := s.beginTokenCall(ctx, c)
	if err != nil {
		return s.rejectCall(ctx, info.FullMethod, err)
	}
	defer call.End()
	stream = s.auditReads(stream, c, policy)
	err = next(srv, &tokenStream{ServerStream: stream, s: s, ctx: ctx, call: call, policy: policy, isUpload: info.IsClientStream && !info.IsServerStream})
	s.audit(ctx, c, info.FullMethod, nil, err)
	if err != nil {
		return s.rejectCall(ctx, info.FullMethod, preferAuthError(ctx, err))
	}
	return nil
}

// tokenStream wraps a stream that was opened with a token. It authorizes each received message and
// redacts each sent message.
type tokenStream struct {
	grpc.ServerStream
	s      *Server
	ctx    context.Context
	call   *auth.Call
	policy methodPolicy
	// isUpload marks a client-streaming call. Its handler blocks on the next message, so receive
	// must return when ctx is cancelled.
	isUpload bool
}

// Context implements grpc.ServerStream.
func (ts *tokenStream) Context() context.Context { return ts.ctx }

// RecvMsg implements grpc.ServerStream.
func (ts *tokenStream) RecvMsg(m any) error {
	if err := ts.receive(m); err != nil {
		return err
	}
	return ts.call.Authorize(func() error { return ts.policy.check(&accessRequest{s: ts.s, ctx: ts.ctx, call: ts.call, message: m}) })
}

func (ts *tokenStream) receive(m any) error {
	if !ts.isUpload {
		return ts.ServerStream.RecvMsg(m)
	}
	received := make(chan error, 1)
	go func() { received <- ts.ServerStream.RecvMsg(m) }() // returns when the stream closes, at the latest
	select {
	case err := <-received:
		return err
	case <-ts.ctx.Done():
		return context.Cause(ts.ctx)
	}
}

// SendMsg implements grpc.ServerStream.
func (ts *tokenStream) SendMsg(m any) error {
	ts.s.redact(ts.ctx, ts.call, m)
	return ts.ServerStream.SendMsg(m)
}
