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

// authorizationHeader is the metadata key that carries a bearer token.
const authorizationHeader = "authorization"

// maxTokenChangeTries is the number of times that a call is tried before TOKEN_CHANGED is returned
// to the caller.
const maxTokenChangeTries = 5

// identify authenticates the caller. For in-process calls, the front end has already done so and
// has stored the caller in ctx.
func (s *Server) identify(ctx context.Context, bearer []string) (*auth.Caller, error) {
	if c := auth.FromContext(ctx); c != nil {
		return c, nil
	}
	creds := auth.CallCredentials{Authorization: bearer}
	if p, ok := peer.FromContext(ctx); ok {
		creds.Addr = p.Addr
		if c, ok := p.AuthInfo.(connInfo); ok {
			creds.Secure, creds.Who = c.secure, c.identity
		}
	}
	return s.authenticator.Identify(creds)
}

// checkHeaders is the server's gRPC tap handler, which runs before any message of a call is read.
// It rejects an unauthenticated call on its headers alone.
//
// It also maintains the memory budget for unauthenticated connections. A call that reaches its
// handler without a valid credential is charged to that budget, and a connection stops counting
// against the budget at its first authenticated call.
func (s *Server) checkHeaders(ctx context.Context, info *tap.Info) (context.Context, error) {
	var conn connInfo
	if p, ok := peer.FromContext(ctx); ok {
		conn, _ = p.AuthInfo.(connInfo)
	}
	_, err := s.identify(ctx, info.Header.Get(authorizationHeader))
	var rejection error
	switch {
	case conn.rejection != nil && !isTokenExposed(err):
		s.authenticator.AuditRejection(info.FullMethodName, remoteAddr(ctx), conn.rejection)
		rejection = conn.rejection
	case err == nil:
		if conn.metered != nil {
			conn.metered.MarkAuthenticated()
		}
		return ctx, nil
	case !methodPolicies[info.FullMethodName].public:
		rejection = s.rejectCall(ctx, info.FullMethodName, err)
	}
	if conn.metered == nil {
		return ctx, rejection
	}
	if rejection == nil {
		return conn.metered.beginAnonymousCall(ctx, info.Header, false), nil
	}
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		return ctx, rejection
	}
	// gRPC does not cancel the context of a call that is rejected here. The context's timer would
	// keep the context and the connection in memory until the deadline, which the client chooses.
	// So the call's handler returns the rejection instead, before it reads a message.
	ctx = context.WithValue(ctx, rejectionKey{}, rejection)
	return conn.metered.beginAnonymousCall(ctx, info.Header, true), nil
}

type rejectionKey struct{}

// deferredRejection returns the error that checkHeaders has left for a call's handler to return, or
// nil.
func deferredRejection(ctx context.Context) error {
	err, _ := ctx.Value(rejectionKey{}).(error)
	return err
}

func isTokenExposed(err error) bool {
	r, ok := errors.AsType[*auth.Rejection](err)
	return ok && r.Reason == reason.TokenExposed
}

// rejectCall logs an authentication or authorization error and converts it to a status. It returns
// other errors unchanged.
func (s *Server) rejectCall(ctx context.Context, method string, err error) error {
	if _, ok := errors.AsType[*auth.Rejection](err); !ok {
		return err
	}
	s.authenticator.AuditRejection(method, remoteAddr(ctx), err)
	return s.toStatus(err)
}

// authorizeUnary is the interceptor that authenticates and authorizes a unary call, runs its
// handler, redacts the response and writes the audit log.
func (s *Server) authorizeUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	c, err := s.identify(ctx, metadata.ValueFromIncomingContext(ctx, authorizationHeader))
	policy := methodPolicies[info.FullMethod]
	switch {
	case policy.public:
		return next(ctx, req)
	case err != nil:
		return nil, s.rejectCall(ctx, info.FullMethod, err)
	case c.Token == nil:
		resp, err := s.readFresh(ctx, req, func() (any, error) { return next(ctx, req) })
		s.audit(ctx, c, info.FullMethod, req, err)
		if policy.returnsContent() {
			s.auditRead(ctx, c, resp)
		}
		return resp, err
	}
	ctx, call, err := s.beginTokenCall(ctx, c)
	if err != nil {
		return nil, s.rejectCall(ctx, info.FullMethod, err)
	}
	defer call.End()
	resp, err := retryOnTokenChange(ctx, func() (any, error) {
		return s.readFresh(ctx, req, func() (any, error) {
			if err := call.Authorize(func() error { return policy.check(&accessRequest{s: s, ctx: ctx, call: call, message: req}) }); err != nil {
				return nil, err
			}
			return next(ctx, req)
		})
	})
	s.audit(ctx, c, info.FullMethod, req, err)
	if err != nil {
		return nil, s.rejectCall(ctx, info.FullMethod, preferAuthError(ctx, err))
	}
	s.redact(ctx, call, resp)
	if policy.returnsContent() {
		s.auditRead(ctx, c, resp)
	}
	return resp, nil
}

// retryOnTokenChange calls try, and repeats it if the caller's token changed while the command was
// in flight. Such a command has had no effect, and the changed token may still permit it.
func retryOnTokenChange[T any](ctx context.Context, try func() (T, error)) (T, error) {
	call := tokenCallFrom(ctx)
	for n := 1; ; n++ {
		out, err := try()
		if call == nil || n == maxTokenChangeTries || !isTokenChanged(err) {
			return out, err
		}
		if err := call.Revalidate(); err != nil {
			return out, err
		}
	}
}

// proposeWithTokenRetry is retryOnTokenChange for a command that a stream's handler proposes.
func proposeWithTokenRetry(ctx context.Context, try func() (fsm.Result, leader.Position, error)) (fsm.Result, leader.Position, error) {
	var pos leader.Position
	res, err := retryOnTokenChange(ctx, func() (res fsm.Result, err error) {
		res, pos, err = try()
		return res, err
	})
	return res, pos, err
}

// preferAuthError returns the authorization error that cancelled ctx, if there is one, and
// otherwise err. It never replaces an unknown outcome, because clients take a rejection to mean
// that the call had no effect.
func preferAuthError(ctx context.Context, err error) error {
	if r, ok := errors.AsType[*auth.Rejection](context.Cause(ctx)); ok && errorReason(err) != reason.OutcomeUnknown {
		return r
	}
	return err
}

// isTokenChanged reports whether the state machine rejected a command with fsm.TokenChanged.
func isTokenChanged(err error) bool {
	return status.Code(err) == codes.Aborted && errorReason(err) == reason.TokenChanged
}

// beginTokenCall registers a call that is made with a token. The returned context is cancelled when
// the token no longer permits the call. The caller must call End on the returned call.
func (s *Server) beginTokenCall(ctx context.Context, c *auth.Caller) (context.Context, *auth.Call, error) {
	inner, call, err := s.authenticator.Begin(ctx, c)
	if err != nil {
		return ctx, nil, err
	}
	return tokenCallContext{inner, call}, call, nil
}

// tokenCallContext is the context of a call that is made with a token. It provides the auth.Call.
// It also provides the token's number and revision for proposed commands, and these follow the
// token if it is looked up again during the call.
type tokenCallContext struct {
	context.Context
	call *auth.Call
}

type callKey struct{}

// Value implements context.Context.
func (c tokenCallContext) Value(key any) any {
	if key == (callKey{}) {
		return c.call
	}
	t := c.call.Caller().Token
	return leader.WithToken(c.Context, leader.Token{Number: t.Number, Revision: t.Revision, Name: t.Name}).Value(key)
}

// tokenCallFrom returns the auth.Call of a call that is made with a token. It returns nil if the
// caller has full access.
func tokenCallFrom(ctx context.Context) *auth.Call {
	c, _ := ctx.Value(callKey{}).(*auth.Call)
	return c
}
