package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestSelfFenceStopsProgramWithinTTL freezes all masters while a task of a self-fencing queue is
// running. The program must stop within the worker's TTL. After the masters are thawed, the task
// must run again without counting a failure.
func TestSelfFenceStopsProgramWithinTTL(t *testing.T) {
	const ttl = 3 * time.Second
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 2*time.Minute)
	_, err := cl.UpdateQueue(ctx, "alone", client.QueueSettings{SelfFence: true})
	must(t, err)
	startWorker(t, c, "w1", c.Addrs(), "--queue", "alone", "--ttl", ttl.String())
	file := filepath.Join(c.Dir(), "signs")
	r, err := cl.Submit(ctx, shellTask(t, "alone", "trap '' TERM; while :; do date +%s%N >> "+file+"; sleep 0.05; done"))
	must(t, err)
	first := awaitRunning(t, cl, r.ID, 0)
	lastActivity := func() time.Time {
		text, _ := os.ReadFile(file)
		words := strings.Fields(string(text))
		if len(words) == 0 {
			return time.Time{}
		}
		ns, err := strconv.ParseInt(words[len(words)-1], 10, 64)
		must(t, err)
		return time.Unix(0, ns)
	}
	must(t, localcluster.Poll(ctx, 10*time.Millisecond, "a sign of the program", func() bool { return !lastActivity().IsZero() }))
	for _, m := range c.Masters() {
		must(t, m.Process().Signal(syscall.SIGSTOP))
	}
	frozenAt := time.Now()
	sleepFor(t, ttl+time.Second)
	last := lastActivity()
	t.Logf("the last sign of the program came %v after the masters had frozen", last.Sub(frozenAt).Round(time.Millisecond))
	if last.After(frozenAt.Add(ttl)) {
		t.Errorf("the program ran on for longer than its worker's TTL of %v", ttl)
	}
	for _, m := range c.Masters() {
		must(t, m.Process().Signal(syscall.SIGCONT))
	}
	again := awaitRunning(t, cl, r.ID, first.GetAttempt().GetFence())
	if again.GetFailures() != 0 {
		t.Errorf("%d failures are counted: %v", again.GetFailures(), again.GetEnded())
	}
	_, _, err = cl.Cancel(ctx, r.ID, "seen enough")
	must(t, err)
}
