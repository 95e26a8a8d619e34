package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestRestoreDrill backs up a cluster under load, kills all its masters, and restores the backup
// into a new cluster. Every task that was acknowledged before the backup must exist, the task that
// was running must be assigned again, and the old cluster's fencing token must be rejected.
func TestRestoreDrill(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	old := newClient(t, c.Addrs())
	worker := newPullWorker(t, c, "old-worker", "held")
	held, err := old.Submit(withTimeout(t, time.Minute), client.Task{Queue: "held", Kind: "stand"})
	must(t, err)
	oldAssignment := worker.mustRequest()
	acked := make(map[uint64]bool)
	for range 50 {
		r, err := old.Submit(withTimeout(t, time.Minute), client.Task{Queue: "bulk", Kind: "stand"})
		must(t, err)
		acked[r.ID] = true
	}
	l := startLoad(t, c.Addrs(), "load", 10*time.Millisecond)
	file := filepath.Join(t.TempDir(), "monday.backup")
	t.Log(mustRunCLI(t, c, "snapshot", "save", file))
	// A backup taken from a follower contains everything that the leader had at the time of the
	// request.
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	followerFile := file + ".follower"
	mustRunCLI(t, c, "snapshot", "save", followerFile, "--from", followers[0].GRPC)
	l.finish(t)
	for _, name := range []string{file, followerFile} {
		var v struct {
			Counts struct{ Tasks int }
		}
		out, err := exec.Command(binary, "snapshot", "verify", name, "-o", "json").Output()
		must(t, err)
		must(t, json.Unmarshal(out, &v))
		if v.Counts.Tasks < len(acked)+1 {
			t.Error(invariant.Violation("S1", "%s has %d tasks, at least %d were acknowledged before", name, v.Counts.Tasks, len(acked)+1))
		}
	}
	must(t, c.Close())

	next := newCluster(t)
	t.Log(mustRunCLI(t, next, "snapshot", "restore", file))
	t.Log(mustRunCLI(t, next, "cluster", "resume"))
	restored := newClient(t, next.Addrs())
	for id := range acked {
		if _, err := restored.Get(withTimeout(t, time.Minute), id); err != nil {
			t.Error(invariant.Violation("S1", "task %d was acknowledged before the backup: %v", id, err))
		}
	}
	staleWorker := newPullWorker(t, next, "old-worker", "nothing")
	if o := staleWorker.complete(oldAssignment, "late"); o == taskraftv1.Outcome_ACCEPTED || o == taskraftv1.Outcome_DUPLICATE {
		t.Error(invariant.Violation("S6", "a fence of the old cluster was answered %s", o))
	}
	newAssignment := newPullWorker(t, next, "new-worker", "held").mustRequest()
	if newAssignment.GetTask() != held.ID || newAssignment.GetFence() <= oldAssignment.GetFence() || newAssignment.GetFence() < 1<<40 {
		t.Error(invariant.Violation("S6", "task %d runs with fence %d after fence %d", newAssignment.GetTask(), newAssignment.GetFence(), oldAssignment.GetFence()))
	}
	checkInvalidRestoresRejected(t, next, file)
	_, _, err = next.Digest(withTimeout(t, time.Minute))
	must(t, err)
}

// TestEncryptedBackupFile saves a backup with a key, to a file and to standard output, and reads
// both with every command that takes a backup.
func TestEncryptedBackupFile(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	mustRunCLI(t, c, "submit", "--queue", "mail", "--kind", "send")
	dir := t.TempDir()
	key := filepath.Join(dir, "key")
	must(t, os.WriteFile(key, []byte(strings.Repeat("A", 43)+"=\n"), 0o600))
	config := filepath.Join(dir, "master.yaml")
	must(t, os.WriteFile(config, []byte("master:\n  backup_key_file: "+key+"\n"), 0o600))
	file := filepath.Join(dir, "monday.backup")
	mustRunCLI(t, c, "snapshot", "save", file, "--config", config)
	saved, err := os.ReadFile(file)
	must(t, err)
	piped, err := exec.Command(binary, "snapshot", "save", "-", "--config", config, "--masters", strings.Join(c.Addrs(), ",")).Output()
	must(t, err)

	for _, tt := range []struct {
		input []byte
		args  []string
		code  int
		want  string
	}{
		{saved, []string{"inspect", "-"}, 2, "is encrypted"},
		{piped, []string{"verify", "-"}, 2, "is encrypted"},
		{nil, []string{"inspect", file, "--config", config}, 0, "mail: 1 ready"},
		{piped, []string{"verify", "-", "--backup-key-file", key}, 0, "1 task"},
		{saved[:len(saved)-1], []string{"verify", "-", "--backup-key-file", key}, 10, "damaged"},
		{nil, []string{"restore", file, "--config", config, "--masters", strings.Join(newCluster(t).Addrs(), ",")}, 0, "1 task"},
	} {
		cmd := exec.CommandContext(withTimeout(t, time.Minute), binary, append([]string{"snapshot"}, tt.args...)...)
		cmd.Stdin = bytes.NewReader(tt.input)
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != tt.code || !strings.Contains(string(out), tt.want) {
			t.Errorf("%v: exit code %d, want %d and %q:\n%s", tt.args, code, tt.code, tt.want, out)
		}
	}
}

// checkInvalidRestoresRejected checks that a restore fails for a missing, invalid or corrupt file.
// The cluster c must have tasks, so that it rejects validBackup too.
func checkInvalidRestoresRejected(t *testing.T, c *localcluster.Cluster, validBackup string) {
	t.Helper()
	data, err := os.ReadFile(validBackup)
	must(t, err)
	dir := t.TempDir()
	write := func(name string, b []byte) string {
		name = filepath.Join(dir, name)
		must(t, os.WriteFile(name, b, 0o600))
		return name
	}
	for _, tt := range []struct {
		row, file string
		code      int
		want      string
	}{
		{"no archive", write("text", []byte("hello, this is no backup at all")), 10, "not a backup"},
		{"truncated", write("short", data[:len(data)/2]), 10, "damaged"},
		{"one bit", write("bit", append(append([]byte(nil), data[:100]...), append([]byte{data[100] ^ 1}, data[101:]...)...)), 10, "damaged"},
		{"not empty", validBackup, 6, "not empty"},
		{"missing", filepath.Join(dir, "none"), 10, "no such file"},
	} {
		cmd := exec.CommandContext(withTimeout(t, time.Minute), binary, "snapshot", "restore", tt.file, "--masters", strings.Join(c.Addrs(), ","))
		out, err := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != tt.code || !strings.Contains(string(out), tt.want) {
			t.Errorf("%s: exit code %d, want %d and %q: %v\n%s", tt.row, code, tt.code, tt.want, err, out)
		}
	}
	f, err := os.Open(validBackup)
	must(t, err)
	defer f.Close()
	_, err = newClient(t, c.Addrs()).RestoreSnapshot(withTimeout(t, time.Minute), f)
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Reason != reason.NotEmpty {
		t.Errorf("restored over tasks: %v", err)
	}
}
