//go:build unix

package auditlog

import (
	"log/slog"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// Opening a named pipe without a reader would block the master's start forever.
func TestOpenRejectsNamedPipe(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Open(path, slog.Default())
	if err == nil || !strings.Contains(err.Error(), "not a regular file") {
		t.Errorf("got %v, want the pipe to be rejected", err)
	}
}
