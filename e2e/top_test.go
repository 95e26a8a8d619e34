package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// tmuxSession is a program that runs in a headless terminal, on the test's own tmux server.
type tmuxSession struct {
	t      *testing.T
	socket string
}

// startInTmux runs a program in a terminal of the given size. The test's cleanup stops it.
func startInTmux(t *testing.T, width, height int, env []string, command ...string) *tmuxSession {
	t.Helper()
	if _, err := exec.LookPath("tmux"); err != nil {
		t.Fatalf("%v: make e2e installs it", err)
	}
	s := &tmuxSession{t, filepath.Join(t.TempDir(), "tmux")}
	args := []string{"-f", os.DevNull, "new-session", "-d", "-x", fmt.Sprint(width), "-y", fmt.Sprint(height)}
	for _, kv := range env {
		args = append(args, "-e", kv)
	}
	args = append(args, "timeout", "--foreground", "5m") // otherwise tmux would outlive a killed test
	s.mustTmux(append(args, command...)...)
	t.Cleanup(func() { _, _ = s.tryTmux("kill-server") }) // normally the server has already exited
	return s
}

func (s *tmuxSession) tryTmux(args ...string) (string, error) {
	cmd := exec.Command("tmux", append([]string{"-S", s.socket}, args...)...)
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "TERM=xterm-256color")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *tmuxSession) mustTmux(args ...string) string {
	s.t.Helper()
	out, err := s.tryTmux(args...)
	if err != nil {
		s.t.Fatalf("tmux %v: %v\n%s", args, err, out)
	}
	return out
}

func (s *tmuxSession) sendKeys(keys ...string) {
	s.t.Helper()
	s.mustTmux(append([]string{"send-keys"}, keys...)...)
}

// waitForText waits until the screen contains all the texts, and returns the screen's contents.
func (s *tmuxSession) waitForText(ctx context.Context, texts ...string) string {
	s.t.Helper()
	var screen string
	err := localcluster.Poll(ctx, 50*time.Millisecond, fmt.Sprintf("the screen shows %q", texts), func() bool {
		screen = s.mustTmux("capture-pane", "-p")
		for _, text := range texts {
			if !strings.Contains(screen, text) {
				return false
			}
		}
		return true
	})
	if err != nil {
		s.t.Fatalf("%v; it shows\n%s", err, screen)
	}
	return screen
}

// TestTop runs taskraft top in an 80 × 24 terminal. It opens each view, kills the leader, enlarges
// the window, and quits.
func TestTop(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ctx := withTimeout(t, 2*time.Minute)
	startWorker(t, c, "w1", c.Addrs(), "--queue", "default", "--queue", "mail=3")
	cl := newClient(t, c.Addrs())
	for _, q := range []string{"default", "mail", "nobody-serves"} {
		for range 3 {
			_, err := cl.Submit(ctx, client.Task{Queue: q, Kind: "command", Payload: []byte(`{"argv": ["sleep", "600"]}`)})
			must(t, err)
		}
	}
	leader, err := c.Leader(ctx)
	must(t, err)
	term := startInTmux(t, 80, 24, []string{"TASKRAFT_MASTERS=" + strings.Join(c.Addrs(), ",")}, c.Binary(), "top")
	t.Logf("at 80 × 24:\n%s", term.waitForText(ctx, "● "+leader.Name+" leads", "running 6 of 8 slots", "ready 3", "nobody-serves", "mail", "○ n", "q quit"))
	term.sendKeys("3")
	t.Logf("workers:\n%s", term.waitForText(ctx, "w1", "online", "6/8", "default,mail=3"))
	term.sendKeys("4")
	t.Logf("tasks:\n%s", term.waitForText(ctx, "running  default  command", "running  mail"))
	term.sendKeys("5")
	term.waitForText(ctx, c.Addrs()[0], c.Addrs()[2], "ADDRESS")
	term.sendKeys("?")
	term.waitForText(ctx, "pause or resume the display")
	term.sendKeys("1")
	term.waitForText(ctx, "● "+leader.Name+" leads")

	must(t, leader.Kill())
	next, err := c.NextLeader(ctx, leader)
	must(t, err)
	t.Logf("after the kill:\n%s", term.waitForText(ctx, "● "+next.Name+" leads", next.Name+" leads now, in term", "✗ "+leader.Name, "running 6 of 8 slots"))

	term.mustTmux("resize-window", "-x", "132", "-y", "43")
	t.Logf("at 132 × 43:\n%s", term.waitForText(ctx, "DONE/S, the last", "● "+next.Name+" leads"))
	must(t, leader.Start())
	term.waitForText(ctx, leader.Name+" is back")
	term.sendKeys("q")
	must(t, localcluster.Poll(ctx, 50*time.Millisecond, "top has ended", func() bool {
		_, err := term.tryTmux("has-session")
		return err != nil
	}))
}

// TestTopWithoutColour checks that taskraft top uses no colour if NO_COLOR is set, and that it
// fails if its output is not a terminal.
func TestTopWithoutColour(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ctx := withTimeout(t, time.Minute)
	masters := "TASKRAFT_MASTERS=" + strings.Join(c.Addrs(), ",")
	hasColour := func(env ...string) bool {
		term := startInTmux(t, 80, 24, append(env, masters), c.Binary(), "top")
		term.waitForText(ctx, " leads")
		screen := term.mustTmux("capture-pane", "-p", "-e")
		return strings.Contains(screen, "\x1b[32m") || strings.Contains(screen, "\x1b[38;")
	}
	if !hasColour() {
		t.Error("no colour on a terminal")
	}
	if hasColour("NO_COLOR=1") {
		t.Error("colour in spite of NO_COLOR")
	}
	l := startCLI(ctx, t, c, "top")
	if code := l.waitExitCode(t); code != 2 || !strings.Contains(l.stderr.String(), "terminal") || !strings.Contains(l.stderr.String(), "taskraft cluster status") {
		t.Errorf("into a pipe: exit code %d, %q", code, l.stderr.String())
	}
}
