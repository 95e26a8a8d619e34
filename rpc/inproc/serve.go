package inproc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// Peer is the client side of a stream that arrives over another transport. As with gRPC, one
// goroutine may send while another receives.
type Peer interface {
	// Send encodes m before it returns.
	Send(m proto.Message) error
	// Receive replaces the contents of m with the next message. It returns io.EOF once the client
	// has closed its side normally.
	Receive(m proto.Message) error
	// Abort makes pending and later calls of Send and Receive fail.
	Abort()
}

// Serve runs the handler of a streaming method on the calling goroutine, inside the interceptor,
// and returns its status. Unlike NewStream, it copies no messages. A Receive may still be pending
// when Serve returns, so the caller must close the peer's transport.
func (c *Conn) Serve(ctx context.Context, method string, peer Peer) error {
	m, ok := c.streams[method]
	switch {
	case !ok:
		return unknownMethodError(method)
	case !c.addHandler():
		return errClosed
	}
	defer c.wg.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.closeCtx, func() {
		cancel()
		peer.Abort()
	})()
	info := &grpc.StreamServerInfo{FullMethod: method, IsClientStream: m.desc.ClientStreams, IsServerStream: m.desc.ServerStreams}
	if err := c.streamInterceptor(m.impl, peerStream{ctx: serverContext(ctx), peer: peer}, info, m.desc.Handler); err != nil {
		return toStatus(err)
	}
	return nil
}

// peerStream adapts a Peer to grpc.ServerStream.
type peerStream struct {
	noMetadata
	ctx  context.Context
	peer Peer
}

// Context implements grpc.ServerStream.
func (p peerStream) Context() context.Context { return p.ctx }

// SendMsg implements grpc.ServerStream.
func (p peerStream) SendMsg(m any) error { return p.peer.Send(m.(proto.Message)) }

// RecvMsg implements grpc.ServerStream. A message that arrives after the handler has returned is dropped.
func (p peerStream) RecvMsg(m any) error {
	if err := p.peer.Receive(m.(proto.Message)); err != nil {
		return err
	}
	return toStatus(p.ctx.Err())
}

// noMetadata implements the header and trailer methods of grpc.ServerStream as no-ops.
type noMetadata struct{}

// SetHeader implements grpc.ServerStream.
func (noMetadata) SetHeader(metadata.MD) error { return nil }

// SendHeader implements grpc.ServerStream.
func (noMetadata) SendHeader(metadata.MD) error { return nil }

// SetTrailer implements grpc.ServerStream.
func (noMetadata) SetTrailer(metadata.MD) {}
