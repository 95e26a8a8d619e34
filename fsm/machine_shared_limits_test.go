package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// callerWithToken creates a token, and returns a function that marks a command as sent with that
// token.
func callerWithToken(w *testMachine, name string) func(*fsmpb.Command) *fsmpb.Command {
	w.do(tokenCmd(&fsmpb.SetToken{Name: name, Rights: []string{"admin"}, Secrets: []*fsmpb.TokenSecret{newTestSecret(name, 0)}}))
	token := w.m.Tokens().Named(name)
	return func(c *fsmpb.Command) *fsmpb.Command {
		c.Token, c.TokenRevision = token.Number, token.Revision
		return c
	}
}

func TestSchedulesLeaveRoomForOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	schedule := func(name, queue string) *fsmpb.Command {
		return scheduleCmd(&fsmpb.SetSchedule{Schedule: name, Task: &fsmpb.TaskSpec{Queue: queue}})
	}
	for level, forOthers := range map[uint32]Outcome{5: SchedulesFull, 6: Accepted} {
		w := newMachineAtLevel(t, level)
		greedy := callerWithToken(w, "greedy")
		other := callerWithToken(w, "other")
		for i := range MaxSchedules {
			if r := w.do(greedy(schedule(fmt.Sprint(i), "a"))); r.Outcome != Accepted {
				t.Fatalf("level %d, schedule %d: %v", level, i, r.Outcome)
			}
		}
		var got []Outcome
		for _, c := range []*fsmpb.Command{greedy(schedule("w", "b")), other(schedule("x", "a")), other(schedule("y", "b")), schedule("z", "b")} {
			got = append(got, w.do(c).Outcome)
		}
		if want := []Outcome{SchedulesFull, SchedulesFull, forOthers, forOthers}; !slices.Equal(got, want) {
			t.Errorf("level %d: the same token, the same queue, another token and none: %v, want %v", level, got, want)
		}
		checkMachine(t, w.m)
	}
}

func TestStagedDataLeavesRoomForOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	payload := make([]byte, 1<<20-1<<10)
	for level, want := range map[uint32][]uint64{5: {256, 0, 0, 0, 0}, 6: {256, 0, 0, 128, 64}} {
		w := newMachineAtLevel(t, level)
		greedy := callerWithToken(w, "greedy")
		other := callerWithToken(w, "other")
		// fill returns how many chunks of almost 1 MiB a new batch can stage. It bypasses the
		// codec, so that the chunks share their payload.
		fill := func(as func(*fsmpb.Command) *fsmpb.Command, queue string) (chunks uint64) {
			batch := w.do(as(openBatchCmd(new(fsmpb.BatchSpec)))).Batch
			for ; ; chunks++ {
				c := as(stageCmd(&fsmpb.StageBatch{Batch: batch, Offset: chunks, Tasks: []*fsmpb.TaskSpec{{Queue: queue, Payload: payload}}}))
				w.index++
				applied := w.m.Apply(w.index, 1, &Entry{Level: 1, Term: 1, Now: w.now, Commands: []*fsmpb.Command{c}})
				if applied.Results[0].Outcome != Accepted {
					return chunks
				}
			}
		}
		tokenless := func(c *fsmpb.Command) *fsmpb.Command { return c }
		got := []uint64{fill(greedy, "a"), fill(greedy, "b"), fill(other, "a"), fill(other, "b"), fill(tokenless, "c")}
		if !slices.Equal(got, want) {
			t.Errorf("level %d: staged %v MiB, want %v", level, got, want)
		}
		w.advance(KeepStaging)
		if x := &w.m.batches; len(x.stagedByQueue)+len(x.stagedByCreator) > 0 {
			t.Errorf("level %d: %v and %v are left", level, x.stagedByQueue, x.stagedByCreator)
		}
	}
}

func TestUnfinishedBatchesLeaveRoomForOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	w := newMachineAtLevel(t, 5)
	for range MaxBatches / 1000 {
		w.apply(slices.Repeat([]*fsmpb.Command{submitBatchCmd(new(fsmpb.BatchSpec), &fsmpb.TaskSpec{Queue: "stuck"})}, 1000)...)
	}
	if r := w.do(submitBatchCmd(new(fsmpb.BatchSpec))); r.Outcome != BatchesFull {
		t.Errorf("one more at level 5: %v", r.Outcome)
	}
	w.raiseLevel()
	finished := w.do(submitBatchCmd(new(fsmpb.BatchSpec))).Batch
	if r := w.do(submitBatchCmd(new(fsmpb.BatchSpec))); r.Outcome != Accepted || w.m.Batch(finished) == nil {
		t.Errorf("two more at level 6: %v, and the first is %+v", r.Outcome, w.m.Batch(finished))
	}
}

func TestSmallCancellationOvertakesPurges(t *testing.T) {
	for level, want := range map[uint32]Outcome{5: SweepsFull, 6: Accepted} {
		w := newMachineAtLevel(t, level)
		for range 10 {
			w.do(submitCmd(benchSpecs(1000)...))
		}
		id := w.do(submitCmd(&fsmpb.TaskSpec{Queue: "other"})).IDs[0]
		purges := slices.Repeat([]*fsmpb.Command{sweepCmd(&fsmpb.Sweep{What: &fsmpb.TaskFilter{Last: id - 1}})}, MaxSweeps+1)
		small := sweepCmd(&fsmpb.Sweep{What: &fsmpb.TaskFilter{Queue: "other"}})
		results := w.apply(append(purges, small)...).Results[MaxSweeps:]
		if results[0].Outcome != SweepsFull || results[1].Outcome != want {
			t.Fatalf("level %d: one more purge is %v, and a small cancellation %v", level, results[0].Outcome, results[1].Outcome)
		}
		checkMachine(t, w.m)
		w.do(limitedTickCmd(10))
		if cancelled := w.task(id).State == Cancelled; cancelled != (want == Accepted) || len(w.m.sweeps.unfinishedIDs) != MaxSweeps {
			t.Errorf("level %d: after a short tick the task is %v, and %d sweeps are unfinished", level, w.task(id).State, len(w.m.sweeps.unfinishedIDs))
		}
	}
}
