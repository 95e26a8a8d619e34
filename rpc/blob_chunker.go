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

// uploadIdleTimeout is how long an upload may send nothing.
const uploadIdleTimeout = 30 * time.Second

var errUploadStalled = statusError(codes.Unavailable, reason.SlowRequest, "the upload has stalled: send it again", nil)

// chunker cuts the messages of an upload into chunks.
type chunker struct {
	stream     uploadStream
	unread     []byte // of the last message
	read, size int
	sum        hash.Hash
	ref        string // the expected reference, if there is one, and in the end the real one

	multipart  bool                               // the stream may end after any chunk
	skipBytes  int                                // bytes at the beginning of the stream that the upload has already
	hashPrefix func(end int, sum hash.Hash) error // adds the upload's chunks up to an offset; nil: sum has them
	recvErr    error                              // why the stream has no more messages
}

// atPartEnd reports whether the stream has ended with a part.
func (c *chunker) atPartEnd() bool { return c.multipart && errors.Is(c.fill(), io.EOF) }

// next returns the next chunk. The last one has the reference.
func (c *chunker) next(upload uint64) (*fsmpb.WriteBlob, error) {
	chunk := &fsmpb.WriteBlob{Upload: upload, Offset: uint32(c.read), Data: make([]byte, min(c.size-c.read, fsm.BlobChunk))}
	for free := chunk.Data; len(free) > 0; {
		if err := c.fill(); errors.Is(err, io.EOF) {
			return nil, c.tooShortError()
		} else if err != nil {
			return nil, err
		}
		n := copy(free, c.unread)
		free, c.unread, c.read = free[n:], c.unread[n:], c.read+n
	}
	if c.read == c.size && c.hashPrefix != nil {
		c.sum.Reset()
		if err := c.hashPrefix(int(chunk.Offset), c.sum); err != nil {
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

// fill waits until there are unread bytes that the upload lacks.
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

// receive waits for a message with bytes.
func (c *chunker) receive() error {
	for idle := time.After(uploadIdleTimeout); len(c.unread) == 0; {
		m, received := new(taskraftv1.UploadBlobRequest), make(chan error, 1)
		go func() { received <- c.stream.RecvMsg(m) }() // ends with the stream at the latest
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
