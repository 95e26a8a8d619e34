package api

import (
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxSSESilence is how long server-sent events may pause before a comment says that the
// stream is alive: proxies close a silent one, mostly after half a minute or a minute.
const maxSSESilence = 10 * time.Second

// sseWriter writes one stream of server-sent events. It puts an id before each
// message, under which a browser's EventSource goes on, and comments into pauses.
type sseWriter struct {
	http.ResponseWriter
	control *http.ResponseController
	cursor  followCursor // what the client has

	mu        sync.Mutex // guards the rest and the writing
	nextID    string     // of the next message; empty: it brings its own
	inMessage bool       // a message is not complete yet
	lastWrite time.Time  // zero: nothing is written yet
	done      chan struct{}
	wg        sync.WaitGroup
}

type sseWriterKey struct{}

// newSSEWriter returns a writer that goes on from a Last-Event-ID. Close it after use.
func newSSEWriter(w http.ResponseWriter, from followCursor) *sseWriter {
	s := &sseWriter{ResponseWriter: w, control: http.NewResponseController(w), cursor: from, done: make(chan struct{})}
	s.wg.Go(s.keepAliveLoop)
	return s
}

// close ends the comments; the handler may not return before.
func (s *sseWriter) close() {
	close(s.done)
	s.wg.Wait()
}

// prepareMessage takes out of a message what the client has, and sets its id.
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

// FlushError is http.Flusher with its error; the gateway flushes behind each message.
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
		_ = s.control.Flush() // the client is gone: the stream ends by itself
	}
}
