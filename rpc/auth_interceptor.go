package rpc

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
)

// authorization is the header of a bearer.
const authorization = "authorization"

// lookups is how often a call is made before its caller hears that the token keeps changing.
const lookups = 5

// identify returns who makes a call. HTTP has found that out for calls in this process.
func (s *Server) identify(ctx context.Context, bearer []string) (*auth.Caller, error) {
	if c := auth.FromContext(ctx); c != nil {
		return c, nil
	}
	shown := auth.CallCredentials{Authorization: bearer}
	if p, ok := peer.FromContext(ctx); ok {
		shown.Addr = p.Addr
		if c, ok := p.AuthInfo.(limitedConn); ok {
			shown.Secure, shown.Who = c.secure, c.who
		}
	}
	return s.callers.Identify(shown)
}

// atHeaders refuses who is not let in before anything else of a call is read. It also takes a
// connection out of the gate's budget at its first authenticated call, and charges for anonymous calls.
func (s *Server) atHeaders(ctx context.Context, info *tap.Info) (context.Context, error) {
	var conn limitedConn
	if p, ok := peer.FromContext(ctx); ok {
		conn, _ = p.AuthInfo.(limitedConn)
	}
	_, err := s.identify(ctx, info.Header.Get(authorization))
	var rejection error
	switch {
	case conn.refused != nil && !exposed(err):
		s.callers.AuditRejection(info.FullMethodName, remote(ctx), conn.refused)
		rejection = conn.refused
	case err == nil:
		if conn.metered != nil {
			conn.metered.MarkAuthenticated()
		}
		return ctx, nil
	case !needs[info.FullMethodName].open:
		rejection = s.refuse(ctx, info.FullMethodName, err)
	}
	if conn.metered == nil {
		return ctx, rejection
	}
	if rejection == nil {
		return conn.metered.beginAnonymousCall(ctx, info.Header, false), nil
	}
	if _, timed := ctx.Deadline(); !timed {
		return ctx, rejection
	}
	// gRPC does not cancel the context of a call that is rejected here. The context's timer would keep
	// it and the connection in memory until the deadline, which the client chooses. So the call's
	// handler returns the rejection, before it reads a message.
	ctx = context.WithValue(ctx, rejectionKey{}, rejection)
	return conn.metered.beginAnonymousCall(ctx, info.Header, true), nil
}

type rejectionKey struct{}

// deferredRejection returns the error that atHeaders has left for a call's handler, or nil.
func deferredRejection(ctx context.Context) error {
	err, _ := ctx.Value(rejectionKey{}).(error)
	return err
}

func exposed(err error) bool {
	r, ok := errors.AsType[*auth.Rejection](err)
	return ok && r.Reason == reason.TokenExposed
}

// refuse turns an error of a caller's identity or rights into a status, and logs it. Others it
// returns as they are.
func (s *Server) refuse(ctx context.Context, method string, err error) error {
	if _, ok := errors.AsType[*auth.Rejection](err); !ok {
		return err
	}
	s.callers.AuditRejection(method, remote(ctx), err)
	return s.statusOf(err)
}

// admitUnary has a call carried out as far as its caller may ask for it.
func (s *Server) admitUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	c, err := s.identify(ctx, metadata.ValueFromIncomingContext(ctx, authorization))
	need := needs[info.FullMethod]
	switch {
	case need.open:
		return next(ctx, req)
	case err != nil:
		return nil, s.refuse(ctx, info.FullMethod, err)
	case c.Token == nil:
		resp, err := s.readFresh(ctx, req, func() (any, error) { return next(ctx, req) })
		s.audit(ctx, c, info.FullMethod, req, err)
		if need.reads() {
			s.auditRead(ctx, c, resp)
		}
		return resp, err
	}
	ctx, call, err := s.begin(ctx, c)
	if err != nil {
		return nil, s.refuse(ctx, info.FullMethod, err)
	}
	defer call.End()
	resp, err := again(ctx, func() (any, error) {
		return s.readFresh(ctx, req, func() (any, error) {
			if err := call.Authorize(func() error { return need.check(&asking{s: s, ctx: ctx, call: call, message: req}) }); err != nil {
				return nil, err
			}
			return next(ctx, req)
		})
	})
	s.audit(ctx, c, info.FullMethod, req, err)
	if err != nil {
		return nil, s.refuse(ctx, info.FullMethod, because(ctx, err))
	}
	s.trim(ctx, call, resp)
	if need.reads() {
		s.auditRead(ctx, c, resp)
	}
	return resp, nil
}

// again tries again while the caller's token has changed under way: the table then did nothing,
// and the caller may still have the right.
func again[T any](ctx context.Context, try func() (T, error)) (T, error) {
	call := callOf(ctx)
	for n := 1; ; n++ {
		out, err := try()
		if call == nil || n == lookups || !tokenChanged(err) {
			return out, err
		}
		if err := call.Revalidate(); err != nil {
			return out, err
		}
	}
}

// proposeAgain is again for a command of a stream.
func proposeAgain(ctx context.Context, try func() (fsm.Result, leader.Position, error)) (fsm.Result, leader.Position, error) {
	var pos leader.Position
	res, err := again(ctx, func() (res fsm.Result, err error) {
		res, pos, err = try()
		return res, err
	})
	return res, pos, err
}

// because returns why a call was ended, if its token does not allow it any more. Clients retry
// TOKEN_EXPIRED as a call that had no effect, so it must not hide an unknown outcome.
func because(ctx context.Context, err error) error {
	if r, ok := errors.AsType[*auth.Rejection](context.Cause(ctx)); ok && (r.Reason != reason.TokenExpired || reasonOf(err) != reason.OutcomeUnknown) {
		return r
	}
	return err
}

// tokenChanged reports whether the table has refused a command because of fsm.TokenChanged.
func tokenChanged(err error) bool {
	return status.Code(err) == codes.Aborted && reasonOf(err) == reason.TokenChanged
}

// begin returns the context of a call that a token's holder makes.
func (s *Server) begin(ctx context.Context, c *auth.Caller) (context.Context, *auth.Call, error) {
	inner, call, err := s.callers.Begin(ctx, c)
	if err != nil {
		return ctx, nil, err
	}
	return holderContext{inner, call}, call, nil
}

// holderContext has the caller's token, as it was last looked up.
type holderContext struct {
	context.Context
	call *auth.Call
}

type callKey struct{}

// Value implements context.Context.
func (c holderContext) Value(key any) any {
	if key == (callKey{}) {
		return c.call
	}
	t := c.call.Caller().Token
	return leader.WithToken(c.Context, leader.Token{Number: t.Number, Revision: t.Revision, Name: t.Name}).Value(key)
}

// callOf returns the call of a token's holder; nil: the caller may do everything.
func callOf(ctx context.Context) *auth.Call {
	c, _ := ctx.Value(callKey{}).(*auth.Call)
	return c
}
