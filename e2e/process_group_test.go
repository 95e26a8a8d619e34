package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestCancelKillsTheProcessGroup cancels a program whose processes ignore SIGTERM. The program and
// all its children must have exited by the time the task is CANCELLED. This is case 23 of
// docs/internals/cases.md.
func TestCancelKillsTheProcessGroup(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ctx := withTimeout(t, 2*time.Minute)
	startWorker(t, c, "w1", c.Addrs())
	cl := newClient(t, c.Addrs())
	pids := filepath.Join(c.Dir(), "pids")
	script := fmt.Sprintf(`trap '' TERM
sh -c 'trap "" TERM; echo $$ >> %[1]s; while :; do sleep 1; done' &
sh -c 'echo $$ >> %[1]s; exec sleep 1000' &
echo $$ >> %[1]s
while :; do sleep 1; done`, pids)
	task := shellTask(t, "default", script)
	task.Timeout = time.Minute
	r, err := cl.Submit(ctx, task)
	must(t, err)
	var group []int
	must(t, localcluster.Poll(ctx, 10*time.Millisecond, "three processes", func() bool {
		text, _ := os.ReadFile(pids)
		group = nil
		for word := range strings.FieldsSeq(string(text)) {
			pid, err := strconv.Atoi(word)
			must(t, err)
			group = append(group, pid)
		}
		return len(group) == 3
	}))
	for _, pid := range group {
		if !isProcessRunning(pid) {
			t.Fatalf("process %d does not run", pid)
		}
	}
	outcome, _, err := cl.Cancel(ctx, r.ID, "enough")
	must(t, err)
	if outcome != taskraftv1.Outcome_ACCEPTED {
		t.Errorf("cancel: %v", outcome)
	}
	got, err := cl.Wait(ctx, r.ID)
	must(t, err)
	if got.GetState() != taskraftv1.TaskState_CANCELLED || got.GetReason() != "enough" {
		t.Errorf("the task is %v, %q", got.GetState(), got.GetReason())
	}
	for _, pid := range group {
		if isProcessRunning(pid) {
			t.Errorf("process %d outlives its task", pid)
		}
	}
}

// isProcessRunning reports whether a process exists and is not a zombie.
func isProcessRunning(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, state, _ := strings.Cut(string(stat), ") ")
	return !strings.HasPrefix(state, "Z")
}

// TestMastersExitWhenDevIsKilled checks that no master survives a SIGKILL of taskraft dev.
func TestMastersExitWhenDevIsKilled(t *testing.T) {
	dir := t.TempDir()
	ctx := withTimeout(t, 2*time.Minute)
	for range 3 { // repeated, because a failure would depend on thread scheduling
		dev, err := localcluster.Start(localcluster.Spec{
			Name: "dev", Path: binary, Args: []string{"dev", "--masters", "3", "--workers", "0", "--keep", dir}, Log: filepath.Join(scratchDir, "dev.log"),
		})
		must(t, err)
		countMasters := func() (n int) {
			lines, _ := filepath.Glob("/proc/[0-9]*/cmdline")
			for _, line := range lines {
				if text, _ := os.ReadFile(line); strings.Contains(string(text), "\x00master\x00") && strings.Contains(string(text), dir) {
					n++
				}
			}
			return n
		}
		must(t, localcluster.Poll(ctx, 10*time.Millisecond, "three masters", func() bool { return countMasters() == 3 && strings.Contains(dev.LogTail(4<<10), "submit") }))
		must(t, dev.Kill())
		must(t, localcluster.Poll(ctx, 10*time.Millisecond, "no masters", func() bool { return countMasters() == 0 }))
	}
}
