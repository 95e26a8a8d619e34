package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestResourceLimitsHoldAcrossLeaderKills checks that no worker exceeds its resources while the
// leader is killed repeatedly. The tasks request one GPU, two GPUs or some memory, and their
// scripts log each acquisition and release.
func TestResourceLimitsHoldAcrossLeaderKills(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, id := range []string{"w1", "w2"} {
		startWorker(t, c, id, c.Addrs(), "--slots", "8", "--has", "gpu=2", "--has", "mem=4GiB")
	}
	cl := newClient(t, c.Addrs())
	usageLog := filepath.Join(c.Dir(), "took")
	var ids []uint64
	for range 40 {
		for _, needs := range []map[string]uint64{{"gpu": 1}, {"gpu": 2}, {"mem": 3 << 30}, {"gpu": 1, "mem": 1 << 30}, nil} {
			task := shellTask(t, "default", usageLoggingScript(usageLog, needs))
			task.Needs = needs
			r, err := cl.Submit(withTimeout(t, time.Minute), task)
			must(t, err)
			ids = append(ids, r.ID)
		}
	}
	for range 3 {
		sleepFor(t, 500*time.Millisecond)
		leader, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		killAndRestart(t, c, leader)
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
	}
	for _, id := range ids {
		got, err := cl.Wait(withTimeout(t, 2*time.Minute), id)
		must(t, err)
		if got.GetState() != taskraftv1.TaskState_SUCCEEDED {
			t.Errorf("task %d is %v: %s %s", id, got.GetState(), got.GetError(), got.GetResult())
		}
	}
	must(t, c.StopWorkers())
	peak := readPeakUsage(t, usageLog)
	for _, id := range []string{"w1", "w2"} {
		if gpu, mem := peak[id+" gpu"], peak[id+" mem"]; gpu != 2 || mem < 3<<30 || mem > 4<<30 {
			t.Errorf("%s had up to %d of 2 cards and %d bytes of 4 GiB in use: %v", id, gpu, mem, peak)
		}
	}
	if _, _, err := c.Digest(withTimeout(t, time.Minute)); err != nil {
		t.Error(invariant.Violation("C1", "the masters' tables: %v", err))
	}
}

// usageLoggingScript returns a shell script that appends one line to file for each resource in
// needs, sleeps briefly, and then appends the same lines with negative amounts.
func usageLoggingScript(file string, needs map[string]uint64) string {
	var acquire, release strings.Builder
	for name, n := range needs {
		fmt.Fprintf(&acquire, "echo $TASKRAFT_WORKER %s %d >> %s; ", name, n, file)
		fmt.Fprintf(&release, "; echo $TASKRAFT_WORKER %s -%d >> %s", name, n, file)
	}
	return acquire.String() + "sleep 0.05" + release.String()
}

// readPeakUsage reads a file written by usageLoggingScript, and returns the peak concurrent usage,
// keyed by "WORKER RESOURCE". It fails the test if a resource was not released.
func readPeakUsage(t *testing.T, file string) map[string]int {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	inUse, peak := make(map[string]int), make(map[string]int)
	for line := range strings.Lines(string(text)) {
		i := strings.LastIndexByte(line, ' ')
		n, err := strconv.Atoi(strings.TrimSpace(line[i+1:]))
		must(t, err)
		inUse[line[:i]] += n
		peak[line[:i]] = max(peak[line[:i]], inUse[line[:i]])
	}
	for resource, n := range inUse {
		if n != 0 {
			t.Errorf("%d of %s were not given back", n, resource)
		}
	}
	return peak
}

// TestResourcesExampleInRoutingPage runs the example in docs/guides/routing.md. It then checks that
// the CLI names the missing resource when a task requests more than any worker has.
func TestResourcesExampleInRoutingPage(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	startWorker(t, c, "w1", c.Addrs(), "--has", "gpu=2,mem=64GiB")
	cl := newClient(t, c.Addrs())
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 20*time.Millisecond, "the worker is there", func() bool {
		all, err := cl.Workers(t.Context(), false)
		return err == nil && len(all) == 1
	}))
	runPageBlockOnCluster(t, c, "docs/guides/routing.md")

	r, err := cl.Submit(t.Context(), client.Task{Kind: "command", Needs: map[string]uint64{"gpu": 3}})
	must(t, err)
	for _, args := range [][]string{{"task", "get", strconv.FormatUint(r.ID, 10)}, {"queue", "get", "default"}, {"cluster", "health"}} {
		if out, _ := runCLI(t, c, args...); !strings.Contains(out, "amount gpu=3") {
			t.Errorf("taskraft %s does not say what is missing:\n%s", strings.Join(args, " "), out)
		}
	}
}
