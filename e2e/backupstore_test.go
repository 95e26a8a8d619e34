package e2e

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/faultbucket"
	"github.com/taskraft/taskraft/lab/localcluster"
)

const drillStoreURL = "s3://backups/drill"

// startS3 starts an S3-compatible server. It returns the flags for encrypted backups to it.
func startS3(t *testing.T) []string {
	t.Helper()
	rclone := filepath.Join(repoRoot, ".tools", "rclone", "bin", "rclone")
	if _, err := os.Stat(rclone); err != nil {
		t.Skip("needs rclone, which scripts/install-tools.sh e2e installs with micromamba")
	}
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	must(t, os.MkdirAll(in("data/backups"), 0o700))
	must(t, os.WriteFile(in("credentials"), []byte("[default]\naws_access_key_id = drill\naws_secret_access_key = secret\n"), 0o600))
	must(t, os.WriteFile(in("key"), []byte(strings.Repeat("A", 43)+"=\n"), 0o600))
	addr, err := localcluster.FreeAddress()
	must(t, err)
	p, err := localcluster.Start(localcluster.Spec{Name: "s3", Path: rclone, Log: in("log"), Args: []string{
		"serve", "s3", in("data"), "--addr", addr, "--auth-key", "drill,secret", "--config", in("config"), "--cache-dir", in("cache"),
	}})
	must(t, err)
	t.Cleanup(func() {
		if err := p.Kill(); err != nil || t.Failed() {
			t.Log(err, p.LogTail(4096))
		}
	})
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 50*time.Millisecond, "the S3 server listens", func() bool {
		return strings.Contains(p.LogTail(4096), "http://"+addr)
	}))
	return []string{"--backup-endpoint", "http://" + addr, "--backup-region", "local", "--backup-credentials-file", in("credentials"), "--backup-key-file", in("key")}
}

// TestUnavailableStoreIsNotDamaged checks the exit code of the commands that read a store.
func TestUnavailableStoreIsNotDamaged(t *testing.T) {
	t.Parallel()
	bucket := faultbucket.New()
	bucket.Set(faultbucket.Faults{Throttle: 1})
	server := httptest.NewServer(bucket)
	defer server.Close()
	for _, name := range []string{"list", "verify", "restore"} {
		cmd := exec.CommandContext(withTimeout(t, time.Minute), binary, "snapshot", name, "--store", drillStoreURL,
			"--backup-endpoint", server.URL, "--backup-region", "local", "--store-timeout", "0s")
		cmd.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID=key", "AWS_SECRET_ACCESS_KEY=secret")
		out, _ := cmd.CombinedOutput()
		if code := cmd.ProcessState.ExitCode(); code != 8 || !strings.Contains(string(out), "unavailable") {
			t.Errorf("%s: exit code %d, want 8:\n%s", name, code, out)
		}
	}
}

// TestDisasterDrill kills the leader and then destroys all masters under load, and restores from S3:
// the latest state into one cluster, and an earlier one into another.
func TestDisasterDrill(t *testing.T) {
	t.Parallel()
	s3Flags, ctx := startS3(t), withTimeout(t, 10*time.Minute)
	flags := slices.Concat(s3Flags, []string{"--backup-store", drillStoreURL, "--backup-log-interval", "300ms", "--backup-interval", "3s"})
	command := func(args ...string) *exec.Cmd {
		return exec.CommandContext(ctx, binary, slices.Concat([]string{"snapshot"}, args, s3Flags, []string{"--store", drillStoreURL})...)
	}
	// Unlike S3, rclone lists an object while it is being uploaded.
	verify := func() {
		t.Helper()
		must(t, localcluster.Poll(withTimeout(t, 2*time.Minute), time.Second, "the store passes verification", func() bool {
			out, err := command("verify").CombinedOutput()
			t.Logf("%s", out)
			return err == nil
		}))
	}
	snapshot := func(args ...string) []byte {
		t.Helper()
		cmd := command(args...)
		var stderr strings.Builder
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("snapshot %v: %v\n%s", args, err, &stderr)
		}
		return out
	}
	old := newCluster(t, flags...)
	producer := newClient(t, old.Addrs())

	load, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	var acknowledged []uint64
	wg.Go(func() {
		for sleep.For(load, 10*time.Millisecond) == nil {
			if r, err := producer.Submit(load, client.Task{Queue: "load", Kind: "stand", Payload: []byte(rand.Text())}); err == nil {
				acknowledged = append(acknowledged, r.ID)
			}
		}
	})

	var list struct {
		Backups []struct {
			ClusterID string    `json:"cluster_id"`
			Until     time.Time `json:"until"`
			LastIndex uint64    `json:"last_index"`
		} `json:"backups"`
	}
	// shipMarker submits a marker task, and waits until the backup store contains it.
	shipMarker := func() (uint64, *localcluster.Master) {
		r, err := producer.Submit(ctx, client.Task{Queue: "marker", Kind: "stand"})
		must(t, err)
		leader, err := old.Leader(ctx)
		must(t, err)
		var index uint64
		must(t, localcluster.Poll(ctx, 200*time.Millisecond, "the store has the marker", func() bool {
			if index == 0 {
				s, _ := leader.Status(ctx)
				index = s.GetLastIndex()
			}
			out, err := command("list", "-o", "json").Output() // fails until the first backup exists
			return index > 0 && err == nil && json.Unmarshal(out, &list) == nil && list.Backups[0].LastIndex >= index
		}))
		verify()
		return r.ID, leader
	}
	shipMarker()
	first, leader := shipMarker()
	restorePoint := list.Backups[0]
	must(t, leader.Kill())
	second, _ := shipMarker()
	for _, m := range old.Masters() {
		if m.Running() {
			must(t, m.Kill())
		}
		must(t, m.Wipe())
	}
	stop()
	wg.Wait()

	verify()
	if out, err := command("verify", "--until", "now").CombinedOutput(); err != nil || !strings.Contains(string(out), "after the last change") {
		t.Errorf("no warning that the backup ends before --until: %v\n%s", err, out)
	}
	restore := func(upTo uint64, args ...string) *client.Client {
		c := newCluster(t, append(slices.Clone(flags), "--await-restore")...)
		t.Logf("%s", snapshot(append([]string{"restore", "--masters", strings.Join(c.Addrs(), ",")}, args...)...))
		restored := newClient(t, c.Addrs())
		resumed, err := restored.ResumeCluster(ctx)
		must(t, err)
		if wasPaused := resumed.GetQueues() > 0; wasPaused != slices.Contains(args, "--until") {
			t.Errorf("the restore %v has paused %d queues", args, resumed.GetQueues())
		}
		found := make(map[uint64]bool)
		for task, err := range restored.List(ctx, "", client.WithLinearizable()) {
			must(t, err)
			found[task.GetId()] = true
		}
		n, _ := slices.BinarySearch(acknowledged, upTo)
		for _, id := range append(slices.Clone(acknowledged[:n]), upTo) {
			if !found[id] {
				t.Fatal(invariant.Violation("S1", "task %d is missing after the restore %v", id, args))
			}
		}
		return restored
	}
	restore(second)
	earlier := restore(first, "--cluster-id", restorePoint.ClusterID, "--until", restorePoint.Until.Format(time.RFC3339Nano))
	if q, err := earlier.Queue(ctx, "marker"); err != nil || q.GetReady() != 2 {
		t.Errorf("the earlier state has %d markers, want 2: %v", q.GetReady(), err)
	}
	must(t, localcluster.Poll(ctx, 200*time.Millisecond, "a restored cluster is backed up", func() bool {
		must(t, json.Unmarshal(snapshot("list", "-o", "json"), &list))
		return list.Backups[0].ClusterID != restorePoint.ClusterID
	}))
}
