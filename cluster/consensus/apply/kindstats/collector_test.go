package kindstats

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// testStart is the time of the first entry. It is a whole minute.
var testStart = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()

// testCluster applies commands to a real state machine, and records their events.
type testCluster struct {
	t          testing.TB
	m          *fsm.Machine
	collector  Collector
	index      uint64
	now        int64
	sessionsBy map[string]uint64
}

func newTestCluster(t testing.TB) *testCluster {
	c := &testCluster{t: t, m: fsm.New(), now: testStart, sessionsBy: make(map[string]uint64)}
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetMember{SetMember: &fsmpb.SetMember{Name: "n1", ServerId: "n1/1", Level: fsm.Level}}})
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Finalize{Finalize: &fsmpb.Finalize{Level: uint32(fsm.Level)}}})
	return c
}

func (c *testCluster) apply(cmd *fsmpb.Command) fsm.Result {
	c.t.Helper()
	c.index++
	done := c.m.Apply(c.index, 1, &fsm.Entry{Level: fsm.Level, Term: 1, Now: c.now, Commands: []*fsmpb.Command{cmd}})
	c.collector.Record(leader.AppendSamples(nil, done.Events), c.now)
	if done.Results[0].Outcome != fsm.Accepted {
		c.t.Fatalf("%v: %v", cmd, done.Results[0].Outcome)
	}
	return done.Results[0]
}

// pass lets time pass without an entry.
func (c *testCluster) pass(d time.Duration) { c.now += int64(d) }

func (c *testCluster) tick() {
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Tick{Tick: &fsmpb.Tick{}}})
}

// submit submits a task whose attempts time out after ten hours.
func (c *testCluster) submit(queue, kind string) {
	spec := &fsmpb.TaskSpec{Queue: queue, Kind: kind, Timeout: new(int64(10 * time.Hour))}
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}})
}

// connect opens a session for the worker of a queue, which has the queue's name.
func (c *testCluster) connect(queue string, held ...uint64) {
	open := &fsmpb.OpenSession{Worker: queue, Boot: "b", Slots: fsm.MaxSlots, Queues: []*fsmpb.QueueWeight{{Queue: queue}}, Held: held, Steps: true}
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: open}})
	c.sessionsBy[queue] = c.m.SessionOf(queue).ID
}

// assign starts the next task of a queue.
func (c *testCluster) assign(queue string) *fsm.Task {
	c.t.Helper()
	if c.sessionsBy[queue] == 0 {
		c.connect(queue)
	}
	return c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: c.sessionsBy[queue], N: 1}}}).Tasks[0]
}

func (c *testCluster) start(queue, kind string) *fsm.Task {
	c.t.Helper()
	c.submit(queue, kind)
	return c.assign(queue)
}

func (c *testCluster) complete(t *fsm.Task) {
	items := []*fsmpb.Completion{{Task: t.ID, Fence: t.Fence}}
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: &fsmpb.Complete{Worker: t.Worker, Boot: "b", Items: items}}})
}

func (c *testCluster) fail(t *fsm.Task, f *fsmpb.Failure) {
	f.Task = t.ID
	f.Fence = t.Fence
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Fail{Fail: &fsmpb.Fail{Worker: t.Worker, Boot: "b", Items: []*fsmpb.Failure{f}}}})
}

func (c *testCluster) cancel(t *fsm.Task) {
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{t.ID}}}})
}

func (c *testCluster) loseWorker(queue string) {
	c.apply(&fsmpb.Command{Kind: &fsmpb.Command_ExpireSession{ExpireSession: &fsmpb.ExpireSession{Session: c.sessionsBy[queue]}}})
	delete(c.sessionsBy, queue)
}

// run runs a task that succeeds after the time d.
func (c *testCluster) run(queue, kind string, d time.Duration) {
	t := c.start(queue, kind)
	c.pass(d)
	c.complete(t)
}

func seesAll(string) bool { return true }

func (c *testCluster) report(window time.Duration) Report {
	return c.collector.Report(c.m, Query{Window: window, Visible: seesAll}, c.now)
}

// summary has the figures of a Row that are exact.
type summary struct {
	RunTime, LongestWait                                time.Duration
	Running, Attempts, Waits, Succeeded, Failures, Lost uint64
}

func summarize(rows ...*Row) summary {
	var total Counts
	var running uint64
	for _, row := range rows {
		total.merge(&row.Counts)
		running += row.Running
	}
	return summary{
		RunTime: time.Duration(total.RunSeconds * 1e9).Round(time.Microsecond), LongestWait: total.Wait.Max(), Running: running,
		Attempts: total.Run.Count(), Waits: total.Wait.Count(), Succeeded: total.Succeeded, Failures: total.Failures, Lost: total.Lost,
	}
}

func TestEveryAttemptCountsOnce(t *testing.T) {
	const s = time.Second
	// Each story begins when an attempt that waited for 2 s has run for 10 s.
	for name, tt := range map[string]struct {
		story func(*testCluster, *fsm.Task)
		want  summary
	}{
		"still running": {func(*testCluster, *fsm.Task) {}, summary{RunTime: 10 * s, Running: 1, Waits: 1}},
		"succeeds":      {(*testCluster).complete, summary{RunTime: 10 * s, Attempts: 1, Waits: 1, Succeeded: 1}},
		"fails and is retried": {func(c *testCluster, task *fsm.Task) {
			c.fail(task, &fsmpb.Failure{Error: "no", RetryAfter: int64(time.Minute)})
			c.pass(time.Minute)
			c.tick()
			c.complete(c.assign("q"))
		}, summary{RunTime: 10 * s, Attempts: 2, Waits: 2, Succeeded: 1, Failures: 1}},
		"is stopping": {func(c *testCluster, task *fsm.Task) {
			c.cancel(task)
			c.pass(s)
		}, summary{RunTime: 11 * s, Running: 1, Waits: 1}},
		"is cancelled": {func(c *testCluster, task *fsm.Task) {
			c.cancel(task)
			c.pass(s)
			c.complete(task)
		}, summary{RunTime: 11 * s, Attempts: 1, Waits: 1}},
		"is cancelled and loses its worker": {func(c *testCluster, task *fsm.Task) {
			c.cancel(task)
			c.loseWorker("q")
		}, summary{RunTime: 10 * s, Attempts: 1, Waits: 1}},
		"is lost and starts again": {func(c *testCluster, _ *fsm.Task) {
			c.loseWorker("q")
			c.pass(s)
			c.assign("q")
		}, summary{RunTime: 10 * s, Running: 1, Attempts: 1, Waits: 2, Lost: 1}},
		"is lost and cancelled": {func(c *testCluster, task *fsm.Task) {
			c.loseWorker("q")
			c.pass(2 * time.Minute)
			c.cancel(task)
		}, summary{RunTime: 10 * s, Attempts: 1, Waits: 1, Lost: 1}},
		"is lost and completed": {func(c *testCluster, task *fsm.Task) {
			c.loseWorker("q")
			c.pass(s)
			c.complete(task)
		}, summary{RunTime: 11 * s, Attempts: 1, Waits: 1, Succeeded: 1}},
		"is lost and restored": {func(c *testCluster, task *fsm.Task) {
			c.loseWorker("q")
			c.connect("q", task.Fence)
			c.pass(s)
			c.complete(task)
		}, summary{RunTime: 11 * s, Attempts: 1, Waits: 1, Succeeded: 1}},
		"dies of a failed step": {func(c *testCluster, task *fsm.Task) {
			steps := []*fsmpb.StepDone{{Task: task.ID, Fence: task.Fence, Name: "charge", Error: "declined"}}
			c.apply(&fsmpb.Command{Kind: &fsmpb.Command_Checkpoint{Checkpoint: &fsmpb.Checkpoint{Worker: "q", Boot: "b", Items: steps}}})
			c.fail(task, &fsmpb.Failure{Error: `step "charge" failed: declined`, Permanent: true})
		}, summary{RunTime: 10 * s, Attempts: 1, Waits: 1, Failures: 1}},
		"is suspended": {func(c *testCluster, task *fsm.Task) {
			c.fail(task, &fsmpb.Failure{Park: &fsmpb.Park{Kind: uint32(fsm.StepSleep), Name: "nap", Patience: int64(20 * time.Minute)}})
			c.pass(20 * time.Minute)
			c.tick()
			c.assign("q")
			c.pass(s)
		}, summary{RunTime: 11 * s, Running: 1, Attempts: 1, Waits: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t)
			c.submit("q", "k")
			c.pass(2 * s)
			task := c.assign("q")
			c.pass(10 * s)
			tt.story(c, task)
			tt.want.LongestWait = 2 * s
			if diff := cmp.Diff(tt.want, summarize(c.report(time.Hour).Rows...)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestLongAttemptCountsOnlyWithinTheWindow(t *testing.T) {
	c := newTestCluster(t)
	c.start("q", "slow")
	c.pass(10 * time.Hour)
	c.run("other", "quick", 0)
	row := c.report(5 * time.Minute).Rows[0]
	if got := summarize(row); row.Kind != "slow" || got != (summary{RunTime: 5 * time.Minute, Running: 1}) || row.LongestRunning != 10*time.Hour {
		t.Errorf("while it runs, %q is first with %+v, running for %v", row.Kind, got, row.LongestRunning)
	}
	c.tick() // the attempt times out
	c.pass(time.Minute)
	c.tick() // its grace period has passed
	for _, window := range []time.Duration{5 * time.Minute, time.Hour} {
		row := c.report(window).Rows[0]
		if got := summarize(row); got != (summary{RunTime: window, Attempts: 1, Failures: 1}) || row.Run.Max() != 10*time.Hour+time.Minute {
			t.Errorf("after its timeout, in %v: %+v, and it took %v", window, got, row.Run.Max())
		}
	}
}

// The entries of this test are applied within moments, as in a replay of the log.
func TestWindowFollowsTheTimeOfEntries(t *testing.T) {
	c := newTestCluster(t)
	for range 150 {
		c.run("q", "k", time.Second)
		c.pass(59 * time.Second)
	}
	for _, minutes := range []uint64{1, 5, 60} {
		window := time.Duration(minutes) * time.Minute
		report := c.report(window)
		if got := summarize(report.Rows...); got.Attempts != minutes || report.Covered != window {
			t.Errorf("%v: %+v in %v", window, got, report.Covered)
		}
	}
	c.pass(time.Hour)
	if rows := c.report(time.Hour).Rows; len(rows) > 0 {
		t.Errorf("after an idle hour: %+v", summarize(rows...))
	}
}

func TestCoverageStartsAtTheSnapshot(t *testing.T) {
	c := newTestCluster(t)
	c.run("q", "before", 90*time.Second)
	if got := c.report(time.Hour).Covered; got != 90*time.Second {
		t.Errorf("a new cluster covers %v", got)
	}
	task := c.start("q", "across")
	c.pass(10 * time.Second)
	c.collector.Reset(c.now)
	c.pass(30 * time.Second)
	c.complete(task)
	report := c.report(time.Hour)
	if got := summarize(report.Rows...); report.Covered != 30*time.Second || got != (summary{RunTime: 30 * time.Second, Attempts: 1, Succeeded: 1}) {
		t.Errorf("after a snapshot: %+v in %v", got, report.Covered)
	}
}

func TestFloodOfKindsKeepsTotalsAndSlowKinds(t *testing.T) {
	c := newTestCluster(t)
	c.run("mail", "send", time.Minute)
	slow := c.start("video", "encode")
	c.pass(time.Second)
	c.collector.table.evict(c.now)
	const flood = 5 * maxPairs
	for i := range flood {
		c.run("flood", fmt.Sprint("id-", i), 300*time.Microsecond)
	}
	c.complete(slow) // the table is full, and no eviction is due
	rows := c.report(time.Hour).Rows
	if got := summarize(rows...); got.Succeeded != flood+2 || got.Waits != flood+2 || got.RunTime != 64*time.Second || len(rows) > maxPairs+2 {
		t.Errorf("%d rows with %+v", len(rows), got)
	}
	want := []Key{{Queue: "mail", Kind: "send"}, {Queue: "video", Kind: "encode"}, {Queue: "flood", Overflow: true}}
	if diff := cmp.Diff(want, []Key{rows[0].Key, rows[1].Key, rows[2].Key}); diff != "" {
		t.Error(diff)
	}

	c.pass(2 * time.Hour)
	for i := range maxPairs {
		c.run("new", fmt.Sprint("kind-", i), time.Millisecond)
	}
	for _, row := range c.report(time.Hour).Rows {
		if row.Overflow || row.Queue != "new" {
			t.Fatalf("idle pairs have not made room: %+v", row.Key)
		}
	}
}

func TestOverflowRevealsNoOtherQueue(t *testing.T) {
	c := newTestCluster(t)
	const queues = 2 * maxPairs
	for i := range queues {
		c.run(fmt.Sprint("q", i), "k", time.Millisecond)
	}
	c.start("q1", "running")
	all := c.report(time.Hour)
	if got := summarize(all.Rows...); got.Succeeded != queues || all.Incomplete || len(all.Rows) > maxPairs+maxOverflowRows+2 {
		t.Errorf("all queues: %d rows with %+v, incomplete: %v", len(all.Rows), got, all.Incomplete)
	}
	for i := range queues {
		own := fmt.Sprint("q", i)
		report := c.collector.Report(c.m, Query{Window: time.Hour, Visible: func(queue string) bool { return queue == own }}, c.now)
		for _, row := range report.Rows {
			if row.Queue != own || row.Succeeded > 1 {
				t.Fatalf("a viewer of %s sees %+v with %d attempts", own, row.Key, row.Succeeded)
			}
		}
		if !report.Incomplete {
			t.Fatalf("a viewer of %s is not told of the shared row", own)
		}
	}
}

func TestReportIsBoundedWithManyRunningKinds(t *testing.T) {
	c := newTestCluster(t)
	const running = maxReportRows + 500
	for i := range running {
		c.start("q", fmt.Sprint("id-", i))
	}
	if rows := c.report(time.Hour).Rows; len(rows) > maxReportRows+1 || summarize(rows...).Running != running {
		t.Errorf("%d rows with %+v", len(rows), summarize(rows...))
	}
}

func TestQuantiles(t *testing.T) {
	for _, d := range []time.Duration{0, time.Microsecond, 300 * time.Millisecond, 30 * 24 * time.Hour} {
		var h Histogram
		h.add(int64(d))
		h.add(int64(d))
		if h.Quantile(0.5) != d || h.Quantile(0.99) != d {
			t.Errorf("equal durations of %v have p50 %v and p99 %v", d, h.Quantile(0.5), h.Quantile(0.99))
		}
	}
	var h Histogram
	for i := range 1000 {
		h.add(int64(i+1) * int64(time.Millisecond))
	}
	for _, q := range []float64{0.5, 0.95, 0.99} {
		if got := h.Quantile(q).Seconds(); got < q-0.01 || got > q+0.01 {
			t.Errorf("quantile %v of 1 to 1,000 ms is %v s", q, got)
		}
	}
}

// BenchmarkRecord measures the cost of a task's start and end. The tasks cycle through the pairs,
// which is the worst order.
func BenchmarkRecord(b *testing.B) {
	for _, pairs := range []int{1, 100, maxPairs, 5 * maxPairs} {
		b.Run(fmt.Sprint("pairs=", pairs), func(b *testing.B) {
			const tasks = 5000
			options := make([]*fsm.Options, pairs)
			for i := range options {
				options[i] = &fsm.Options{Queue: fmt.Sprint("queue-", i%50), Kind: fmt.Sprint("kind-", i)}
			}
			var events []fsm.Event
			now := testStart + int64(time.Second)
			for i := range tasks {
				ended := []fsm.EndedAttempt{{Cause: fsm.CauseCompleted, Verb: fsm.VerbComplete, StartedAt: now - int64(i)*1000, At: now}}
				events = append(events,
					fsm.Event{Kind: fsm.TaskAssigned, Fence: 1, Task: &fsm.Task{Options: options[i%pairs], Attempt: &fsm.Attempt{StartedAt: now}, EligibleAt: testStart}},
					fsm.Event{Kind: fsm.TaskFinished, Fence: 1, Task: &fsm.Task{Options: options[i%pairs], Ended: ended}})
			}
			var c Collector
			c.Reset(testStart)
			var samples []leader.Sample
			for b.Loop() {
				samples = leader.AppendSamples(samples[:0], events)
				c.Record(samples, now)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*tasks), "ns/task")
		})
	}
}

// BenchmarkReport measures how long a report holds the state's read lock, when the table is full and
// 10,000 attempts are running.
func BenchmarkReport(b *testing.B) {
	c := newTestCluster(b)
	for range numMinutes {
		for i := range maxPairs {
			c.run(fmt.Sprint("q", i%10), fmt.Sprint("kind-", i), time.Minute/maxPairs)
		}
	}
	for i := range 10_000 {
		c.start(fmt.Sprint("q", i%10), fmt.Sprint("kind-", i%maxPairs))
	}
	for b.Loop() {
		c.report(time.Hour)
	}
}
