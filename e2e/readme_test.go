package e2e

import (
	"bytes"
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

// testedBlockPattern matches a block of shell commands that a page marks as tested.
var testedBlockPattern = regexp.MustCompile("(?s)<!-- tested:[^\n]*-->\n```sh\n(.*?)```")

// TestReadmeCommands runs the README's getting-started commands in one shell, with a different port
// and directory for the cluster.
func TestReadmeCommands(t *testing.T) { runPage(t, "README.md") }

// runPage runs a page's block of tested commands.
func runPage(t *testing.T, page string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, page))
	must(t, err)
	block := testedBlockPattern.FindSubmatch(text)
	if block == nil {
		t.Fatal(page + " has no block of tested commands")
	}
	dir, err := os.MkdirTemp(scratchDir, "readme-")
	must(t, err)
	first := freePortRange(t)
	var masters []string
	for i := range 3 {
		masters = append(masters, "127.0.0.1:"+strconv.Itoa(first+10*i))
	}
	env := append(os.Environ(), "CLUSTER_DIR="+dir, "CLUSTER_PORT="+strconv.Itoa(first), "TASKRAFT_MASTERS="+strings.Join(masters, ","))
	t.Cleanup(func() {
		down := exec.Command("scripts/cluster.sh", "down")
		down.Dir, down.Env = repoRoot, env
		if out, err := down.CombinedOutput(); err != nil {
			t.Errorf("cluster.sh down: %v\n%s", err, out)
		}
	})
	cmd := exec.CommandContext(withTimeout(t, 3*time.Minute), "bash", "-euxo", "pipefail")
	cmd.Dir = repoRoot
	cmd.Env = env
	cmd.Stdin = bytes.NewReader(block[1])
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("\n%s", out)
}

// freePortRange returns the first of 24 consecutive free ports, which is enough for a cluster
// started by cluster.sh.
func freePortRange(t *testing.T) int {
	t.Helper()
	for range 100 {
		ports, err := localcluster.FreePorts(24)
		must(t, err)
		if ports[23] == ports[0]+23 {
			return ports[0]
		}
	}
	t.Fatal("no 24 free ports in a row")
	return 0
}
