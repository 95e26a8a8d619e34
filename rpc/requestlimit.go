package rpc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/rpc/reason"
)

// maxIncoming is what the requests of all calls under way may take once they are decoded, in bytes: 256 of the
// largest submits.
const maxIncoming = 256 << 20

// maxParts is how many messages one message may have in it: more than 1,000 tasks with all the
// follow-ups that they may have.
const maxParts = 250_000

// smallMessage is the size up to which a message counts only with its bytes, so that most calls are read once.
const smallMessage = 1 << 10

// incoming judges requests before they are decoded.
type incoming struct {
	bytes    atomic.Int64
	inflater inflater
}

// incomingRegistrar registers services whose unary calls incoming judges. An interceptor could
// not: it is called with the decoded request.
type incomingRegistrar struct {
	grpc.ServiceRegistrar
	in *incoming
}

// RegisterService implements grpc.ServiceRegistrar.
func (r incomingRegistrar) RegisterService(d *grpc.ServiceDesc, impl any) {
	judged := *d
	judged.Methods = slices.Clone(d.Methods)
	for i := range judged.Methods {
		judged.Methods[i].Handler = r.in.judge(judged.Methods[i].Handler)
	}
	r.ServiceRegistrar.RegisterService(&judged, impl)
}

func (in *incoming) judge(next grpc.MethodHandler) grpc.MethodHandler {
	return func(impl any, ctx context.Context, decode func(any) error, around grpc.UnaryServerInterceptor) (any, error) {
		if err := deferredRejection(ctx); err != nil {
			return nil, err
		}
		c := &incomingCall{in: in}
		defer c.end()
		return next(impl, ctx, func(req any) error { return c.receive(ctx, decode, req) }, around)
	}
}

// judgeStream returns a stream whose messages are judged, and the function to call at its end.
func (in *incoming) judgeStream(s grpc.ServerStream) (grpc.ServerStream, func()) {
	if grpc.ServerTransportStreamFromContext(s.Context()) == nil { // no message of it is encoded
		return s, func() {}
	}
	c := &incomingCall{in: in, stream: true}
	return incomingStream{s, c}, c.end
}

type incomingStream struct {
	grpc.ServerStream
	call *incomingCall
}

func (s incomingStream) RecvMsg(m any) error {
	return s.call.receive(s.Context(), s.ServerStream.RecvMsg, m)
}

// incomingCall counts for maxIncoming with its latest message, until it ends.
type incomingCall struct {
	in *incoming
	// stream exempts uncompressed messages, unless decoding adds more than maxMessage to them. A stream has one or two
	// at a time, and rejecting one would disconnect a worker.
	stream bool

	mu      sync.Mutex // a stream may still be receiving when its handler returns
	counted int
	ended   bool
}

// receive has a message decoded, unless it has too many parts or there is no room for it.
func (c *incomingCall) receive(ctx context.Context, decode func(any) error, to any) error {
	var refusal error
	err := decode(&grpccodec.Incoming{Message: to, Accept: func(encoded []byte) bool {
		if gzipped(encoded) {
			refusal = c.decodeCompressed(ctx, encoded, to)
			return false
		}
		refusal = c.admit(encoded, to, c.stream)
		return refusal == nil
	}})
	return cmp.Or(refusal, err)
}

// decodeCompressed counts a message with its compressed size while it waits, and then with its full size.
func (c *incomingCall) decodeCompressed(ctx context.Context, compressed []byte, to any) error {
	refusal := c.count(len(compressed))
	if refusal != nil {
		return refusal
	}
	err := c.in.inflater.inflate(ctx, compressed, func(plain mem.BufferSlice) error {
		return grpccodec.Proto{}.Unmarshal(plain, &grpccodec.Incoming{Message: to, Accept: func(encoded []byte) bool {
			refusal = c.admit(encoded, to, false)
			return refusal == nil
		}})
	})
	return cmp.Or(refusal, err)
}

// admit takes the room that a message needs when it is decoded.
func (c *incomingCall) admit(encoded []byte, to any, exempt bool) error {
	var f grpccodec.Footprint
	if m, ok := to.(proto.Message); ok && len(encoded) > smallMessage {
		f = grpccodec.EstimateFootprint(encoded, m, maxParts)
	}
	switch {
	case f.Parts > maxParts:
		return violated("message", fmt.Sprintf("has more than %d parts", maxParts))
	case exempt && f.Bytes <= maxMessage:
		return c.count(0)
	}
	return c.count(min(len(encoded)+f.Bytes, maxIncoming))
}

// count takes room for a message of that size, or returns an error if there is none.
func (c *incomingCall) count(size int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	more := int64(size - c.counted)
	if more == 0 || c.ended {
		return nil
	}
	if c.in.bytes.Add(more) > maxIncoming && more > 0 {
		c.in.bytes.Add(-more)
		return statusError(codes.ResourceExhausted, reason.Overloaded, "too many large calls are in progress", nil)
	}
	c.counted = size
	return nil
}

func (c *incomingCall) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ended = true
	c.in.bytes.Add(int64(-c.counted))
}
