package e2e

import (
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestScheduleFiresOnceAcrossLeaderFaults repeatedly kills the leader less than a second before a
// schedule is due. Sometimes it freezes the leader instead, and thaws it after the next election,
// so that two leaders overlap. Each fire time must create exactly one task (S11). These are cases 7
// and 8 of docs/internals/cases.md.
func TestScheduleFiresOnceAcrossLeaderFaults(t *testing.T) {
	t.Parallel()
	const period, faults = 2 * time.Second, 8
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	startWorker(t, c, "w1", c.Addrs(), "--queue", "ticks", "--slots", "4")
	created, err := cl.CreateSchedule(withTimeout(t, time.Minute), client.Schedule{
		Name: "tick", Cron: "@every 2s", Task: commandTask(t, "ticks", "", "sh", "-c", "echo $TASKRAFT_SCHEDULE $TASKRAFT_FIRE_TIME"),
	})
	must(t, err)
	for n := range faults {
		leader, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		early := time.Duration(rand.Int64N(int64(time.Second)))
		tick := time.Now().Add(time.Second).Truncate(period).Add(period)
		sleepFor(t, time.Until(tick.Add(-early)))
		faultName := "killed"
		inject := leader.Kill
		undo := leader.Start
		if n%4 == 3 {
			faultName = "frozen"
			inject = func() error { return leader.Process().Signal(syscall.SIGSTOP) }
			undo = func() error { return leader.Process().Signal(syscall.SIGCONT) }
		}
		must(t, inject())
		_, err = c.NextLeader(withTimeout(t, time.Minute), leader)
		must(t, err)
		t.Logf("%s %v before the time, the next leader served %v after it", faultName, early.Round(time.Millisecond), time.Since(tick).Round(time.Millisecond))
		must(t, undo())
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
		ctx := withTimeout(t, time.Minute)
		must(t, localcluster.Poll(ctx, 20*time.Millisecond, "the schedule has fired for that time", func() bool {
			tasks, _, err := cl.ListPage(ctx, "", 1, "", client.WithLinearizable())
			must(t, err)
			return len(tasks) > 0 && !tasks[0].GetFireTime().AsTime().Before(tick)
		}))
	}
	sleepFor(t, period)
	_, err = cl.PauseSchedule(withTimeout(t, time.Minute), "tick")
	must(t, err)
	checkOneTaskPerFireTime(t, cl, created.Schedule.GetNextTimes()[0].AsTime(), period, faults)
	_, _, err = c.Digest(withTimeout(t, time.Minute))
	must(t, err)
}

// checkOneTaskPerFireTime checks that every fire time from first on has created exactly one task,
// and that each task's program received its fire time.
func checkOneTaskPerFireTime(t *testing.T, cl *client.Client, first time.Time, period time.Duration, minCount int) {
	t.Helper()
	var times []time.Time
	for task, err := range cl.List(withTimeout(t, time.Minute), "", client.WithLinearizable()) {
		must(t, err)
		times = append(times, task.GetFireTime().AsTime())
		done, err := cl.Wait(withTimeout(t, time.Minute), task.GetId())
		must(t, err)
		want := "tick " + task.GetFireTime().AsTime().Format(time.RFC3339) + "\n"
		if got, err := commandStdout(done); err != nil || got != want {
			t.Errorf("task %d printed %q (%v), want %q", task.GetId(), got, err, want)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	for i, at := range times {
		if want := first.Add(time.Duration(i) * period); !at.Equal(want) {
			t.Fatal(invariant.Violation("S11", "nominal time %d is %v, want %v: %v", i, at, want, times))
		}
	}
	if len(times) < minCount {
		t.Errorf("only %d times passed", len(times))
	}
	t.Logf("%d nominal times from %v on, one task each", len(times), first)
}
