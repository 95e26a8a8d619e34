package fsm

import (
	"bytes"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func eraseCmd(t *Task) *fsmpb.Command {
	c := deleteCmd(t.ID)
	c.GetDelete().Archived, c.GetDelete().KeySlot = true, t.KeySlot()
	return c
}

func TestAHistoryLosesTheErrorsOfDeletedAndMovedRuns(t *testing.T) {
	const text = "ada@example.org"
	in := func(queue string) *fsmpb.Command {
		return scheduleCmd(&fsmpb.SetSchedule{Schedule: "s", Cron: "@daily", Replace: true, Task: &fsmpb.TaskSpec{Queue: queue}})
	}
	kill := killCmd(text, 1)
	for name, c := range map[string]struct{ early, late []*fsmpb.Command }{
		"kept":                     {early: []*fsmpb.Command{kill, in("a")}},
		"deleted":                  {early: []*fsmpb.Command{kill, deleteCmd(1)}},
		"deleted from the archive": {[]*fsmpb.Command{kill}, []*fsmpb.Command{eraseCmd(&Task{ID: 1})}},
		"moved":                    {early: []*fsmpb.Command{changeCmd(&fsmpb.Change{Queue: new("b")}, 1), kill}},
		"its schedule moved":       {early: []*fsmpb.Command{kill, in("b")}},
	} {
		w := newWorkflowTest(t)
		w.apply(in("a"), triggerCmd("s"))
		w.apply(c.early...)
		w.advance(2 * DefaultRetainDead)
		w.apply(append(c.late, tickCmd())...)
		if s := w.m.Schedule("s"); s.LastRun.State != Dead || bytes.Contains(snapshotBytes(t, w.m), []byte(text)) != (name == "kept") {
			t.Errorf("%s: the history is %+v", name, s.History)
		}
	}
}

func TestDeletedSuccessorOfUniqueKeyIsTracked(t *testing.T) {
	w := newWorkflowTest(t)
	var tasks []*Task
	for _, key := range []string{"other", "u", "u", "u"} {
		id := w.submit(&fsmpb.TaskSpec{UniqueKey: key})
		w.failPermanently(id)
		tasks = append(tasks, w.task(id))
	}
	w.advance(2 * DefaultRetainDead)
	w.do(eraseCmd(tasks[2]))
	m := mustRestore(t, snapshotBytes(t, w.m))
	for i, task := range tasks {
		if got := m.MayHaveDeletedSuccessor(task); got != (i == 1) {
			t.Errorf("task %d: %t", task.ID, got)
		}
	}
}

func TestDeletionCanSkipRemovedTasks(t *testing.T) {
	w := newWorkflowTest(t)
	removed := w.submit(&fsmpb.TaskSpec{})
	w.failPermanently(removed)
	w.advance(2 * DefaultRetainDead)
	present := w.submit(&fsmpb.TaskSpec{})
	w.failPermanently(present)
	c := deleteCmd(removed, present)
	c.GetDelete().SkipRemoved = true
	if got := w.do(c).Outcomes; got[0] != UnknownTask || got[1] != Accepted {
		t.Errorf("got the outcomes %v", got)
	}
	if got := w.m.Archive().Erasures; len(got) != 1 || got[0].Task != present {
		t.Errorf("got the erasures %v, want only task %d", got, present)
	}
}
