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

// maxInflightBytes is what the requests of all calls under way may take once they are decoded, in bytes: 256 of the
// largest submits.
const maxInflightBytes = 256 << 20

// maxMessageParts is how many messages one message may have in it: more than 1,000 tasks with all the
// follow-ups that they may have.
const maxMessageParts = 250_000

// smallMessageBytes is the size up to which a message counts only with its bytes, so that most calls are read once.
const smallMessageBytes = 1 << 10

// requestLimiter judges requests before they are decoded.
type requestLimiter struct {
	usedBytes atomic.Int64
	inflater  inflater
}

// limitedRegistrar registers services whose unary calls incoming judges. An interceptor could
// not: it is called with the decoded request.
type limitedRegistrar struct {
	grpc.ServiceRegistrar
	limiter *requestLimiter
}

// RegisterService implements grpc.ServiceRegistrar.
func (r limitedRegistrar) RegisterService(d *grpc.ServiceDesc, impl any) {
	limited := *d
	limited.Methods = slices.Clone(d.Methods)
	for i := range limited.Methods {
		limited.Methods[i].Handler = r.limiter.wrapUnary(limited.Methods[i].Handler)
	}
	r.ServiceRegistrar.RegisterService(&limited, impl)
}

func (l *requestLimiter) wrapUnary(next grpc.MethodHandler) grpc.MethodHandler {
	return func(impl any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		if err := deferredRejection(ctx); err != nil {
			return nil, err
		}
		c := &callReservation{limiter: l}
		defer c.release()
		return next(impl, ctx, func(req any) error { return c.receive(ctx, decode, req) }, interceptor)
	}
}

// wrapStream returns a stream whose messages are judged, and the function to call at its end.
func (l *requestLimiter) wrapStream(s grpc.ServerStream) (grpc.ServerStream, func()) {
	if grpc.ServerTransportStreamFromContext(s.Context()) == nil { // no message of it is encoded
		return s, func() {}
	}
	c := &callReservation{limiter: l, isStream: true}
	return limitedStream{s, c}, c.release
}

type limitedStream struct {
	grpc.ServerStream
	call *callReservation
}

func (s limitedStream) RecvMsg(m any) error {
	return s.call.receive(s.Context(), s.ServerStream.RecvMsg, m)
}

// callReservation counts for maxInflightBytes with its latest message, until it ends.
type callReservation struct {
	limiter *requestLimiter
	// isStream exempts uncompressed messages, unless decoding adds more than maxRecvBytes to them. A stream has one or two
	// at a time, and rejecting one would disconnect a worker.
	isStream bool

	mu            sync.Mutex // a stream may still be receiving when its handler returns
	reservedBytes int
	released      bool
}

// receive has a message decoded, unless it has too many parts or there is no room for it.
func (c *callReservation) receive(ctx context.Context, decode func(any) error, to any) error {
	var rejection error
	err := decode(&grpccodec.Incoming{Message: to, Accept: func(encoded []byte) bool {
		if isGzipped(encoded) {
			rejection = c.decodeCompressed(ctx, encoded, to)
			return false
		}
		rejection = c.admit(encoded, to, c.isStream)
		return rejection == nil
	}})
	return cmp.Or(rejection, err)
}

// decodeCompressed counts a message with its compressed size while it waits, and then with its full size.
func (c *callReservation) decodeCompressed(ctx context.Context, compressed []byte, to any) error {
	rejection := c.reserve(len(compressed))
	if rejection != nil {
		return rejection
	}
	err := c.limiter.inflater.inflate(ctx, compressed, func(decompressed mem.BufferSlice) error {
		return grpccodec.Proto{}.Unmarshal(decompressed, &grpccodec.Incoming{Message: to, Accept: func(encoded []byte) bool {
			rejection = c.admit(encoded, to, false)
			return rejection == nil
		}})
	})
	return cmp.Or(rejection, err)
}

// admit takes the room that a message needs when it is decoded.
func (c *callReservation) admit(encoded []byte, to any, exempt bool) error {
	var f grpccodec.Footprint
	if m, ok := to.(proto.Message); ok && len(encoded) > smallMessageBytes {
		f = grpccodec.EstimateFootprint(encoded, m, maxMessageParts)
	}
	switch {
	case f.Parts > maxMessageParts:
		return invalidFieldError("message", fmt.Sprintf("has more than %d parts", maxMessageParts))
	case exempt && f.Bytes <= maxRecvBytes:
		return c.reserve(0)
	}
	return c.reserve(min(len(encoded)+f.Bytes, maxInflightBytes))
}

// reserve takes room for a message of that size, or returns an error if there is none.
func (c *callReservation) reserve(size int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	delta := int64(size - c.reservedBytes)
	if delta == 0 || c.released {
		return nil
	}
	if c.limiter.usedBytes.Add(delta) > maxInflightBytes && delta > 0 {
		c.limiter.usedBytes.Add(-delta)
		return statusError(codes.ResourceExhausted, reason.Overloaded, "too many large calls are in progress", nil)
	}
	c.reservedBytes = size
	return nil
}

func (c *callReservation) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.released = true
	c.limiter.usedBytes.Add(int64(-c.reservedBytes))
}
