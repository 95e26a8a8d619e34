package fsm

import (
	"slices"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestRetriedParentsAreListedUntilTheyAreSettled(t *testing.T) {
	const first, second, alone = 1, 2, 3
	for level, listed := range map[uint32][]uint64{7: nil, Level: {first, second}} {
		w := newMachineAtLevel(t, level)
		w.apply(archiveCmd(DefaultArchiveFor))
		w.apply(submitCmd(&fsmpb.TaskSpec{}, &fsmpb.TaskSpec{}, &fsmpb.TaskSpec{}, &fsmpb.TaskSpec{AfterItems: []uint32{0, 1, 2}}))
		w.apply(killCmd("", first, second, alone))
		retry := func(c *fsmpb.Retry, want ...uint64) {
			t.Helper()
			w.apply(&fsmpb.Command{Kind: &fsmpb.Command_Retry{Retry: c}})
			checkMachine(t, w.m)
			w.m = mustRestore(t, snapshotBytes(t, w.m))
			if got := w.m.Archive().RetriedParents; !slices.Equal(got, want) {
				t.Errorf("level %d, after %v: got %v, want %v", level, c, got, want)
			}
		}
		retry(&fsmpb.Retry{Tasks: []uint64{first, second}, Dependents: true}, listed...)
		retry(&fsmpb.Retry{Tasks: []uint64{alone}}, listed...)
		if level == Level {
			retry(&fsmpb.Retry{SettledParents: 1}, second)
			retry(&fsmpb.Retry{SettledParents: 1}, second)
			retry(&fsmpb.Retry{SettledParents: 9})
		}
	}
}
