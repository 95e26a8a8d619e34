package fsm

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestResumingARestoredClusterKeepsOtherPauses(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	pauseQueue := func(name string, until int64) {
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: name, Paused: new(true), ResumeAt: until}}})
	}
	pauseSchedule := func(name string) {
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_PauseSchedule{PauseSchedule: &fsmpb.PauseSchedule{Schedule: name, Paused: true}}})
	}
	setSchedule := func(name, cron string) {
		set := &fsmpb.SetSchedule{Schedule: name, Cron: cron, Task: &fsmpb.TaskSpec{Queue: name}, Replace: true}
		w.do(&fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: set}})
	}
	names := []string{"working", "paused", "briefly", "for a day", "paused later"}
	for _, name := range names {
		w.do(submitCmd(&fsmpb.TaskSpec{Queue: name}))
		setSchedule(name, "@daily")
	}
	wantPaused := func(when string, wantQueues, wantSchedules []string) {
		t.Helper()
		var queues, schedules []string
		for _, name := range names {
			if w.m.queueStates[name].rec.isPaused {
				queues = append(queues, name)
			}
			if w.m.Schedule(name).Paused {
				schedules = append(schedules, name)
			}
		}
		if diff := cmp.Diff([][]string{wantQueues, wantSchedules}, [][]string{queues, schedules}); diff != "" {
			t.Errorf("%s, the paused queues and schedules differ (-want +got):\n%s", when, diff)
		}
	}
	pauseQueue("paused", 0)
	pauseSchedule("paused")
	pauseQueue("briefly", w.now+Minute)
	pauseQueue("for a day", w.now+24*Hour)

	point := w.m.RebasePoint()
	point.Index, point.Term, point.Now, point.Paused = w.m.index, w.m.term, w.now, true
	w.m.Rebase(point)
	w.advance(Hour)
	pauseQueue("paused later", 0)
	pauseSchedule("paused later")
	setSchedule("working", "@hourly")
	w.m = mustRestore(t, snapshotBytes(t, w.m))
	wantPaused("after the restore", names, names)

	w.do(resumeRestoredCmd())
	lasting := []string{"paused", "paused later"}
	wantPaused("after the resumption", []string{"paused", "for a day", "paused later"}, lasting)
	if w.m.queueStates["paused"].rec.retentionPaused {
		t.Error("the retention of a paused queue is still paused")
	}
	w.advance(24 * Hour)
	wantPaused("after a day", lasting, lasting)
}

func TestNewQueuesWaitForTheResumption(t *testing.T) {
	w := newTestMachine(t)
	w.raiseLevel()
	startsPaused := func(name string) bool {
		w.do(submitCmd(&fsmpb.TaskSpec{Queue: name}))
		return w.m.queueStates[name].rec.isPaused
	}
	startsPaused("charges")
	point := w.m.RebasePoint()
	point.Index, point.Term, point.Now, point.Paused = w.m.index, w.m.term, w.now, true
	w.m.Rebase(point)

	if !startsPaused("refunds") {
		t.Error("a new queue runs before the cluster is resumed")
	}
	w.m = mustRestore(t, snapshotBytes(t, w.m))
	w.do(resumeRestoredCmd())
	if w.m.queueStates["refunds"].rec.isPaused || startsPaused("mail") {
		t.Error("a new queue is paused after the cluster was resumed")
	}
}
