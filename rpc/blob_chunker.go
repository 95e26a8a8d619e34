package rpc

import (
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// uploadIdleTimeout is how long an upload may send no data before it fails.
const uploadIdleTimeout = 30 * time.Second

var errUploadStalled = statusError(codes.Unavailable, reason.SlowRequest, "the upload has stalled: send it again", nil)

// chunker splits the data of an upload stream into chunks of fsm.BlobChunk bytes, and computes the
// blob's digest.
type chunker struct {
	stream     uploadStream
	unread     []byte // the remaining bytes of the last message
	read, size int
	sum        hash.Hash
	// ref is the blob's reference (its digest and size). Until the last chunk has been read, it is
	// the reference that the client announced, or "" if there was none.
	ref string

	multipart bool // the stream may end after any chunk
	skipBytes int  // leading bytes of the stream that the upload already has
	// hashStoredChunks is set for a resumed upload, whose earlier chunks did not pass through this
	// chunker. It reads the chunks before the offset end from the state, and writes them to sum. It
	// is nil if c.sum already covers all chunks.
	hashStoredChunks func(end int, sum hash.Hash) error
	recvErr          error // the error that ended the stream, such as io.EOF
}

// atPartEnd reports whether the stream carries one part of a multipart upload, and has no more
// data. It blocks until that is known.
func (c *chunker) atPartEnd() bool { return c.multipart && errors.Is(c.fill(), io.EOF) }

// next returns the next chunk. The last chunk carries the blob's reference.
func (c *chunker) next(upload uint64) (*fsmpb.WriteBlob, error) {
	chunk := &fsmpb.WriteBlob{Upload: upload, Offset: uint32(c.read), Data: make([]byte, min(c.size-c.read, fsm.BlobChunk))}
	for free := chunk.Data; len(free) > 0; {
		if err := c.fill(); errors.Is(err, io.EOF) {
			return nil, c.tooShortError()
		} else if err != nil {
			return nil, err
		}
		n := copy(free, c.unread)
		free = free[n:]
		c.unread = c.unread[n:]
		c.read += n
	}
	if c.read == c.size && c.hashStoredChunks != nil {
		c.sum.Reset()
		if err := c.hashStoredChunks(int(chunk.Offset), c.sum); err != nil {
			return nil, err
		}
	}
	c.sum.Write(chunk.Data)
	if c.read < c.size {
		return chunk, nil
	}
	chunk.Blob = blobref.New(c.sum.Sum(nil), c.size)
	switch err := c.fill(); {
	case err == nil:
		return nil, invalidFieldError("data", fmt.Sprintf("got more than the size of %d bytes", c.size))
	case !errors.Is(err, io.EOF):
		return nil, err
	case c.ref != "" && c.ref != chunk.Blob:
		return nil, invalidFieldError("sha256", fmt.Sprintf("the data has the digest %x", c.sum.Sum(nil)))
	}
	c.ref = chunk.Blob
	return chunk, nil
}

func (c *chunker) tooShortError() error {
	if c.multipart {
		return invalidFieldError("data", fmt.Sprintf("the part ends at byte %d, want a multiple of %d or the size of %d", c.read, fsm.BlobChunk, c.size))
	}
	return invalidFieldError("data", fmt.Sprintf("got %d bytes, want the size of %d", c.read, c.size))
}

// fill blocks until c.unread has data, or the stream ends. It first discards c.skipBytes bytes,
// which the state already has from an earlier part of the upload.
func (c *chunker) fill() error {
	for c.recvErr == nil {
		skipped := min(c.skipBytes, len(c.unread))
		c.skipBytes -= skipped
		c.unread = c.unread[skipped:]
		if len(c.unread) > 0 {
			return nil
		}
		c.recvErr = c.receive()
	}
	return c.recvErr
}

// receive waits up to uploadIdleTimeout for a message with data.
func (c *chunker) receive() error {
	for idle := time.After(uploadIdleTimeout); len(c.unread) == 0; {
		m, received := new(taskraftv1.UploadBlobRequest), make(chan error, 1)
		go func() { received <- c.stream.RecvMsg(m) }() // returns when the stream closes, at the latest
		select {
		case err := <-received:
			if err != nil {
				return err
			}
			c.unread = m.GetData()
		case <-idle:
			return errUploadStalled
		}
	}
	return nil
}
