package auditlog

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// testTimeout bounds each wait. It is long enough for a busy machine.
const testTimeout = time.Minute

func openLog(t *testing.T, path string) *Log {
	t.Helper()
	l, err := Open(path, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func wantFile(t *testing.T, path, want string) {
	t.Helper()
	var got []byte
	waitUntil(t, "the file has its lines", func() bool {
		got, _ = os.ReadFile(path)
		return string(got) == want
	})
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%s has mode %v, %v; want 0600", path, info.Mode(), err)
	}
}

func waitUntil(t *testing.T, what string, ready func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if err := localcluster.Poll(ctx, time.Millisecond, what, ready); err != nil {
		t.Fatal(err)
	}
}

// However the file is rotated, the next line is written to a file at the original path.
func TestRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	if err := os.WriteFile(path, []byte("before\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	l := openLog(t, path)
	defer l.Close()
	logLine := func(line string) { fmt.Fprintln(l, line) }
	logLine("one")
	wantFile(t, path, "before\none\n")
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	logLine("two")
	wantFile(t, path, "two\n")
	wantFile(t, path+".1", "before\none\n")
	if err := os.Truncate(path, 0); err != nil { // logrotate's copytruncate mode
		t.Fatal(err)
	}
	logLine("three")
	wantFile(t, path, "three\n")
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, nil, 0o640); err != nil { // logrotate's create mode
		t.Fatal(err)
	}
	logLine("four")
	wantFile(t, path, "four\n")
}

func TestCloseFlushesQueuedLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	l := openLog(t, path)
	var want strings.Builder
	for i := range 1000 {
		fmt.Fprintln(l, i)
		fmt.Fprintln(&want, i)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	wantFile(t, path, want.String())
}

// Writers do not block while the file cannot be written. Once it is writable again, it receives the
// buffered lines and the count of the dropped lines.
func TestWriteFailureDropsAndCountsLines(t *testing.T) {
	defer func(was time.Duration) { retryInterval = was }(retryInterval)
	retryInterval = time.Millisecond
	dir := filepath.Join(t.TempDir(), "logs")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "audit.log")
	var logged logBuffer
	l, err := Open(path, slog.New(slog.NewTextHandler(&logged, nil)))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	const many = 3 * maxQueuedLines
	for range many {
		fmt.Fprintf(l, "{%q:%q}\n", "msg", strings.Repeat("x", 100))
	}
	logged.await(t, "cannot write the audit log")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	logged.await(t, "audit log writes have resumed")
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	kept, lost := 0, 0
	for line := range strings.Lines(string(text)) {
		var m struct {
			Msg   string
			Count int
		}
		if err := json.Unmarshal([]byte(line), &m); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		if m.Msg == "lines lost" {
			lost += m.Count
		} else {
			kept++
		}
	}
	if kept+lost != many || lost == 0 {
		t.Errorf("%d lines are there and %d are said to be lost, of %d", kept, lost, many)
	}
	if n := strings.Count(logged.String(), "cannot write"); n != 1 {
		t.Errorf("the master's log says %d times that the file cannot be written", n)
	}
}

// logBuffer collects log output, and can be read while it is being written.
type logBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (s *logBuffer) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(b)
}

func (s *logBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func (s *logBuffer) await(t *testing.T, want string) {
	t.Helper()
	waitUntil(t, "the master's log says: "+want, func() bool { return strings.Contains(s.String(), want) })
}

func TestOpenRejectsUnusablePaths(t *testing.T) {
	dir := t.TempDir()
	for path, want := range map[string]string{dir: "not a regular file", filepath.Join(dir, "none", "audit.log"): "no such file"} {
		if l, err := Open(path, slog.Default()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, %v; want %q", path, l, err, want)
		}
	}
}
