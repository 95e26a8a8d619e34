package e2e

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// newLockedCluster starts a cluster with a new cluster key, and returns the path of the key's file.
func newLockedCluster(t *testing.T) (c *localcluster.Cluster, key string) {
	t.Helper()
	key, _ = newKey(t)
	return newClusterWithKey(t, binary, key), key
}

// newKey creates a cluster key. It returns the key's file, and the prefix of the key's name that
// appears in logs.
func newKey(t *testing.T) (file, name string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), "cluster.key")
	out, err := exec.CommandContext(t.Context(), binary, "key", "new", file).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	_, rest, _ := strings.Cut(string(out), "has cluster key ")
	name, _, _ = strings.Cut(rest, ":")
	return file, name
}

// newToken creates a token with one role, and returns the path of the token's file.
func newToken(t *testing.T, c *localcluster.Cluster, key, name, role string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name+".token")
	mustRunCLI(t, c, "token", "create", name, "--may", role, "--out", file, "--cluster-key-file", key)
	return file
}

// TestTokenRemovedUnderLoad checks that a worker loses access as soon as its token is removed, and
// that none of its tasks is lost (S1, S4). A worker with another token continues.
func TestTokenRemovedUnderLoad(t *testing.T) {
	t.Parallel()
	c, key := newLockedCluster(t)
	tally := localcluster.NewTally()
	first := startWorker(t, c, "w1", c.Addrs(), "--queue", "jobs", "--slots", "4", "--token-file", newToken(t, c, key, "first", "work:jobs"))
	startWorker(t, c, "w2", c.Addrs(), "--queue", "jobs", "--slots", "4", "--token-file", newToken(t, c, key, "second", "work"))
	load := startLoadWithClient(t, clientWithKey(t, c.Addrs(), key), "jobs", 25*time.Millisecond)
	awaitProgress(t, c, tally)

	submitter := newToken(t, c, key, "submitter", "submit:reports")
	mustRunCLI(t, c, "submit", "--kind", "nobody-runs-this", "--queue", "reports", "--token-file", submitter)
	expectCLIFailure(t, c, 6, "taskraft token allow submitter --may submit:mail", "submit", "--kind", "x", "--queue", "mail", "--token-file", submitter)
	expectCLIFailure(t, c, 6, "taskraft token allow submitter --may", "queue", "pause", "jobs", "--token-file", submitter)

	mustRunCLI(t, c, "token", "remove", "first", "--yes", "--cluster-key-file", key)
	if err := first.Wait(withTimeout(t, time.Minute)); err == nil || !strings.Contains(err.Error(), "exit status 14") {
		t.Errorf("the worker of the removed token ended with %v, want exit status 14", err)
	}
	awaitProgress(t, c, tally)
	load.finish(t)
	load.checkResults(t, c, tally, map[string]bool{"w1": true})
}

// TestNewClusterKeyUnderLoad rotates the cluster key as docs/operate/security.md describes. No
// process is restarted, no call may fail, and no task may be lost (S1, S4).
func TestNewClusterKeyUnderLoad(t *testing.T) {
	t.Parallel()
	c, key := newLockedCluster(t)
	tally := localcluster.NewTally()
	token := newToken(t, c, key, "worker", "work")
	w := startWorker(t, c, "w1", c.Addrs(), "--queue", "jobs", "--slots", "4", "--token-file", token)
	load := startLoadWithClient(t, clientWithKey(t, c.Addrs(), key), "jobs", 25*time.Millisecond)
	awaitProgress(t, c, tally)

	next, name := newKey(t)
	oldLine, newLine := mustReadFile(t, key), mustReadFile(t, next)
	awaitKeyReload := func(logText string) { // waits until every master has logged the change of keys
		for _, m := range c.Masters() {
			awaitLogText(t, m.Process(), logText)
		}
		must(t, c.UseKey(key))
		awaitProgress(t, c, tally)
	}
	must(t, os.WriteFile(key, []byte(oldLine+newLine), 0o600))
	awaitKeyReload(" " + name)
	must(t, os.WriteFile(key, []byte(newLine+oldLine), 0o600))
	awaitKeyReload(name + " ")
	if out := mustRunCLI(t, c, "token", "list", "--cluster-key-file", key); !strings.Contains(out, "old key") {
		t.Errorf("token list does not say that the token ends with the old key:\n%s", out)
	}
	mustRunCLI(t, c, "token", "renew", "worker", "--out", token, "--cluster-key-file", key)
	var renewed struct{ ID string }
	must(t, json.Unmarshal([]byte(mustRunCLI(t, c, "token", "get", "worker", "-o", "json", "--cluster-key-file", key)), &renewed))
	awaitLogText(t, w.Process, renewed.ID[:8])

	must(t, os.WriteFile(key, []byte(newLine), 0o600))
	awaitKeyReload("key=" + name + " ")
	load.finish(t)
	load.checkResults(t, c, tally, nil)
}

func mustReadFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}

// awaitLogText waits until text appears in the last 64 KiB of a process's log.
func awaitLogText(t *testing.T, p *localcluster.Process, text string) {
	t.Helper()
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 100*time.Millisecond, p.Name()+" logs "+text, func() bool {
		return strings.Contains(p.LogTail(64<<10), text)
	}))
}
