package inproc

import (
	"context"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// stream is the state that the client and the server side of one streaming call share.
type stream struct {
	ctx                context.Context
	toServer, toClient chan proto.Message // unbuffered: a sender waits for its receiver
	closeSendOnce      sync.Once          // closes sendClosed
	sendClosed         chan struct{}      // closed by CloseSend
	done               chan struct{}      // closed when the handler has returned
	err                error              // the handler's status; set before done is closed
}

// NewStream implements grpc.ClientConnInterface.
func (c *Conn) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	m, ok := c.streams[method]
	switch {
	case !ok:
		return nil, unknownMethodError(method)
	case !c.addHandler():
		return nil, errClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	detach := context.AfterFunc(c.closeCtx, cancel)
	s := &stream{
		ctx: serverContext(ctx), toServer: make(chan proto.Message), toClient: make(chan proto.Message),
		sendClosed: make(chan struct{}), done: make(chan struct{}),
	}
	info := &grpc.StreamServerInfo{FullMethod: method, IsClientStream: m.desc.ClientStreams, IsServerStream: m.desc.ServerStreams}
	go func() {
		defer c.wg.Done()
		defer cancel()
		defer detach()
		defer close(s.done)
		if err := c.streamInterceptor(m.impl, serverStream{stream: s}, info, m.desc.Handler); err != nil {
			s.err = toStatus(err)
		}
	}()
	return clientStream{s}, nil
}

// cloneMessage returns a copy of m for the receiver to own.
func cloneMessage(m any) proto.Message { return proto.Clone(m.(proto.Message)) }

type clientStream struct{ *stream }

// Header implements grpc.ClientStream. It returns no metadata.
func (clientStream) Header() (metadata.MD, error) { return metadata.MD{}, nil }

// Trailer implements grpc.ClientStream. It returns no metadata.
func (clientStream) Trailer() metadata.MD { return nil }

// Context implements grpc.ClientStream.
func (c clientStream) Context() context.Context { return c.ctx }

// CloseSend implements grpc.ClientStream.
func (c clientStream) CloseSend() error {
	c.closeSendOnce.Do(func() { close(c.sendClosed) })
	return nil
}

var errSendAfterClose = status.Error(codes.Internal, "message sent after CloseSend")

// SendMsg implements grpc.ClientStream. io.EOF means that the handler has returned, and RecvMsg
// returns its status.
func (c clientStream) SendMsg(m any) error {
	select {
	case <-c.done: // checked first, because the handler's status is the more useful error
		return io.EOF
	default:
	}
	select {
	case <-c.sendClosed:
		return errSendAfterClose
	default:
	}
	select {
	case c.toServer <- cloneMessage(m):
		return nil
	case <-c.done:
		return io.EOF
	}
}

// RecvMsg implements grpc.ClientStream.
func (c clientStream) RecvMsg(m any) error {
	select {
	case got := <-c.toClient:
		return copyMessage(m, got)
	case <-c.done:
	}
	if c.err != nil {
		return c.err
	}
	return io.EOF
}

type serverStream struct {
	noMetadata
	*stream
}

// Context implements grpc.ServerStream.
func (s serverStream) Context() context.Context { return s.ctx }

// SendMsg implements grpc.ServerStream.
func (s serverStream) SendMsg(m any) error {
	select {
	case s.toClient <- cloneMessage(m):
		return nil
	case <-s.ctx.Done():
		return toStatus(s.ctx.Err())
	}
}

// RecvMsg implements grpc.ServerStream. It returns io.EOF after the client has called CloseSend.
func (s serverStream) RecvMsg(m any) error {
	select {
	case got := <-s.toServer:
		return copyMessage(m, got)
	case <-s.sendClosed:
		return io.EOF
	case <-s.ctx.Done():
		return toStatus(s.ctx.Err())
	}
}
