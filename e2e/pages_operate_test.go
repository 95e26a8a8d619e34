package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestBackupPage takes a backup of one cluster and restores it into another.
func TestBackupPage(t *testing.T) {
	t.Parallel()
	blocks := readTestedBlocks(t, "docs/operate/backup.md", 2)
	dir := t.TempDir()
	runTestedBlock(t, newCluster(t), dir, blocks[0])
	restored := newCluster(t)
	runTestedBlock(t, restored, dir, blocks[1])
	if _, err := newClient(t, restored.Addrs()).Get(t.Context(), 20); err != nil {
		t.Errorf("the last task of the backup is not in the restored cluster: %v", err)
	}
}

// TestMembershipPage adds, replaces and removes a fourth master.
func TestMembershipPage(t *testing.T) {
	t.Parallel()
	block := readTestedBlocks(t, "docs/operate/membership.md", 1)[0]
	ports, err := localcluster.FreePorts(3)
	must(t, err)
	for i, port := range ports {
		block = strings.ReplaceAll(block, "127.0.0.1:"+strconv.Itoa(7430+i), "127.0.0.1:"+strconv.Itoa(port))
	}
	if out := runTestedBlock(t, newCluster(t), t.TempDir(), block); !strings.Contains(out, "\nn4 exited with status 13\n") {
		t.Error("the removed master did not exit with status 13")
	}
}

// TestSecurityPage creates, uses and revokes tokens on a cluster with a key.
func TestSecurityPage(t *testing.T) {
	t.Parallel()
	c, key := newLockedCluster(t)
	dir := t.TempDir()
	secret, err := os.ReadFile(key)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "cluster.key"), secret, 0o600))
	out := runTestedBlock(t, c, dir, readTestedBlocks(t, "docs/operate/security.md", 1)[0])
	for _, want := range []string{"rejected with status 6", "rejected with status 14"} {
		if !strings.Contains(out, "\n"+want+"\n") {
			t.Errorf("the example does not print %q", want)
		}
	}
}

// TestEveryAlertHasARunbookEntry checks that the monitoring page names each Prometheus alert.
func TestEveryAlertHasARunbookEntry(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(repoRoot, "docs/operate/monitoring.md"))
	must(t, err)
	alerts, err := os.ReadFile(filepath.Join(repoRoot, "deploy/monitoring/alerts.yml"))
	must(t, err)
	names := regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(string(alerts), -1)
	if len(names) == 0 {
		t.Error("alerts.yml has no alert")
	}
	for _, name := range names {
		if !strings.Contains(string(page), "`"+name[1]+"`") {
			t.Errorf("docs/operate/monitoring.md has no runbook entry for %s", name[1])
		}
	}
}

// readTestedBlocks returns the tested blocks of a page, which must have exactly n of them. It
// serves examples that need more than the single plaintext cluster that the other pages run
// against.
func readTestedBlocks(t *testing.T, page string, n int) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, page))
	must(t, err)
	for _, m := range testedBlockPattern.FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, m[1])
	}
	if len(blocks) != n {
		t.Fatalf("%s has %d tested blocks, want %d", page, len(blocks), n)
	}
	return blocks
}

// runTestedBlock runs a block in dir, with c in place of taskraft dev, and returns its output.
func runTestedBlock(t *testing.T, c *localcluster.Cluster, dir, block string) string {
	t.Helper()
	first := c.Masters()[0]
	block = strings.NewReplacer("127.0.0.1:7400", first.GRPC, "127.0.0.1:7402", first.HTTP).Replace(block)
	const stopJobs = "trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT\n"
	cmd := exec.CommandContext(withTimeout(t, 3*time.Minute), "bash", "-euxo", "pipefail", "-c", stopJobs+block)
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	cmd.Env = append(os.Environ(), "TASKRAFT_MASTERS="+strings.Join(c.Addrs(), ","),
		"PATH="+filepath.Dir(c.Binary())+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	t.Logf("\n%s", out)
	must(t, err)
	return string(out)
}
