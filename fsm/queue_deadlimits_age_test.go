package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestATasksRetentionPeriodOnlyExtendsThatOfItsDeadLetter(t *testing.T) {
	for retain, want := range map[int64]int64{Second: DefaultRetainDead, 2 * DefaultRetainDead: 2 * DefaultRetainDead} {
		w := newWorkflowTest(t)
		id := w.submit(&fsmpb.TaskSpec{Retain: &retain})
		w.failPermanently(id)
		if got := w.m.KeptUntil(w.task(id)) - w.task(id).FinishedAt; got != want {
			t.Errorf("with retain %d: the dead letter is kept for %d, want %d", retain, got, want)
		}
	}
}
