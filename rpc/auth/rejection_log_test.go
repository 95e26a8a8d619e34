package auth

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// logBuffer captures a log. It has a lock because a timer also writes to it.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// At most ten rejections are logged in a second, followed by a count of the rest.
func TestRejectionLogIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(logBuffer)
		a := New(Config{
			Logger: slog.New(slog.NewTextHandler(log, nil)),
			Tokens: func() (*fsm.Tokens, <-chan struct{}) { return new(fsm.Tokens), nil },
		})
		for range 25 {
			a.AuditRejection("/m", "127.0.0.1", errors.New("no"))
		}
		if n := strings.Count(log.String(), `msg="call refused"`); n != 10 {
			t.Errorf("got %d lines at once, want 10", n)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if !strings.Contains(log.String(), `msg="more calls refused" count=15`) {
			t.Errorf("the rest is not counted: %s", log.String())
		}
		a.AuditRejection("/m", "127.0.0.1", errors.New("no"))
		if n := strings.Count(log.String(), `msg="call refused"`); n != 11 {
			t.Errorf("got %d lines after a while, want one more", n)
		}
		a.Close()
	})
}
