package trust

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// watchedFile is a file of secrets, with credentials that watch it inside a synctest bubble.
type watchedFile struct {
	t     *testing.T
	path  string
	creds *Credentials
	log   *logBuffer
}

// logBuffer collects log output. It needs a lock, because a bubble's clock does not order accesses
// for the race detector.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// take returns what was logged since the last call.
func (l *logBuffer) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

func newWatchedFile(t *testing.T, read func(string) (*Credentials, error), lines ...string) *watchedFile {
	t.Helper()
	r := &watchedFile{t: t, path: filepath.Join(t.TempDir(), "secret"), log: new(logBuffer)}
	r.write(lines...)
	var err error
	if r.creds, err = read(r.path); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.creds.WatchFiles(ctx, slog.New(slog.NewTextHandler(r.log, nil)))
	}()
	t.Cleanup(func() { stop(); <-done })
	return r
}

func (w *watchedFile) write(lines ...string) {
	w.t.Helper()
	if err := os.WriteFile(w.path, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
		w.t.Fatal(err)
	}
}

// secretsAfter sleeps for d, and then describes the secrets that the credentials hold.
func (w *watchedFile) secretsAfter(d time.Duration) string {
	time.Sleep(d)
	synctest.Wait()
	return w.creds.secrets().String()
}

func formatPins(t *testing.T, lines ...string) string {
	t.Helper()
	s, err := parseKeys(strings.Join(lines, "\n"))
	if err != nil {
		t.Fatal(err)
	}
	return s.String()
}

func loadMaster(path string) (*Credentials, error) { return MasterFromKeyFile(path, "n1") }

// New content is used once two reads have seen it. Invalid content is logged once.
func TestKeyFileIsReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := NewKey()
		next := NewKey()
		half := NewKey()
		r := newWatchedFile(t, loadMaster, old)
		r.write(old, next)
		if got := r.secretsAfter(pollInterval / 2); got != formatPins(t, old) {
			t.Errorf("before the file is read it has %s", got)
		}
		if got := r.secretsAfter(pollInterval); got != formatPins(t, old, next) {
			t.Errorf("with a second line it has %s", got)
		}
		r.write(next, old)
		if got := r.secretsAfter(pollInterval + 2*settleDelay); got != formatPins(t, next, old) || r.creds.Pin().Short() != formatPins(t, next) {
			t.Errorf("with its lines swapped it has %s", got)
		}
		r.log.take()
		r.write(half[:20])
		if got := r.secretsAfter(time.Hour); got != formatPins(t, next, old) {
			t.Errorf("with a broken file it has %s", got)
		}
		if log := r.log.take(); strings.Count(log, "\n") != 1 || !strings.Contains(log, "corrupted") || strings.Contains(log, half[8:20]) {
			t.Errorf("a broken file is logged as %s", log)
		}
		if err := os.Remove(r.path); err != nil {
			t.Fatal(err)
		}
		if got := r.secretsAfter(time.Hour); got != formatPins(t, next, old) {
			t.Errorf("without a file it has %s", got)
		}
		r.write(next)
		if got := r.secretsAfter(pollInterval + 2*settleDelay); got != formatPins(t, next) {
			t.Errorf("with one line it has %s", got)
		}
	})
}

// A file that is written in two steps is not used between them.
func TestHalfWrittenKeyFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := NewKey(), NewKey()
		r := newWatchedFile(t, loadMaster, old)
		time.Sleep(pollInterval - time.Millisecond)
		r.write(next) // the second line comes a moment later
		if got := r.secretsAfter(settleDelay / 2); got != formatPins(t, old) {
			t.Errorf("after the first half it has %s", got)
		}
		r.write(next, old)
		if got := r.secretsAfter(2 * settleDelay); got != formatPins(t, next, old) {
			t.Errorf("after both it has %s", got)
		}
	})
}

// A handshake that fails because of an unknown key triggers a prompt reload.
func TestFailedHandshakeReadsTheKeyFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := NewKey(), NewKey()
		r := newWatchedFile(t, loadMaster, old)
		k, err := ParseKey(next)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * settleDelay)
		r.write(old, next)
		newcomer := newTestCreds(t, Master, k)
		if _, _, err := connect(t, r.creds, newcomer); err == nil {
			t.Error("a key was trusted before it was read")
		}
		if got := r.secretsAfter(2 * settleDelay); got != formatPins(t, old, next) {
			t.Errorf("soon after it has %s", got)
		}
		if _, _, err := connect(t, r.creds, newcomer); err != nil {
			t.Errorf("with the new key: %v", err)
		}
	})
}

// connect connects one master to a locked master, and returns both ends.
func connect(t *testing.T, server, client *Credentials) (here, there *Conn, err error) {
	t.Helper()
	a, b := net.Pipe()
	t.Cleanup(func() { a.Close(); b.Close() })
	called := make(chan struct{})
	go func() {
		defer close(called)
		there, _ = client.Secure(t.Context(), Raft, b)
	}()
	here, err = NewNegotiator(server, false).Accept(Raft, a)
	if err != nil {
		a.Close()
	}
	<-called
	return here, there, err
}

// A connection is closed when the key that verified it is removed from the file.
func TestConnectionsCloseWhenTheirKeyIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := NewKey(), NewKey()
		server := newWatchedFile(t, loadMaster, old, next)
		client := newWatchedFile(t, loadMaster, old, next)
		_, before, err := connect(t, server.creds, client.creds)
		if err != nil {
			t.Fatal(err)
		}
		server.write(next, old)
		client.write(next, old)
		server.secretsAfter(pollInterval + 2*settleDelay)
		_, after, err := connect(t, server.creds, client.creds)
		if err != nil {
			t.Fatal(err)
		}
		server.write(next)
		server.secretsAfter(pollInterval + 2*settleDelay)
		if _, err := before.Read(make([]byte, 1)); err == nil {
			t.Error("a connection outlives its key")
		}
		if len(server.creds.conns) != 1 {
			t.Errorf("%d connections are left, want that of the new key", len(server.creds.conns))
		}
		after.Close()
		if len(client.creds.conns) != 1 { // the other end of before, which is still open
			t.Errorf("the caller has %d connections", len(client.creds.conns))
		}
	})
}

func TestTokenFileIsReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newTestKey(t)
		r := newWatchedFile(t, func(path string) (*Credentials, error) { return FromTokenFile(path, "") }, NewToken(k.Pin()))
		line := NewToken(k.Pin())
		r.write(line)
		token, err := ParseToken(line)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.secretsAfter(pollInterval + 2*settleDelay); got != token.String() {
			t.Errorf("it has %s, want %s", got, token)
		}
	})
}
