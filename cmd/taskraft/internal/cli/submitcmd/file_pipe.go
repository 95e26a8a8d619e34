package submitcmd

import (
	"errors"
	"io"
	"time"
)

const (
	// maxPipeBufferBytes is how much of a pipe is buffered in memory, so that all of it can be
	// checked before anything is submitted.
	maxPipeBufferBytes = 64 << 20
	// pipeBufferTimeout bounds the wait for the end of a pipe, because some programs write tasks
	// forever.
	pipeBufferTimeout = 10 * time.Second
)

// pipeReader reads a pipe in a separate goroutine, so that its user can stop waiting for data. The
// goroutine exits at the end of the pipe, or at its next chunk after close. If the pipe stays
// silent, the goroutine lives as long as the process.
type pipeReader struct {
	chunks chan []byte // closed when the goroutine exits
	err    error       // the read error, such as io.EOF; set before chunks is closed
	closed chan struct{}
	unread []byte // the rest of the chunk that Read is consuming
}

func newPipeReader(r io.Reader) *pipeReader {
	p := &pipeReader{chunks: make(chan []byte), closed: make(chan struct{})}
	go func() {
		defer close(p.chunks)
		for {
			chunk := make([]byte, 64<<10)
			n, err := r.Read(chunk)
			if n > 0 {
				select {
				case p.chunks <- chunk[:n]:
				case <-p.closed:
					return
				}
			}
			if err != nil {
				p.err = err
				return
			}
		}
	}()
	return p
}

// buffer reads until the pipe ends, or until maxPipeBufferBytes or pipeBufferTimeout is reached.
// complete reports whether the pipe has ended.
func (p *pipeReader) buffer() (buffered []byte, complete bool, err error) {
	timeout := time.NewTimer(pipeBufferTimeout)
	defer timeout.Stop()
	for len(buffered) < maxPipeBufferBytes {
		select {
		case chunk, more := <-p.chunks:
			if !more && errors.Is(p.err, io.EOF) {
				return buffered, true, nil
			}
			if !more {
				return buffered, true, p.err
			}
			buffered = append(buffered, chunk...)
		case <-timeout.C:
			return buffered, false, nil
		}
	}
	return buffered, false, nil
}

// Read implements io.Reader. It continues after the data that p.buffer has already read from the
// pipe.
func (p *pipeReader) Read(b []byte) (int, error) {
	if len(p.unread) == 0 {
		chunk, more := <-p.chunks
		if !more {
			return 0, p.err
		}
		p.unread = chunk
	}
	n := copy(b, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}

func (p *pipeReader) close() { close(p.closed) }
