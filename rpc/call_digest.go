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

// A call number is bound to the request that first used it (S3). The digest is taken from the request
// as it arrived, because the command that it becomes depends on the time and on the table. A retry may
// reach a master of another version, so the digest of a request must never change.

// numberedRequest is a request that can have a call number.
type numberedRequest interface {
	proto.Message
	GetCall() *taskraftv1.Call
}

type callDigestKey struct{}

// withCallDigest returns ctx with the digest of req, if that has a call number.
func withCallDigest(ctx context.Context, req any) context.Context {
	if r, ok := req.(numberedRequest); ok && r.GetCall() != nil {
		return context.WithValue(ctx, callDigestKey{}, callDigest(r))
	}
	return ctx
}

// callDigestFrom returns the digest that withCallDigest has taken, or 0.
func callDigestFrom(ctx context.Context) uint64 {
	sum, _ := ctx.Value(callDigestKey{}).(uint64)
	return sum
}

var digestBuffers = sync.Pool{New: func() any { return new([]byte) }}

// callDigest covers the kind of the request, its nonce, and all its fields except the call, which
// differs between retries. It is never 0.
func callDigest(req numberedRequest) uint64 {
	call, m := req.GetCall(), req.ProtoReflect()
	field := m.Descriptor().Fields().ByName("call")
	defer m.Set(field, m.Get(field))
	m.Clear(field)

	buffer := digestBuffers.Get().(*[]byte)
	defer digestBuffers.Put(buffer)
	b := binary.BigEndian.AppendUint64(append((*buffer)[:0], m.Descriptor().Name()...), call.GetNonce())
	b, _ = grpccodec.Append(b, req) // it fails for invalid UTF-8, which is rejected anyway
	*buffer = b
	return max(xxhash.Sum64(b), 1)
}
