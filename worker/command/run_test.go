//go:build linux

package command

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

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
