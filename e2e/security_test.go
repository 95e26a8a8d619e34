package e2e

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/reason"
)

// TestLockUnderLoad moves a running cluster from plaintext to TLS and back with rolling restarts,
// while tasks are submitted and completed. Clients without the key work until the cluster is
// locked, and again after it is unlocked. Clients with the key work from the first rolling restart
// on. During those periods no call may fail, and no task may be lost (S1, S4).
func TestLockUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	startWorker(t, c, "w1", c.Addrs(), "--queue", "plain", "--slots", "4")
	plaintextLoad := startLoad(t, c.Addrs(), "plain", 25*time.Millisecond)
	tally := localcluster.NewTally()
	awaitProgress(t, c, tally)

	key := filepath.Join(t.TempDir(), "cluster.key")
	if out, err := exec.CommandContext(t.Context(), binary, "key", "new", key).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	must(t, c.UseKey(key))
	for _, m := range c.Masters() {
		restartWithBinary(t, c, m, "")
		awaitProgress(t, c, tally)
	}
	tlsLoad := startLoadWithClient(t, clientWithKey(t, c.Addrs(), key), "keyed", 25*time.Millisecond)
	startWorker(t, c, "w2", c.Addrs(), "--queue", "keyed", "--slots", "4")
	awaitProgress(t, c, tally)
	if out := mustRunCLI(t, c, "cluster", "lock", "--cluster-key-file", key); !strings.Contains(out, "127.0.0.1 used plaintext with") {
		t.Errorf("cluster lock does not say who speaks plain text:\n%s", out)
	}
	plaintextLoad.finish(t)
	plaintextLoad.checkResults(t, c, tally, nil)

	mustRunCLI(t, c, "cluster", "lock", "--confirm", "--cluster-key-file", key)
	expectCLIFailure(t, c, 14, "this cluster requires TLS", "queue", "list")
	_, err := plaintextLoad.client.Submit(withTimeout(t, time.Minute), client.Task{Queue: "plain"})
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Reason != reason.TLSOnly {
		t.Errorf("a caller in plain text got %v, want %s", err, reason.TLSOnly)
	}
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	killAndRestart(t, c, leader)
	awaitProgress(t, c, tally)
	checkStartWithoutKeyFails(t, c, key)

	mustRunCLI(t, c, "cluster", "unlock", "--cluster-key-file", key)
	unlockedLoad := startLoad(t, c.Addrs(), "plain", 25*time.Millisecond) // w1 has kept waiting while the cluster was locked
	awaitProgress(t, c, tally)
	tlsLoad.finish(t)
	tlsLoad.checkResults(t, c, tally, nil)
	must(t, c.UseKey(""))
	for _, m := range c.Masters() {
		restartWithBinary(t, c, m, "")
		awaitProgress(t, c, tally)
	}
	unlockedLoad.finish(t)
	for id := range plaintextLoad.want { // both loads have used the queue
		unlockedLoad.want[id] = plaintextLoad.want[id]
	}
	unlockedLoad.checkResults(t, c, tally, nil)
	must(t, c.StopWorkers())
	_, _, err = c.Digest(withTimeout(t, time.Minute))
	must(t, err)
}

func clientWithKey(t *testing.T, masters []string, key string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Masters: masters, ClusterKeyFile: key})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}

// expectCLIFailure runs a taskraft command that must exit with the nonzero code, and print message.
func expectCLIFailure(t *testing.T, c *localcluster.Cluster, code int, message string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(withTimeout(t, time.Minute), binary, append(args, "--masters", strings.Join(c.Addrs(), ","))...).CombinedOutput()
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || exit.ExitCode() != code || !strings.Contains(string(out), message) {
		t.Errorf("taskraft %s: %v, want exit status %d and %q in:\n%s", strings.Join(args, " "), err, code, message, out)
	}
}

// checkStartWithoutKeyFails restarts a master of a locked cluster without the key, and checks that
// it exits. It then restarts the master with the key.
func checkStartWithoutKeyFails(t *testing.T, c *localcluster.Cluster, key string) {
	t.Helper()
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	m := followers[0]
	must(t, m.Stop())
	must(t, c.UseKey(""))
	must(t, m.Start())
	if err := m.Process().Wait(withTimeout(t, time.Minute)); err == nil || !strings.Contains(err.Error(), "exit status 13") {
		t.Errorf("%s without the key ended with %v, want exit status 13", m.Name, err)
	}
	if log := m.Process().LogTail(4 << 10); !strings.Contains(log, "this data belongs to a locked cluster") {
		t.Errorf("its log does not say why:\n%s", log)
	}
	must(t, c.UseKey(key))
	must(t, m.Start())
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), m))
}
