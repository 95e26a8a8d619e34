package fsm

import (
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// newMachineWithBacklog returns a state machine at the given feature level, with ready tasks that
// are spread over the given number of concurrency keys.
func newMachineWithBacklog(tb testing.TB, level uint32, tasks, keys int) *testMachine {
	w := newTestMachine(tb)
	w.apply(memberCmd(&fsmpb.SetMember{Name: "n1", Level: Level}), finalizeCmd(level))
	for at := 0; at < tasks; at += MaxBatch {
		w.do(submitCmd(keyedSpecs(at, min(MaxBatch, tasks-at), keys)...))
	}
	return w
}

func keyedSpecs(first, n, keys int) (specs []*fsmpb.TaskSpec) {
	for i := range n {
		specs = append(specs, &fsmpb.TaskSpec{ConcurrencyKey: strconv.Itoa((first + i) % keys)})
	}
	return specs
}

// stageKeyed stages a batch of tasks with concurrency keys, and returns the command that commits
// it.
func (w *testMachine) stageKeyed(tasks int) *fsmpb.Command {
	id := w.do(openBatchCmd(new(fsmpb.BatchSpec))).Batch
	for at := 0; at < tasks; at += MaxBatch {
		w.do(stageCmd(&fsmpb.StageBatch{Batch: id, Offset: uint64(at), Tasks: keyedSpecs(at, MaxBatch, 100)}))
	}
	return commitCmd(id, uint64(tasks), 1)
}

// BenchmarkLongEntry measures the longest entries (S36), each with 100,000 tasks.
func BenchmarkLongEntry(b *testing.B) {
	const n = MaxStagedTasks
	run := func(name string, prepare func(*testing.B) (*testMachine, *fsmpb.Command)) {
		b.Run(name, func(b *testing.B) {
			for range b.N {
				b.StopTimer()
				w, c := prepare(b)
				b.StartTimer()
				if o := w.do(c).Outcome; o != Accepted {
					b.Fatal(o)
				}
				b.ReportMetric(float64(w.m.TaskAccesses()), "records")
			}
		})
	}
	for _, keys := range []int{100, n} {
		run("ordered/keys="+strconv.Itoa(keys), func(b *testing.B) (*testMachine, *fsmpb.Command) {
			return newMachineWithBacklog(b, Level, n, keys), queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{Ordered: new(uint32(Ordered))}})
		})
		run("share/keys="+strconv.Itoa(keys), func(b *testing.B) (*testMachine, *fsmpb.Command) {
			return newMachineWithBacklog(b, Level, n, keys), queueCmd(&fsmpb.SetQueue{Settings: &fsmpb.QueueSettings{Share: new(true)}})
		})
	}
	run("commit", func(b *testing.B) (*testMachine, *fsmpb.Command) {
		w := newMachineWithBacklog(b, Level, 0, 0)
		return w, w.stageKeyed(n)
	})
	run("last task of a batch", func(b *testing.B) (*testMachine, *fsmpb.Command) {
		w := newMachineWithBacklog(b, Level, 0, 0)
		w.do(w.stageKeyed(n))
		return w, cancelCmd("", n)
	})
	run("level 5", func(b *testing.B) (*testMachine, *fsmpb.Command) {
		return newMachineWithLevel4FanOuts(b, n/MaxBatch), finalizeCmd(5)
	})
}

// newMachineWithLevel4FanOuts returns a state machine at level 4 with n workflows, each of which
// has a limited fan-out of MaxBatch child tasks.
func newMachineWithLevel4FanOuts(tb testing.TB, n int) *testMachine {
	w := newMachineWithBacklog(tb, 4, n, n)
	w.do(openCmd(&fsmpb.OpenSession{Worker: "w01", Boot: "a", Steps: true, Slots: MaxSlots}))
	for _, t := range w.do(assignCmd(1, uint32(n))).Tasks {
		w.do(failCmd("w01", &fsmpb.Failure{Task: t.ID, Fence: t.Fence, Suspend: &fsmpb.Suspend{Start: fanOutCalls(MaxBatch, 2, &fsmpb.TaskSpec{})}}))
	}
	return w
}

func TestTheUpgradeOfFanOutsContinuesInLaterEntries(t *testing.T) {
	const callers = 5
	w := workflowTest{newMachineWithLevel4FanOuts(t, callers), t}
	w.do(finalizeCmd(5))
	if w.m.TaskAccesses() > 2*MaxTransitions {
		t.Errorf("the upgrade has touched %d records (S36)", w.m.TaskAccesses())
	}
	w.succeed(callers+1, "")
	w.m = mustRestore(t, snapshotBytes(t, w.m))
	w.advance(0)
	w.wantState(callers+3, Ready)
	w.wantState(callers+4, Scheduled)
}

func TestALargeQueueIsNotRearranged(t *testing.T) {
	w := newMachineWithBacklog(t, Level, MaxRearranged+1, MaxRearranged+1)
	for s, want := range map[*fsmpb.QueueSettings]Outcome{
		{Ordered: new(uint32(Ordered))}:                 BacklogTooLarge,
		{Share: new(true)}:                              BacklogTooLarge,
		{Share: new(false), MaxRunning: new(uint32(1))}: Accepted,
	} {
		if o := w.do(queueCmd(&fsmpb.SetQueue{Settings: s})).Outcome; o != want {
			t.Errorf("%v: %v, want %v", s, o, want)
		}
	}
}
