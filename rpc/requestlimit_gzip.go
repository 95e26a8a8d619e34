package rpc

import (
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
)

// maxDecompressing limits the messages that are decompressed and decoded concurrently. Each can
// grow from a few kilobytes to maxRecvBytes, and has three copies in memory while it is decoded.
const maxDecompressing = 2

// deferredDecompressor is a grpc.Decompressor that returns messages still compressed, and leaves
// the work to the inflater. gRPC would otherwise decompress every message on arrival, with no limit
// on concurrency.
type deferredDecompressor struct{}

func (deferredDecompressor) Type() string { return "gzip" }

func (deferredDecompressor) Do(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(r)
	if err == nil && !isGzipped(b) {
		return nil, gzip.ErrHeader
	}
	return b, err
}

// isGzipped reports whether a message is still compressed. No protobuf message starts with these bytes:
// the first one would be a tag with the invalid wire type 7.
func isGzipped(b []byte) bool { return bytes.HasPrefix(b, []byte{0x1f, 0x8b}) }

// inflater limits concurrent decompression, so that messages wait while they are still small. A
// waiting message has arrived completely, so a slow client delays no other client. The zero value
// is ready for use.
type inflater struct {
	init sync.Once
	idle chan *gzip.Reader
}

// inflate waits for an idle gzip reader, decompresses a message and passes it to decode. It holds
// the reader until decode returns. Its errors have the same codes as those of gRPC's own
// decompression.
func (f *inflater) inflate(ctx context.Context, compressed []byte, decode func(mem.BufferSlice) error) error {
	f.init.Do(func() {
		f.idle = make(chan *gzip.Reader, maxDecompressing)
		for range maxDecompressing {
			f.idle <- new(gzip.Reader)
		}
	})
	var z *gzip.Reader
	select {
	case z = <-f.idle:
		defer func() { f.idle <- z }()
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
	var decompressed mem.BufferSlice
	err := z.Reset(bytes.NewReader(compressed))
	if err == nil {
		decompressed, err = mem.ReadAll(io.LimitReader(z, maxRecvBytes+1), mem.DefaultBufferPool())
		defer decompressed.Free()
	}
	if decompressed.Len() > maxRecvBytes {
		// Clients such as the outbox recognize a message that is too large by gRPC's words, "larger than max".
		return status.Errorf(codes.ResourceExhausted, "received message larger than max (%d bytes after decompression)", maxRecvBytes)
	}
	if err == nil {
		err = decode(decompressed)
	}
	if err != nil {
		return status.Errorf(codes.Internal, "read compressed message: %v", err)
	}
	return nil
}
