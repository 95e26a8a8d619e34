package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// cliProcess is a running taskraft command, whose stdout and stderr are captured separately.
type cliProcess struct {
	cmd            *exec.Cmd
	stdout, stderr lockedBuffer
}

// lockedBuffer can be read while a process writes to it.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

var waitNotice = regexp.MustCompile(`(?m)^taskraft: waiting for a master, .*\n`)

// withoutWaitNotice removes the notice that a command prints on stderr if connecting takes a second
// or more, which can happen on a busy machine.
func withoutWaitNotice(text string) string { return waitNotice.ReplaceAllString(text, "") }

func startCLI(ctx context.Context, t *testing.T, c *localcluster.Cluster, args ...string) *cliProcess {
	t.Helper()
	p := &cliProcess{cmd: exec.CommandContext(ctx, binary, args...)}
	p.cmd.Env = append(os.Environ(), "TASKRAFT_MASTERS="+strings.Join(c.Addrs(), ","))
	p.cmd.Stdout, p.cmd.Stderr = &p.stdout, &p.stderr
	must(t, p.cmd.Start())
	return p
}

// waitExitCode waits for the process to exit, and returns its exit code.
func (p *cliProcess) waitExitCode(t *testing.T) int {
	t.Helper()
	err := p.cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return exit.ExitCode()
	}
	must(t, err)
	return 0
}

func (p *cliProcess) awaitOutput(ctx context.Context, t *testing.T, text string) {
	t.Helper()
	must(t, localcluster.Poll(ctx, 5*time.Millisecond, "output "+text, func() bool { return strings.Contains(p.stdout.String(), text) }))
}

// TestFollowOverALeaderKill follows the output of a program that writes a line every 10 ms, and
// kills the leader twice. Every line must appear exactly once and in order, and the CLI's exit code
// must reflect the task's outcome. The test then interrupts submit --follow for another task. The
// CLI must print a command that resumes following, and that command must show the whole output.
func TestFollowOverALeaderKill(t *testing.T) {
	t.Parallel()
	const lines = 300
	c := newCluster(t)
	ctx := withTimeout(t, 3*time.Minute)
	startWorker(t, c, "w1", c.Addrs())
	var want strings.Builder
	for i := range lines {
		fmt.Fprintf(&want, "line %d\n", i+1)
	}
	script := fmt.Sprintf(`i=1; while [ $i -le %d ]; do echo "line $i"; sleep 0.01; i=$((i+1)); done; exit 3`, lines)
	followed := startCLI(ctx, t, c, "submit", "--follow", "--max-attempts", "1", "--", "sh", "-c", script)
	for _, line := range []int{lines / 4, lines / 2} {
		followed.awaitOutput(ctx, t, fmt.Sprintf("line %d\n", line))
		leader, err := c.Leader(ctx)
		must(t, err)
		must(t, leader.Kill())
		must(t, leader.Start())
		_, err = c.NextLeader(ctx, leader)
		must(t, err)
		must(t, c.AwaitCatchUp(ctx, leader))
	}
	if code := followed.waitExitCode(t); code != 3 {
		t.Errorf("exit code %d, want 3 for a DEAD task\n%s", code, followed.stderr.String())
	}
	if got := followed.stdout.String(); got != want.String() {
		t.Errorf("%d lines, want each of %d once:\n%s\n%s", strings.Count(got, "\n"), lines, got, followed.stderr.String())
	}

	gate := filepath.Join(c.Dir(), "gate")
	script = fmt.Sprintf(`echo begun; while [ ! -e '%s' ]; do sleep 0.01; done; echo done`, gate)
	interrupted := startCLI(ctx, t, c, "submit", "--follow", "--", "sh", "-c", script)
	interrupted.awaitOutput(ctx, t, "begun\n")
	must(t, interrupted.cmd.Process.Signal(os.Interrupt))
	if code := interrupted.waitExitCode(t); code != 130 {
		t.Errorf("exit code %d, want 130 for an interruption", code)
	}
	_, resumeArgs, found := strings.Cut(interrupted.stderr.String(), "try: taskraft ")
	if !found || !strings.Contains(interrupted.stderr.String(), "continues") {
		t.Fatalf("the interrupted follower says %q", interrupted.stderr.String())
	}
	resumed := startCLI(ctx, t, c, strings.Fields(resumeArgs)...)
	resumed.awaitOutput(ctx, t, "begun\n")
	must(t, os.WriteFile(gate, nil, 0o600))
	if code := resumed.waitExitCode(t); code != 0 || resumed.stdout.String() != "begun\ndone\n" {
		t.Errorf("exit code %d, output %q", code, resumed.stdout.String())
	}
}

// TestOutputPage runs the commands of docs/guides/output.md.
func TestOutputPage(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join(repoRoot, "docs/guides/output.md"))
	must(t, err)
	block := testedBlockPattern.FindSubmatch(text)
	if block == nil {
		t.Fatal("docs/guides/output.md has no block of tested commands")
	}
	c := newCluster(t)
	startWorker(t, c, "w1", c.Addrs())
	cmd := exec.CommandContext(withTimeout(t, time.Minute), "bash", "-euxo", "pipefail")
	cmd.Env = append(os.Environ(), "TASKRAFT_MASTERS="+strings.Join(c.Addrs(), ","), "PATH="+c.Dir()+":"+os.Getenv("PATH"))
	must(t, os.Symlink(c.Binary(), filepath.Join(c.Dir(), "taskraft")))
	cmd.Dir, cmd.Stdin = c.Dir(), bytes.NewReader(block[1])
	out, err := cmd.Output()
	must(t, err)
	if want := "step 1\nstep 2\nstep 3\n2\nhello\nhello\n"; string(out) != want {
		t.Errorf("got %q, want %q", out, want)
	}
}
