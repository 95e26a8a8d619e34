package e2e

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// faultRecord describes one injected fault and its timing.
type faultRecord struct {
	kind         string
	start, end   time.Time     // end is when the faulted master had rejoined
	failoverTime time.Duration // time until another master served as leader
}

// TestFailover kills, stops and freezes the leader, and kills workers, under a continuous load of
// submits and completions. No acknowledged task may be lost, be completed twice or have a wrong
// result, and all masters must end with the same state.
func TestFailover(t *testing.T) {
	c := newCluster(t)
	for i := range 3 {
		startWorker(t, c, fmt.Sprintf("w%d", i+1), c.Addrs(), "--queue", "load", "--slots", "4")
	}
	l := startLoad(t, c.Addrs(), "load", 10*time.Millisecond)
	tally := localcluster.NewTally()
	var faults []faultRecord
	inject := func(kind string, f func(*testing.T, *localcluster.Cluster, *localcluster.Master)) {
		t.Helper()
		awaitProgress(t, c, tally)
		leader, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		record := faultRecord{kind: kind, start: time.Now()}
		failoverTime := make(chan time.Duration, 1)
		go func() { failoverTime <- measureFailover(t, c, leader) }()
		f(t, c, leader)
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
		record.end, record.failoverTime = time.Now(), <-failoverTime
		faults = append(faults, record)
	}
	for range 10 { // baseline: the gaps that occur on this machine without a fault
		awaitProgress(t, c, tally)
		start := time.Now()
		sleepFor(t, 300*time.Millisecond)
		faults = append(faults, faultRecord{kind: "nothing, for comparison", start: start, end: time.Now()})
	}
	for range 10 {
		inject("kill -9 of the leader", killAndRestart)
	}
	before := l.failureCount()
	for range 5 {
		inject("SIGTERM to the leader", stopAndRestart)
	}
	if n := l.failureCount() - before; n > 0 {
		t.Errorf("%d client calls failed while leaders were stopped with SIGTERM, want none", n)
	}
	inject("SIGSTOP of the leader for 3 s", freezeAndThaw)
	t.Run("worker killed and restarted", func(t *testing.T) { checkWorkerKill(t, c, true) })
	t.Run("worker killed for good", func(t *testing.T) { checkWorkerKill(t, c, false) })
	awaitProgress(t, c, tally)
	l.finish(t)
	l.checkResults(t, c, tally, nil)
	must(t, c.StopWorkers())
	index, digest, err := c.Digest(withTimeout(t, time.Minute))
	if err != nil {
		t.Error(invariant.Violation("C1", "the masters' tables: %v", err))
	}
	t.Logf("%d tasks acknowledged and completed once; outcomes in the journals: %v", len(l.want), tally.Outcomes())
	t.Logf("all three tables have digest %s at index %d", digest, index)
	logFaultTimings(t, faults, tally)
}

// awaitProgress waits until the workers' journals show a hundred more completions, and adds them to
// tally.
func awaitProgress(t *testing.T, c *localcluster.Cluster, tally *localcluster.Tally) {
	t.Helper()
	target := tally.Completed() + 100
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 10*time.Millisecond, "100 more tasks are completed", func() bool {
		lines, err := c.Settled()
		must(t, err)
		tally.Add(lines...)
		return tally.Completed() >= target
	}))
}

// measureFailover waits until a master other than old serves as leader in a later term, and returns
// the elapsed time.
func measureFailover(t *testing.T, c *localcluster.Cluster, old *localcluster.Master) time.Duration {
	start := time.Now()
	if _, err := c.NextLeader(withTimeout(t, time.Minute), old); err != nil {
		t.Error(err)
	}
	return time.Since(start)
}

func killAndRestart(t *testing.T, c *localcluster.Cluster, leader *localcluster.Master) {
	t.Helper()
	must(t, leader.Kill())
	_, err := c.NextLeader(withTimeout(t, time.Minute), leader)
	must(t, err)
	must(t, leader.Start())
}

func stopAndRestart(t *testing.T, _ *localcluster.Cluster, leader *localcluster.Master) {
	t.Helper()
	must(t, leader.Stop())
	if exit := leader.Process().Exit(); exit != "exit status 0" {
		t.Errorf("%s after SIGTERM: %s, want exit status 0", leader.Name, exit)
	}
	must(t, leader.Start())
}

func freezeAndThaw(t *testing.T, _ *localcluster.Cluster, leader *localcluster.Master) {
	t.Helper()
	must(t, leader.Process().Signal(syscall.SIGSTOP))
	sleepFor(t, 3*time.Second)
	must(t, leader.Process().Signal(syscall.SIGCONT))
}

// checkWorkerKill kills a worker while it runs a task. The task must run again: immediately if the
// worker restarts under the same id, and otherwise after its session has expired. The attempt must
// count as a crash, not as a failure. This is case 6 of docs/internals/cases.md.
func checkWorkerKill(t *testing.T, c *localcluster.Cluster, restart bool) {
	ctx := withTimeout(t, 2*time.Minute)
	queue := fmt.Sprintf("slow-%t", restart)
	cl := newClient(t, c.Addrs())
	victim := startWorker(t, c, "victim-"+queue, c.Addrs(), "--queue", queue, "--slots", "1")
	receipt, err := cl.Submit(ctx, commandTask(t, queue, "", "sh", "-c", "sleep 1; echo done"))
	must(t, err)
	first := awaitRunning(t, cl, receipt.ID, 0)
	must(t, victim.Kill())
	killed := time.Now()
	id := "heir-" + queue
	if restart {
		id = victim.ID
	}
	successor := startWorker(t, c, id, c.Addrs(), "--queue", queue, "--slots", "1")
	second := awaitRunning(t, cl, receipt.ID, first.GetAttempt().GetFence())
	t.Logf("its task ran again %v after the kill", time.Since(killed).Round(time.Millisecond))
	task, err := cl.Wait(ctx, receipt.ID)
	must(t, err)
	if got, err := commandStdout(task); err != nil || got != "done\n" {
		t.Errorf("the task printed %q (%v), want done", got, err)
	}
	if second.GetAttempt().GetFence() <= first.GetAttempt().GetFence() {
		t.Error(invariant.Violation("S6", "fence %d after %d, want a greater one", second.GetAttempt().GetFence(), first.GetAttempt().GetFence()))
	}
	if task.GetFailures() != 0 {
		t.Error(invariant.Violation("S8", "the crash counts as %d failures, want 0", task.GetFailures()))
	}
	if len(task.GetEnded()) == 0 || !slices.Contains([]string{"taken_over", "expired"}, task.GetEnded()[0].GetCause()) {
		t.Errorf("ended attempts %v, want the first taken over or expired", task.GetEnded())
	}
	must(t, successor.Stop(time.Minute))
}

// logFaultTimings logs, for each kind of fault, the longest gap between two completions around the
// fault, and the time until another leader served.
func logFaultTimings(t *testing.T, faults []faultRecord, tally *localcluster.Tally) {
	t.Helper()
	gaps := make(map[string][]time.Duration)
	leaders := make(map[string][]time.Duration)
	var kinds []string
	for _, f := range faults {
		if gaps[f.kind] == nil {
			kinds = append(kinds, f.kind)
		}
		gaps[f.kind] = append(gaps[f.kind], tally.Gap(f.start, f.end))
		leaders[f.kind] = append(leaders[f.kind], f.failoverTime)
	}
	t.Log("under load, in ms:              times  longest gap in completions  until the next leader")
	for _, kind := range kinds {
		t.Logf("  %-30s %4d  %s  %s", kind, len(gaps[kind]), formatPercentiles(gaps[kind]), formatPercentiles(leaders[kind]))
	}
}

func formatPercentiles(d []time.Duration) string {
	slices.Sort(d)
	return fmt.Sprintf("p50 %5d  max %5d       ", d[len(d)/2].Milliseconds(), d[len(d)-1].Milliseconds())
}
