package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// TestRecoverDrill kills all masters, and recovers a new cluster from the data directory of only
// one of them.
func TestRecoverDrill(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 2*time.Minute)
	acked := make(map[uint64]bool)
	for range 50 {
		r, err := cl.Submit(ctx, client.Task{Kind: "stand"})
		must(t, err)
		acked[r.ID] = true
	}
	survivor, err := c.Leader(ctx) // the leader's disk has every acknowledged task
	must(t, err)
	must(t, c.Close())
	dir := filepath.Join(c.Dir(), survivor.Name)
	file := filepath.Join(t.TempDir(), "rest.backup")

	recoverFrom := func(code int, want string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(ctx, binary, append([]string{"cluster", "recover", "--data-dir", dir, file}, args...)...)
		out, err := cmd.CombinedOutput()
		if got := cmd.ProcessState.ExitCode(); got != code || !strings.Contains(string(out), want) {
			t.Fatalf("cluster recover %v: exit code %d, want %d and %q: %v\n%s", args, got, code, want, err, out)
		}
		return string(out)
	}
	preview := recoverFrom(0, "--confirm")
	if _, err := os.Stat(file); err == nil || !strings.Contains(preview, "50 tasks") {
		t.Errorf("without --confirm a file was written, or not said what there is:\n%s", preview)
	}
	recoverFrom(6, "holds cluster", "--confirm", "another")
	id := strings.Fields(preview[strings.Index(preview, "--confirm "):])[1]
	t.Log(recoverFrom(0, "retired", "--confirm", id))
	recoverFrom(10, "recovered into", "--confirm", id)

	next := newCluster(t)
	t.Log(mustRunCLI(t, next, "snapshot", "restore", file))
	t.Log(mustRunCLI(t, next, "cluster", "resume"))
	restored := newClient(t, next.Addrs())
	for id := range acked {
		if _, err := restored.Get(withTimeout(t, time.Minute), id); err != nil {
			t.Error(invariant.Violation("S1", "task %d was acknowledged before the disaster: %v", id, err))
		}
	}
	_, _, err = next.Digest(withTimeout(t, time.Minute))
	must(t, err)
}
