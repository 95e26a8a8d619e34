package e2e

import (
	"archive/zip"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestDebugBundleAndBackupWithoutALeader takes a debug bundle of a healthy cluster. It then kills
// two masters, and takes a bundle and a stale backup from the third.
func TestDebugBundleAndBackupWithoutALeader(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	key := filepath.Join(dir, "cluster.key")
	runInDir(t, dir, os.Environ(), binary, "key", "new", key)
	c := newClusterWithKey(t, binary, key, "--log-level", "error")
	ctx := withTimeout(t, 3*time.Minute)
	const payload = "a private payload"
	_, err := clientWithKey(t, c.Addrs(), key).Submit(ctx, client.Task{Queue: "mail", Payload: []byte(payload)})
	must(t, err)
	secret, err := os.ReadFile(key)
	must(t, err)
	checkBundle := func(name, cpu string, want map[string]string) {
		t.Helper()
		name = filepath.Join(dir, name)
		mustRunCLI(t, c, "debug", "bundle", name, "--cpu-profile", cpu, "--cluster-key-file", key)
		archive, err := zip.OpenReader(name)
		must(t, err)
		defer archive.Close()
		for _, f := range archive.File {
			data, err := fs.ReadFile(archive, f.Name)
			must(t, err)
			if strings.Contains(string(data), payload) || strings.Contains(string(data), strings.TrimSpace(string(secret))) {
				t.Errorf("%s has the payload or the cluster key", f.Name)
			}
			if _, expected := want[f.Name]; (f.Name == "missing.txt" && !expected) || !strings.Contains(string(data), want[f.Name]) {
				t.Errorf("%s: want %q in:\n%.2000s", f.Name, want[f.Name], data)
			}
			delete(want, f.Name)
		}
		if len(want) > 0 {
			t.Errorf("the bundle lacks %v", want)
		}
	}
	const gzipped = "\x1f\x8b"
	all := map[string]string{"status.json": `"n3"`, "queues.json": `"mail"`, "members.json": `"n2"`, "workers.json": "[]", "health.json": "{"}
	for _, m := range c.Masters() {
		must(t, c.AwaitCatchUp(ctx, m))
		for name, want := range map[string]string{
			"settings.json": m.GRPC, "log.jsonl": `"msg":"starting"`, "metrics.txt": "taskraft_raft_term",
			"goroutines.txt": "raft", "heap.pprof": gzipped, "cpu.pprof": gzipped,
		} {
			all["master-"+m.Name+"/"+name] = want
		}
	}
	checkBundle("healthy.zip", "1s", all)
	expectCLIFailure(t, c, 6, "already exists", "debug", "bundle", filepath.Join(dir, "healthy.zip"), "--cluster-key-file", key)

	survivor := c.Masters()[0]
	must(t, c.Masters()[1].Kill())
	must(t, c.Masters()[2].Kill())
	must(t, localcluster.Poll(ctx, 50*time.Millisecond, "the survivor has no leader", func() bool {
		s, err := survivor.Status(ctx)
		return err == nil && s.GetLeader().GetName() == ""
	}))
	checkBundle("leaderless.zip", "0s", map[string]string{"missing.txt": "master-n3/: ", "master-n1/log.jsonl": "starting", "queues.json": `"mail"`})

	backup := filepath.Join(dir, "survivor.backup")
	save := []string{"snapshot", "save", backup, "--cluster-key-file", key}
	expectCLIFailure(t, c, 7, "--stale", save...)
	expectCLIFailure(t, c, 7, "--stale", append(save, "--from", survivor.GRPC)...)
	expectCLIFailure(t, c, 7, c.Addrs()[1], append(save, "--stale", "--from", c.Addrs()[1])...)
	if out := runInDir(t, dir, os.Environ(), binary, append(save, "--stale", "--masters", strings.Join(c.Addrs(), ","))...); !strings.Contains(out, "the state of n1") {
		t.Errorf("no warning that the backup is stale:\n%s", out)
	}
	if out := runInDir(t, dir, os.Environ(), binary, "snapshot", "verify", backup); !strings.Contains(out, "1 task in") {
		t.Errorf("the backup lacks the task:\n%s", out)
	}
}
