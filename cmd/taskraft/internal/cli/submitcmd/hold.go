package submitcmd

import (
	"errors"
	"io"
	"time"
)

const (
	// maxPipeBufferBytes is how much of a pipe is held in memory, to check all of it before anything is submitted.
	maxPipeBufferBytes = 64 << 20
	// pipeBufferTimeout is how long the end of a pipe is waited for: some programs write tasks for ever.
	pipeBufferTimeout = 10 * time.Second
)

// pipeReader is read by a goroutine of its own, so that its reader can stop waiting. The goroutine ends with the pipe, with
// close, or, if the pipe says nothing, with the process.
type pipeReader struct {
	chunks chan []byte // closed at the end
	err    error       // why it ended; set before parts is closed
	closed chan struct{}
	unread []byte // that is being read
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

// buffer returns what comes before the limits are reached, and whether that is all.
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

// Read returns what hold has not.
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
