package e2e

import (
	"bufio"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// faktoryListenPattern extracts the Faktory port's address from a master's log.
var faktoryListenPattern = regexp.MustCompile(`listening for Faktory clients.* addr=(127\.0\.0\.1:\d+)`)

// TestFaktoryLibrary runs an unmodified Faktory client library against a follower, and kills the
// leader while the library pushes jobs. The follower finds the next leader, so every job must run
// exactly once.
func TestFaktoryLibrary(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "--fwp-addr", "127.0.0.1:0")
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	script, err := filepath.Abs(filepath.Join("testdata", "faktory", "jobs.cjs"))
	must(t, err)
	libraries, err := filepath.Abs(filepath.Join(repoRoot, ".tools", "faktory", "node_modules"))
	must(t, err)

	cmd := exec.CommandContext(withTimeout(t, 3*time.Minute), "node", script, "tcp://"+faktoryAddr(t, c, followers[0]), "300")
	cmd.Env = append(os.Environ(), "NODE_PATH="+libraries)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	last := ""
	for lines := bufio.NewScanner(out); lines.Scan(); {
		last = lines.Text()
		if last == "a third" {
			must(t, leader.Kill())
		}
	}
	must(t, cmd.Wait())
	if !strings.HasPrefix(last, "pushed=300 done=300 twice=0 ") {
		t.Errorf("it says %q, want 300 jobs done once", last)
	}
	t.Log(last)
}

// TestFaktoryPage runs the recipe for TLS and tokens in docs/sdks/faktory.md, on a master that was
// started before its password file existed.
func TestFaktoryPage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	key, _ := newKey(t)
	c := newClusterWithKey(t, binary, key, "--fwp-addr", "127.0.0.1:0", "--fwp-password-file", filepath.Join(dir, "faktory.passwords"))
	secret, err := os.ReadFile(key)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "cluster.key"), secret, 0o600))
	libraries, err := filepath.Abs(filepath.Join(repoRoot, ".tools", "faktory", "node_modules"))
	must(t, err)
	must(t, os.Symlink(libraries, filepath.Join(dir, "node_modules")))
	block := strings.ReplaceAll(readTestedBlocks(t, "docs/sdks/faktory.md", 1)[0], "127.0.0.1:7419", faktoryAddr(t, c, c.Masters()[0]))
	if out := runTestedBlock(t, c, dir, block); !strings.Contains(out, "\npushed ") {
		t.Error("the example pushes no job")
	}
}

// TestFaktoryRestart checks that a restarted master does not hand out a job that a worker process
// is still running, even if the FETCH arrives before the master's state has caught up.
func TestFaktoryRestart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "--fwp-addr", "127.0.0.1:0")
	m, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	if got := fetchOnce(t, faktoryAddr(t, c, m), `PUSH {"jid":"once-0001","jobtype":"a","args":[]}`); !strings.HasPrefix(got, "$") || got == "$-1" {
		t.Fatalf("the first FETCH: got %q, want a job", got)
	}
	for starts := 2; starts <= 4; starts++ {
		must(t, m.Kill())
		must(t, m.Start())
		must(t, localcluster.Poll(withTimeout(t, time.Minute), time.Millisecond, "the port of a master that starts again", func() bool {
			return len(faktoryAddrs(t, c, m)) == starts
		}))
		if got := fetchOnce(t, faktoryAddr(t, c, m)); got != "$-1" {
			t.Errorf("start %d of %s: got %q, want no job", starts, m.Name, got)
		}
	}
}

// fetchOnce connects with a fixed worker id, sends lines followed by a FETCH, and returns the first
// line of the response to the FETCH.
func fetchOnce(t *testing.T, addr string, lines ...string) string {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	responses := bufio.NewScanner(conn)
	for _, line := range slices.Concat([]string{`HELLO {"v":2,"wid":"same"}`}, lines, []string{"FETCH default"}) {
		responses.Scan() // skip the greeting, or the response to the previous line
		_, err := io.WriteString(conn, line+"\r\n")
		must(t, err)
	}
	responses.Scan()
	return responses.Text()
}

// faktoryAddr returns the current address of a master's Faktory port.
func faktoryAddr(t *testing.T, c *localcluster.Cluster, m *localcluster.Master) string {
	t.Helper()
	all := faktoryAddrs(t, c, m)
	if len(all) == 0 {
		t.Fatalf("the log of %s does not say where it answers", m.Name)
	}
	return all[len(all)-1]
}

// faktoryAddrs returns the addresses of a master's Faktory port from its log, one for each time
// that the master has started.
func faktoryAddrs(t *testing.T, c *localcluster.Cluster, m *localcluster.Master) (addrs []string) {
	t.Helper()
	log, err := os.ReadFile(filepath.Join(c.Dir(), m.Name+".log"))
	must(t, err)
	for _, found := range faktoryListenPattern.FindAllSubmatch(log, -1) {
		addrs = append(addrs, string(found[1]))
	}
	return addrs
}
