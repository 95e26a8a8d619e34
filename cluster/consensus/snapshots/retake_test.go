package snapshots

import (
	"log/slog"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/fsm"
)

// Memory may hold the only intact copy of the state, so a master stops only if it has recently
// retaken the snapshot and that has not helped.
func TestCorruptionStopsMasterOnlyAfterRetake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := false
		s := &Store{env: localSnapshotDeps{ctx: t.Context(), log: slog.New(slog.DiscardHandler)}, fatal: func(*fault.Error) { ended = true }}
		for i, step := range []struct {
			after   time.Duration
			renewal error
			ends    bool
		}{{0, syscall.ENOSPC, false}, {0, nil, false}, {repeatedCorruptionWindow, nil, false}, {time.Minute, nil, true}} {
			time.Sleep(step.after)
			s.replaceCorruptSnapshot = func() error { return step.renewal }
			s.handleExpansionResult(fsm.ErrCorrupt)
			if ended != step.ends {
				t.Fatalf("damage %d ends the master: %t, want %t", i, ended, step.ends)
			}
		}
	})
}
