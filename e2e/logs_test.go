package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestLogsAfterALeaderKill reads the output of tasks after the leader that received it has been
// killed. For a running task, the worker sends the output again. For the finished tasks the worker
// is killed too, so only the replicated state and the stored complete output remain.
func TestLogsAfterALeaderKill(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ctx := withTimeout(t, time.Minute)
	w := startWorker(t, c, "w1", c.Addrs())
	run := func(args ...string) (out, errOut string, code int) {
		t.Helper()
		l := startCLI(ctx, t, c, args...)
		code = l.waitExitCode(t)
		return l.stdout.String(), withoutWaitNotice(l.stderr.String()), code
	}
	submit := func(args ...string) string {
		t.Helper()
		out, errOut, code := run(append([]string{"submit", "--max-attempts", "1"}, args...)...)
		if code != 0 {
			t.Fatalf("submit %q: %d, %s", args, code, errOut)
		}
		return strings.TrimSpace(out)
	}
	if _, errOut, code := run("queue", "set", "default", "--keep-output", "0B"); code != 0 {
		t.Fatal(errOut)
	}
	gate := filepath.Join(c.Dir(), "gate")
	runningTask := submit("--", "sh", "-c", fmt.Sprintf(`echo begun; while [ ! -e '%s' ]; do sleep 0.01; done; echo done`, gate))
	long := submit("--complete-output", "--", "sh", "-c", "seq 20000; echo why >&2; exit 3")
	unstored := submit("--", "sh", "-c", "seq 20000; echo why >&2; exit 3")
	stopped := submit("--timeout", "2s", "--", "sh", "-c", "echo started; sleep 60")
	for _, id := range []string{long, unstored, stopped} {
		if _, errOut, code := run("task", "wait", id); code != 3 {
			t.Fatalf("task %s: %d, %s", id, code, errOut)
		}
	}
	followed := startCLI(ctx, t, c, "task", "logs", "-f", runningTask)
	followed.awaitOutput(ctx, t, "begun\n")

	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	_, err = c.NextLeader(ctx, leader)
	must(t, err)
	if out, errOut, code := run("task", "logs", runningTask); out != "begun\n" || code != 0 {
		t.Errorf("of the task that runs: %q, %q, exit code %d", out, errOut, code)
	}
	must(t, os.WriteFile(gate, nil, 0o600))
	if code := followed.waitExitCode(t); code != 0 || followed.stdout.String() != "begun\ndone\n" {
		t.Errorf("followed: %q, %q, exit code %d", followed.stdout.String(), followed.stderr.String(), code)
	}

	must(t, w.Kill())
	if _, errOut, code := run("cluster", "transfer"); code != 0 {
		t.Fatal(errOut)
	}
	out, errOut, code := run("task", "logs", long)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if code != 0 || lines[len(lines)-1] != "20000" || strings.Contains(out, "exit_code") {
		t.Errorf("of the failed task: exit code %d, the end is %.100q", code, lines[max(len(lines)-3, 0):])
	}
	totalBytes := 0
	for i := range 20000 {
		totalBytes += len(fmt.Sprintln(i + 1))
	}
	if len(out) != totalBytes || errOut != "why\n" {
		t.Errorf("of the failed task: %d of %d bytes, and %q on stderr", len(out), totalBytes, errOut)
	}
	out, errOut, code = run("task", "logs", unstored)
	lost := fmt.Sprintf("taskraft: %d bytes before this are lost\nwhy\n", totalBytes-len(out))
	if code != 1 || !strings.HasSuffix(out, "\n20000\n") || !strings.HasPrefix(errOut, lost) {
		t.Errorf("of the task whose output is not stored: exit code %d, got %q on stderr, want %q", code, errOut, lost)
	}
	if out, errOut, code := run("task", "logs", stopped); out != "started\n" || code != 0 {
		t.Errorf("of the task that ran too long: %q, %q, exit code %d", out, errOut, code)
	}
	if out, errOut, code := run("task", "logs", runningTask); out != "begun\ndone\n" || code != 0 {
		t.Errorf("of the task that succeeded: %q, %q, exit code %d", out, errOut, code)
	}
}

// TestGrepFindsEveryLineOnAMasterThatWasDown runs many short commands while one master is down.
// Together they write faster than a worker's stream allows. That master then becomes the leader,
// and must find every line.
func TestGrepFindsEveryLineOnAMasterThatWasDown(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ctx := withTimeout(t, 2*time.Minute)
	run := func(args ...string) string {
		t.Helper()
		l := startCLI(ctx, t, c, args...)
		if code := l.waitExitCode(t); code != 0 {
			t.Fatalf("%q: exit code %d: %s", args, code, l.stderr.String())
		}
		return l.stdout.String()
	}
	downMaster, err := c.Leader(ctx)
	must(t, err)
	must(t, downMaster.Kill())
	_, err = c.NextLeader(ctx, downMaster)
	must(t, err)
	startWorker(t, c, "w1", c.Addrs())
	const tasks = 300
	run("submit", "--wait", "--count", fmt.Sprint(tasks), "--", "sh", "-c", "seq 5000")
	// storing this complete output makes the leader flush its buffered output
	run("submit", "--wait", "--", "sh", "-c", "yes | head -n 50000")
	must(t, downMaster.Start())
	for startCLI(ctx, t, c, "cluster", "transfer", downMaster.Name).waitExitCode(t) != 0 { // fails until the master has caught up
		must(t, ctx.Err())
	}
	for {
		l := startCLI(ctx, t, c, "task", "logs", "--grep", "4999", "--limit", "0")
		code := l.waitExitCode(t)
		if strings.Contains(l.stderr.String(), "not caught up") {
			continue
		}
		if n := strings.Count(l.stdout.String(), "\n"); code != 0 || n != tasks {
			t.Errorf("%d of %d lines, exit code %d: %s", n, tasks, code, l.stderr.String())
		}
		return
	}
}
