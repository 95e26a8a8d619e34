package inproc

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Conn is both the client and the server side of an in-process connection. It implements
// grpc.ServiceRegistrar and grpc.ClientConnInterface. Register all services before the first call.
type Conn struct {
	unaryInterceptor  grpc.UnaryServerInterceptor
	streamInterceptor grpc.StreamServerInterceptor
	unary             map[string]unaryMethod
	streams           map[string]streamMethod

	mu             sync.Mutex // serializes addHandler and Close
	closeCtx       context.Context
	cancelCloseCtx context.CancelFunc
	wg             sync.WaitGroup // counts the running stream handlers
}

type unaryMethod struct {
	impl   any
	handle grpc.MethodHandler
}

type streamMethod struct {
	impl any
	desc grpc.StreamDesc
}

// New returns a connection without services. Its handlers run inside the given interceptors.
func New(unary grpc.UnaryServerInterceptor, stream grpc.StreamServerInterceptor) *Conn {
	c := &Conn{unaryInterceptor: unary, streamInterceptor: stream, unary: make(map[string]unaryMethod), streams: make(map[string]streamMethod)}
	c.closeCtx, c.cancelCloseCtx = context.WithCancel(context.Background())
	return c
}

// RegisterService implements grpc.ServiceRegistrar.
func (c *Conn) RegisterService(d *grpc.ServiceDesc, impl any) {
	for _, m := range d.Methods {
		c.unary["/"+d.ServiceName+"/"+m.MethodName] = unaryMethod{impl, m.Handler}
	}
	for _, s := range d.Streams {
		c.streams["/"+d.ServiceName+"/"+s.StreamName] = streamMethod{impl, s}
	}
}

// Close cancels every stream and waits for its handler. Later calls fail with UNAVAILABLE.
func (c *Conn) Close() {
	c.mu.Lock()
	c.cancelCloseCtx()
	c.mu.Unlock()
	c.wg.Wait()
}

// addHandler adds a stream's handler to wg. It returns false if the connection is closed.
func (c *Conn) addHandler() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closeCtx.Err() != nil {
		return false
	}
	c.wg.Add(1)
	return true
}

// Invoke implements grpc.ClientConnInterface.
func (c *Conn) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	m, ok := c.unary[method]
	switch {
	case !ok:
		return unknownMethodError(method)
	case c.closeCtx.Err() != nil:
		return errClosed
	}
	decode := func(in any) error { return copyMessage(in, args) }
	out, err := m.handle(m.impl, serverContext(ctx), decode, c.unaryInterceptor)
	if err != nil {
		return toStatus(err)
	}
	return copyMessage(reply, out)
}

// serverContext converts a client's context for the handler, by turning its outgoing metadata into
// incoming metadata.
func serverContext(ctx context.Context) context.Context {
	md, ok := metadata.FromOutgoingContext(ctx)
	if !ok || len(md) == 0 {
		return ctx
	}
	return metadata.NewIncomingContext(ctx, md)
}

var errClosed = status.Error(codes.Unavailable, "the server is closed")

func unknownMethodError(method string) error {
	return status.Errorf(codes.Unimplemented, "unknown method %s", method)
}

// copyMessage replaces the contents of to with a copy of from. Both must be protobuf messages.
func copyMessage(to, from any) error {
	dst, ok1 := to.(proto.Message)
	src, ok2 := from.(proto.Message)
	if !ok1 || !ok2 {
		return status.Errorf(codes.Internal, "got %T for %T, want messages", from, to)
	}
	proto.Reset(dst)
	proto.Merge(dst, src)
	return nil
}

// toStatus converts a handler's error to a status error, as gRPC's transport does.
func toStatus(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return status.FromContextError(err).Err()
	}
	return status.Error(codes.Unknown, err.Error())
}
