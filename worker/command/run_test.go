//go:build linux

package command

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/worker"
)

// runAsRunTask runs p as a task submitted by taskraft run.
func runAsRunTask(t *testing.T, ctx context.Context, p payload) error {
	t.Helper()
	data, err := p.Encode()
	if err != nil {
		t.Fatal(err)
	}
	_, err = newTestRunner(t, "*").handle(ctx, &worker.Task{Payload: data, ContentType: cmdpayload.RunContentType})
	return err
}

func TestRunTaskWaitsForItsProcesses(t *testing.T) {
	for _, script := range []string{
		"(sleep 0.2; touch done) &",
		"(sleep 0.2; touch done) >/dev/null 2>&1 &",
		"setsid sh -c 'sleep 0.2; touch done' &",
	} {
		p := sh(script)
		p.Dir = t.TempDir()
		err := runAsRunTask(t, t.Context(), p)
		if _, missing := os.Stat(filepath.Join(p.Dir, "done")); err != nil || missing != nil {
			t.Errorf("%s: %v, %v", script, err, missing)
		}
	}
	ctx, cancel := context.WithTimeoutCause(t.Context(), 200*time.Millisecond, worker.ErrTimedOut)
	defer cancel()
	if err := runAsRunTask(t, ctx, sh("trap '' TERM; sleep 600 &")); !errors.Is(err, worker.ErrTimedOut) {
		t.Errorf("got %v, want a timeout", err)
	}
}

func TestKilledProcessesAreReported(t *testing.T) {
	for script, want := range map[string]bool{"sleep 600 &": true, "true & wait": false} {
		var log strings.Builder
		r := newTestRunner(t, "*")
		r.log = slog.New(slog.NewTextHandler(&log, nil))
		if _, err := runPayload(t, t.Context(), r, sh(script)); err != nil || strings.Contains(log.String(), "killed") != want {
			t.Errorf("%s: %v, and the log %q", script, err, &log)
		}
	}
}

func TestTaskCanSetPATH(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("/bin/true", filepath.Join(dir, "false")); err != nil {
		t.Fatal(err)
	}
	p := payload{Argv: []string{"false"}, Env: env{"PATH": "/nowhere:" + dir}}
	if err := runAsRunTask(t, t.Context(), p); err != nil {
		t.Errorf("on a worker that allows every command: %v", err)
	}
	if _, err := runPayload(t, t.Context(), newTestRunner(t, "false"), p); !isPermanent(err) || !strings.Contains(err.Error(), "PATH") {
		t.Errorf("on a worker that allows some: got %v, want a rejection", err)
	}
}

func TestRunTaskRetriesProgramNotFound(t *testing.T) {
	if err := runAsRunTask(t, t.Context(), sh("no-such-program")); err == nil || isPermanent(err) {
		t.Errorf("got %v, want an error that is retried", err)
	}
}
