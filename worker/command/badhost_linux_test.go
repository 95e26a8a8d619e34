package command

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/worker"
)

func TestOnlyRootIsWarnedAboutItsUser(t *testing.T) {
	previous := registry.log.Load()
	defer registry.log.Store(previous)
	var log strings.Builder
	cfg := Config{Allow: []string{"*"}, Logger: slog.New(slog.NewTextHandler(&log, nil))}
	if _, err := New(cfg); err != nil {
		t.Fatal(err)
	}
	warned := strings.Contains(log.String(), "will run as root")
	if isRoot := os.Geteuid() == 0; warned != isRoot {
		t.Errorf("warned: %t, running as root: %t; log:\n%s", warned, isRoot, log.String())
	}
}

// If the worker cannot create a task's directory, the command does not start, and another worker
// may still run the task.
func TestUnusableTempDirDoesNotFailTaskPermanently(t *testing.T) {
	dir := t.TempDir()
	marker := filepath.Join(dir, "started")
	for name, tempDir := range map[string]string{
		"missing":      filepath.Join(dir, "missing"),
		"regular file": writeScript(t, "file", "", 0o600),
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TMPDIR", tempDir)
			p := sh("touch " + marker)
			p.Return = []string{"out"}
			_, err := runPayload(t, t.Context(), newTestRunner(t, "*"), p)
			if err == nil || worker.IsPermanent(err) || !strings.Contains(err.Error(), tempDir) {
				t.Errorf("got %v, want a retryable error that names %s", err, tempDir)
			}
			if _, err := os.Stat(marker); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the command has started: %v", err)
			}
		})
	}
}
