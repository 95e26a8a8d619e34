package rpc

import (
	"context"
	"encoding/binary"
	"sync"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// A client identifies each mutating call by a call number: its client id and a sequence number. The
// state machine binds that number to a digest of the request that first used it, so that a call
// never returns the result of a different request (S3).
//
// The digest covers the request as it arrived, because the resulting command depends on the time
// and on the state. A retry may reach a master of another version, so the digest of a given request
// must never change.

// numberedRequest is a mutating request. It can carry a client id and a sequence number, by which
// the masters deduplicate retries.
type numberedRequest interface {
	proto.Message
	GetCall() *taskraftv1.Call
}

type callDigestKey struct{}

// withCallDigest returns a context that carries the digest of req. It returns ctx itself if req has
// no call number.
func withCallDigest(ctx context.Context, req any) context.Context {
	if r, ok := req.(numberedRequest); ok && r.GetCall() != nil {
		return context.WithValue(ctx, callDigestKey{}, callDigest(r))
	}
	return ctx
}

// callDigestFrom returns the digest that withCallDigest stored in ctx, or 0.
func callDigestFrom(ctx context.Context) uint64 {
	sum, _ := ctx.Value(callDigestKey{}).(uint64)
	return sum
}

var digestBuffers = sync.Pool{New: func() any { return new([]byte) }}

// callDigest hashes the request's message type, its nonce, and all its fields except the call
// field, which differs between retries. It never returns 0.
func callDigest(req numberedRequest) uint64 {
	call, m := req.GetCall(), req.ProtoReflect()
	field := m.Descriptor().Fields().ByName("call")
	defer m.Set(field, m.Get(field))
	m.Clear(field)

	buffer := digestBuffers.Get().(*[]byte)
	defer digestBuffers.Put(buffer)
	b := binary.BigEndian.AppendUint64(append((*buffer)[:0], m.Descriptor().Name()...), call.GetNonce())
	b, _ = grpccodec.Append(b, req) // fails only for invalid UTF-8, which is rejected anyway
	*buffer = b
	return max(xxhash.Sum64(b), 1)
}
