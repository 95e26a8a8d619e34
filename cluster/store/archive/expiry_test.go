package archive

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A queue's own retention period limits how long the archive keeps its tasks and values, even if
// the archive's period is longer.
func TestTasksExpireAtTheirOwnLimit(t *testing.T) {
	const day = 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		w := newTestEnv(t)
		cfg := w.config(t.TempDir())
		cfg.PollInterval = time.Minute
		a := w.open(cfg)
		limited := &fsmpb.QueueSettings{Retain: new(int64(3 * day)), RetainCount: new(uint64(1))}
		w.apply(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "limited", Settings: limited}}})
		w.setArchiveRetention(int64(90 * day))

		// Both queues share files and blocks. The last task of the limited queue stays in the state
		// machine.
		limitedValue := w.submitSharedValue("limited", 2)
		w.cancel(limitedValue.ids...)
		w.cancel(w.submitSharedValue("limited", 1).ids...)
		otherValue := w.archiveValue("other", 1)

		time.Sleep(3*day - time.Minute)
		wantTaskCount(t, a, 3)
		limitedValue.wantReaders(t, a, limitedValue.ids...)
		id := limitedValue.ids[0]
		found, err := a.Search(t.Context(), Query{Low: id, High: id, Limit: 1})
		if err != nil {
			t.Fatal(err)
		}
		for period, want := range map[int64]int64{int64(90 * day): int64(3 * day), fsm.Hour: fsm.Hour} {
			if r := found.Records[0]; r.KeptUntil(period) != r.FinishedAt+want {
				t.Errorf("with a period of %d, kept for %d, want %d", period, r.KeptUntil(period)-r.FinishedAt, want)
			}
		}

		time.Sleep(2 * time.Minute)
		wantTaskCount(t, a, 1)
		limitedValue.wantReaders(t, a)

		time.Sleep(day + time.Hour)
		wantOnDisk(t, cfg.Dir, 1)
		limitedValue.wantOnDisk(t, cfg.Dir)
		otherValue.wantOnDisk(t, cfg.Dir, otherValue.ids...)
	})
}
