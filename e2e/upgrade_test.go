package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/lab/localcluster"
)

var nextLevel = strconv.Itoa(feature.Newest + 1)

// buildNextVersion builds a simulated next version, and returns its path. The build tag vnext adds
// a command and a field at the next feature level.
func buildNextVersion(t *testing.T) string {
	t.Helper()
	out := filepath.Join(t.TempDir(), "taskraft-next")
	const build = `overlay=$(go run ./devtools/vnext "$1-log") && go build -tags vnext -overlay "$overlay" -ldflags '-X main.version=vnext' -o "$1" ./cmd/taskraft`
	cmd := exec.CommandContext(t.Context(), "sh", "-c", build, "sh", out)
	cmd.Dir, cmd.Env = repoRoot, append(os.Environ(), "CGO_ENABLED=0")
	if text, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build the next version: %v\n%s", err, text)
	}
	return out
}

// TestRollingUpgrade upgrades a cluster's masters one at a time, with one rollback, while tasks are
// submitted and completed. Each version leads followers of the other, and one leader is killed.
// Finalizing must be rejected until every master supports the new level. Afterwards no master of
// the old version may take part (C5).
func TestRollingUpgrade(t *testing.T) {
	next := buildNextVersion(t)
	t.Parallel() // after the build, which would starve the parallel tests
	c := newCluster(t)
	n1 := c.Masters()[0]
	n2 := c.Masters()[1]
	n3 := c.Masters()[2]
	for _, id := range []string{"w1", "w2"} {
		startWorker(t, c, id, c.Addrs(), "--queue", "load", "--slots", "4")
	}
	l := startLoad(t, c.Addrs(), "load", 10*time.Millisecond)
	tally := localcluster.NewTally()
	awaitProgress(t, c, tally)

	restartWithBinary(t, c, n1, next)
	mustRunCLI(t, c, "cluster", "transfer", "n1")
	awaitProgress(t, c, tally) // the next version leads followers of the old version
	checkFinalizeRejected(t, c, "n2 runs version")
	must(t, n1.Kill())
	_, err := c.NextLeader(withTimeout(t, time.Minute), n1)
	must(t, err)
	must(t, n1.Start())
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), n1))

	restartWithBinary(t, c, n1, "") // a rollback is possible until the upgrade is finalized
	restartWithBinary(t, c, n1, next)
	restartWithBinary(t, c, n2, next)
	mustRunCLI(t, c, "cluster", "transfer", "n3")
	awaitProgress(t, c, tally) // the old version leads followers of the next version
	mustRunCLI(t, c, "debug", "hash")
	checkFinalizeRejected(t, c, "n3 runs version")
	must(t, n3.Stop())
	checkFinalizeRejected(t, c, "no answer from n3")
	n3.Binary = next
	must(t, n3.Start())
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), n3))

	if out := mustRunCLI(t, c, "cluster", "finalize"); !strings.Contains(out, "--level "+nextLevel) {
		t.Errorf("nothing is offered:\n%s", out)
	}
	mustRunCLI(t, c, "cluster", "finalize", "--level", nextLevel)
	for _, m := range c.Masters() {
		awaitLevel(t, m, feature.Newest+1)
	}
	awaitNextLevelCommand(t, c)
	awaitProgress(t, c, tally)

	for _, m := range []*localcluster.Master{n1, n2} {
		checkOldBinaryExits(t, c, m)
		m.Binary = next
		must(t, m.Start())
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), m))
	}
	checkOldBinaryCannotJoin(t, c)
	awaitProgress(t, c, tally)
	l.finish(t)
	l.checkResults(t, c, tally, nil)
	must(t, c.StopWorkers())
	_, _, err = c.Digest(withTimeout(t, time.Minute))
	must(t, err)
}

// restartWithBinary restarts a master with the binary at binaryPath, and waits until it has caught
// up. An empty path means the binary under test.
func restartWithBinary(t *testing.T, c *localcluster.Cluster, m *localcluster.Master, binaryPath string) {
	t.Helper()
	must(t, m.Stop())
	m.Binary = binaryPath
	must(t, m.Start())
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), m))
}

// checkFinalizeRejected tries to raise the feature level. The command must fail with the given
// reason, and the level must not change.
func checkFinalizeRejected(t *testing.T, c *localcluster.Cluster, reason string) {
	t.Helper()
	cmd := exec.CommandContext(withTimeout(t, time.Minute), binary, "cluster", "finalize", "--level", nextLevel, "--masters", strings.Join(c.Addrs(), ","))
	out, err := cmd.CombinedOutput()
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok || exit.ExitCode() != 6 || !strings.Contains(string(out), reason) {
		t.Errorf("finalize: %v, want exit status 6 and %q in:\n%s", err, reason, out)
	}
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	awaitLevel(t, leader, feature.Newest)
}

func awaitLevel(t *testing.T, m *localcluster.Master, level uint32) {
	t.Helper()
	ctx := withTimeout(t, time.Minute)
	must(t, localcluster.Poll(ctx, 20*time.Millisecond, m.Name+" has the level", func() bool {
		s, err := m.Status(ctx)
		return err == nil && s.GetFeatureLevel() == level
	}))
}

// awaitNextLevelCommand waits until a leader has proposed the command that the next feature level
// adds.
func awaitNextLevelCommand(t *testing.T, c *localcluster.Cluster) {
	t.Helper()
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 50*time.Millisecond, "a leader writes the new command", func() bool {
		return strings.Contains(c.Logs(), "leadership recorded")
	}))
}

// checkOldBinaryExits restarts a master with the version under test, after the next level was
// finalized. The master must exit with status 13, and tell the operator to upgrade it.
func checkOldBinaryExits(t *testing.T, c *localcluster.Cluster, m *localcluster.Master) {
	t.Helper()
	must(t, m.Stop())
	m.Binary = ""
	must(t, m.Start())
	if err := m.Process().Wait(withTimeout(t, time.Minute)); err == nil || !strings.Contains(err.Error(), "exit status 13") {
		t.Errorf("%s of the old version ended with %v, want exit status 13", m.Name, err)
	}
	if log := c.Logs(); !strings.Contains(log, "upgrade this node") {
		t.Errorf("its log does not say what to do:\n%s", log)
	}
}

// checkOldBinaryCannotJoin checks that a new master with the version under test cannot join a
// cluster at the next level.
func checkOldBinaryCannotJoin(t *testing.T, c *localcluster.Cluster) {
	t.Helper()
	ports, err := localcluster.FreePorts(3)
	must(t, err)
	addr := func(i int) string { return "127.0.0.1:" + strconv.Itoa(ports[i]) }
	cmd := exec.CommandContext(withTimeout(t, time.Minute), binary, "master", "--name", "n4", "--data-dir", t.TempDir(),
		"--join", c.Addrs()[0], "--grpc-addr", addr(0), "--raft-addr", addr(1), "--http-addr", addr(2))
	out, _ := cmd.CombinedOutput()
	if code := cmd.ProcessState.ExitCode(); code != 13 || !strings.Contains(string(out), "upgrade it") {
		t.Errorf("an old joiner ended with code %d, want 13 and what to do:\n%s", code, out)
	}
}

// TestUpgradePage runs the example of docs/operate/upgrade.md.
func TestUpgradePage(t *testing.T) {
	buildNextVersion(t) // fills the build cache, so that the page's timeout does not include compiling
	runPage(t, "docs/operate/upgrade.md")
}
