package tidy

import (
	"bufio"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestPortRanges checks that scripts/ports.sh gives different ranges to suites that run at the same time.
func TestPortRanges(t *testing.T) {
	if _, err := exec.LookPath("flock"); err != nil {
		t.Skip(err)
	}
	if got := startSuite(t, "9000"); got != "9000" {
		t.Errorf("with TASKRAFT_TEST_PORT=9000, the first port is %q", got)
	}
	taken := make(map[string]bool)
	for range 3 {
		port := startSuite(t, "")
		if port == "" || taken[port] {
			t.Errorf("the first port is %q, and other suites have %v", port, taken)
		}
		taken[port] = true
	}
}

// startSuite starts a shell that holds a port range until the test finishes, and returns the
// range's first port. All of these shells have the same random seed, so they try the same range
// first.
func startSuite(t *testing.T, preset string) string {
	t.Helper()
	cmd := exec.Command("bash", "-ec", "RANDOM=1; source scripts/ports.sh; printenv TASKRAFT_TEST_PORT; exec cat")
	cmd.Dir = repoRoot
	cmd.Env = append(os.Environ(), "TASKRAFT_TEST_PORT="+preset)
	cmd.Stderr = t.Output()
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("run the suite: %v", err)
		}
	})
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatalf("read the first port: %v", err)
	}
	return strings.TrimSpace(line)
}
