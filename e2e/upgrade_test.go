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

// buildNextVersion builds the imagined next version: the build tag vnext adds a command and
// a field at the next feature level.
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

// TestRollingUpgrade replaces the masters of a cluster by the next version, one
// after the other and back again, while tasks are submitted and completed: either
// version leads with followers of the other, and one dies as the leader. Finalize is
// refused until every master can, and afterwards no old one takes part (C5, D07, D08).
func TestRollingUpgrade(t *testing.T) {
	next := buildNextVersion(t)
	t.Parallel() // only now: compiling would starve the other tests
	c := newCluster(t)
	n1, n2, n3 := c.Masters()[0], c.Masters()[1], c.Masters()[2]
	for _, id := range []string{"w1", "w2"} {
		startWorker(t, c, id, c.Addrs(), "--queue", "load", "--slots", "4")
	}
	l := startLoad(t, c.Addrs(), "load", 10*time.Millisecond)
	tally := localcluster.NewTally()
	awaitProgress(t, c, tally)

	restartWithBinary(t, c, n1, next)
	mustRunCLI(t, c, "cluster", "transfer", "n1")
	awaitProgress(t, c, tally) // the new version leads old ones
	checkFinalizeRejected(t, c, "n2 runs version")
	must(t, n1.Kill())
	_, err := c.NextLeader(withTimeout(t, time.Minute), n1)
	must(t, err)
	must(t, n1.Start())
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), n1))

	restartWithBinary(t, c, n1, "") // back, as long as nothing is finalized
	restartWithBinary(t, c, n1, next)
	restartWithBinary(t, c, n2, next)
	mustRunCLI(t, c, "cluster", "transfer", "n3")
	awaitProgress(t, c, tally) // the old version leads new ones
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

// restartWithBinary replaces a master's binary, "" for the one under test, and waits until it
// has caught up.
func restartWithBinary(t *testing.T, c *localcluster.Cluster, m *localcluster.Master, binaryPath string) {
	t.Helper()
	must(t, m.Stop())
	m.Binary = binaryPath
	must(t, m.Start())
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), m))
}

// checkFinalizeRejected tries to raise the feature level, which must be refused with this
// reason, and whatever level the table has must stay.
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

// awaitNextLevelCommand waits until a leader has written the command that the next level adds.
func awaitNextLevelCommand(t *testing.T, c *localcluster.Cluster) {
	t.Helper()
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 50*time.Millisecond, "a leader writes the new command", func() bool {
		return strings.Contains(c.Logs(), "leadership noted")
	}))
}

// checkOldBinaryExits starts a master with the version under test, which must end with its code and
// print what to do.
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

// checkOldBinaryCannotJoin tries to add a master of the version under test.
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
