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

// maxInflightBytes limits the total decoded size of the requests of all calls in progress. It fits
// 256 of the largest submits.
const maxInflightBytes = 256 << 20

// maxMessageParts limits the nested messages in one message. A submit of 1,000 tasks, each with the
// maximum number of follow-ups, stays below it.
const maxMessageParts = 250_000

// smallMessageBytes is the size up to which the limiter counts only a message's encoded size
// against maxInflightBytes. For a larger message it estimates the decoded size, which costs an
// extra parse.
const smallMessageBytes = 1 << 10

// requestLimiter bounds the memory of in-flight requests, by accepting or rejecting each message
// before it is decoded.
type requestLimiter struct {
	usedBytes atomic.Int64
	inflater  inflater
}

// limitedRegistrar registers services so that their unary calls pass through a requestLimiter. An
// interceptor cannot do that, because it is called after the request has been decoded.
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

// wrapStream returns a stream whose received messages pass through the limiter, and a function to
// call when the stream's handler returns.
func (l *requestLimiter) wrapStream(s grpc.ServerStream) (grpc.ServerStream, func()) {
	if grpc.ServerTransportStreamFromContext(s.Context()) == nil { // an in-process stream, whose messages are never encoded
		return s, func() {}
	}
	c := &callReservation{limiter: l, isStream: true}
	return limitedStream{s, c}, c.release
}

type limitedStream struct {
	grpc.ServerStream
	reservation *callReservation
}

func (s limitedStream) RecvMsg(m any) error {
	return s.reservation.receive(s.Context(), s.ServerStream.RecvMsg, m)
}

// callReservation is one call's share of maxInflightBytes. It covers the call's latest message,
// until release is called.
type callReservation struct {
	limiter *requestLimiter
	// isStream is true for a streaming call. A stream's uncompressed messages do not count against
	// maxInflightBytes, because a stream holds only one or two at a time, and rejecting one would
	// disconnect a worker. The exception is a message to whose size decoding adds more than
	// maxRecvBytes.
	isStream bool

	mu            sync.Mutex // a stream may still be receiving when its handler returns
	reservedBytes int
	released      bool
}

// receive decodes the call's next message into the argument to. It returns an error instead if the
// message has more than maxMessageParts nested messages, or would exceed the memory limit.
func (c *callReservation) receive(ctx context.Context, decode func(any) error, to any) error {
	var rejection error
	err := decode(&grpccodec.Incoming{Message: to, Accept: func(encoded []byte) bool {
		if isGzipped(encoded) {
			rejection = c.decodeCompressed(ctx, encoded, to)
			return false
		}
		rejection = c.reserveForDecoding(encoded, to, c.isStream)
		return rejection == nil
	}})
	return cmp.Or(rejection, err)
}

// decodeCompressed decompresses and decodes a message. It reserves the compressed size while the
// message waits for the inflater, and then the full size.
func (c *callReservation) decodeCompressed(ctx context.Context, compressed []byte, to any) error {
	rejection := c.reserve(len(compressed))
	if rejection != nil {
		return rejection
	}
	err := c.limiter.inflater.inflate(ctx, compressed, func(decompressed mem.BufferSlice) error {
		return grpccodec.Proto{}.Unmarshal(decompressed, &grpccodec.Incoming{Message: to, Accept: func(encoded []byte) bool {
			rejection = c.reserveForDecoding(encoded, to, false)
			return rejection == nil
		}})
	})
	return cmp.Or(rejection, err)
}

// reserveForDecoding reserves the memory that a message will need once it is decoded.
func (c *callReservation) reserveForDecoding(encoded []byte, to any, exempt bool) error {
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

// reserve changes the call's reservation to size bytes. It returns an error if the increase would
// exceed maxInflightBytes.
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
