package e2e

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// Where the system cannot tell who connects, taskraft dev serves only clients with its key. On Linux
// that is the case for the user id that also stands for all unmapped users.
func TestDevCreatesKeyIfUsersLookAlike(t *testing.T) {
	const asUnmappedUser = "--map-user=65534"
	if out, err := exec.Command("unshare", asUnmappedUser, "true").CombinedOutput(); err != nil {
		t.Skipf("no user namespaces here: %v %s", err, out)
	}
	dir := t.TempDir()
	ctx := withTimeout(t, 2*time.Minute)
	dev, err := localcluster.Start(localcluster.Spec{
		Name: "dev", Path: "unshare", Args: []string{asUnmappedUser, binary, "dev", "--workers", "1", "--keep", dir}, Log: filepath.Join(t.TempDir(), "dev.log"),
	})
	must(t, err)
	defer func() { must(t, dev.Stop(time.Minute)) }()
	must(t, localcluster.Poll(ctx, 10*time.Millisecond, "the summary", func() bool { return strings.Contains(dev.LogTail(4<<10), "Ctrl-C") }))
	summary := dev.LogTail(4 << 10)
	keyVariable := regexp.MustCompile(`TASKRAFT_CLUSTER_KEY_FILE=\S+`).FindString(summary)
	master := regexp.MustCompile(`127\.0\.0\.1:\d+`).FindString(summary)
	submit := func(env ...string) (string, error) {
		cmd := exec.CommandContext(ctx, binary, "submit", "--masters", master, "--wait", "--", "echo", "hello")
		cmd.Env = append(env, "HOME="+t.TempDir())
		out, err := cmd.CombinedOutput()
		return string(out), err
	}

	if out, err := submit(); err == nil || !strings.Contains(out, "requires TLS") {
		t.Errorf("a submit without the key: %v, %q, want a rejection", err, out)
	}
	if out, err := submit(keyVariable); err != nil || !strings.Contains(out, "hello") {
		t.Errorf("a submit with %q: %v, %q, want the command's output", keyVariable, err, out)
	}
}
