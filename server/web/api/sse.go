package api

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxSSESilence is the longest that a stream of server-sent events stays silent before it gets a
// keep-alive comment. Proxies close a silent stream, typically after 30 or 60 seconds.
const maxSSESilence = 10 * time.Second

// sseWriter is the response writer for one stream of server-sent events. It writes an id before
// each message, from which a browser's EventSource resumes, and writes keep-alive comments while
// the stream is idle.
type sseWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	cursor  followCursor // what the client has received so far

	mu        sync.Mutex // guards the fields below, and writes to the response
	nextID    string     // id of the next message; empty if the message has its own
	inMessage bool       // a message is partly written
	lastWrite time.Time  // zero before the first write
	done      chan struct{}
	wg        sync.WaitGroup
}

type sseWriterKey struct{}

// newSSEWriter returns a writer that resumes from the cursor in a Last-Event-ID. The caller must
// close it.
func newSSEWriter(w http.ResponseWriter, from followCursor) *sseWriter {
	s := &sseWriter{ResponseWriter: w, control: http.NewResponseController(w), cursor: from, done: make(chan struct{})}
	s.wg.Go(s.keepAliveLoop)
	return s
}

// close stops the keep-alive goroutine. The HTTP handler must call it before it returns.
func (s *sseWriter) close() {
	close(s.done)
	s.wg.Wait()
}

// prepareMessage is called before a message is written. For a FollowTask message, it removes the
// parts that the client already has, and sets the event id.
func (s *sseWriter) prepareMessage(m any) {
	id := ""
	if m, ok := m.(*taskraftv1.FollowTaskResponse); ok {
		id = s.cursor.advance(m)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextID = id
}

// Write implements http.ResponseWriter.
func (s *sseWriter) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.inMessage && s.nextID != "" && strings.HasPrefix(s.Header().Get("Content-Type"), mimeSSE) {
		if _, err := io.WriteString(s.ResponseWriter, "id: "+s.nextID+"\n"); err != nil {
			return 0, err
		}
	}
	s.inMessage, s.lastWrite = true, time.Now()
	return s.ResponseWriter.Write(b)
}

// FlushError is the form of Flush that http.ResponseController uses. The gateway flushes after each
// message, so a flush marks the end of a message.
func (s *sseWriter) FlushError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inMessage = false
	return s.control.Flush()
}

func (s *sseWriter) keepAliveLoop() {
	tick := time.NewTicker(maxSSESilence / 2)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			s.writeKeepAlive()
		case <-s.done:
			return
		}
	}
}

func (s *sseWriter) writeKeepAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inMessage || s.lastWrite.IsZero() || time.Since(s.lastWrite) < maxSSESilence/2 {
		return
	}
	s.lastWrite = time.Now()
	if _, err := io.WriteString(s.ResponseWriter, ": still here\n\n"); err == nil {
		_ = s.control.Flush() // if the client has disconnected, the stream closes by itself
	}
}
