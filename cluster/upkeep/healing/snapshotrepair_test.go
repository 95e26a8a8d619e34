package healing

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
)

// corruptSnapshot submits tasks, compacts the log past them, and corrupts the only snapshot.
func (f healerFixture) corruptSnapshot(t *testing.T) {
	f.stop() // in production, RepairSnapshot runs before Run
	f.submitTasks()
	must(t, f.Snapshots().TakeWithTail(t.Context(), 1))
	f.corruptFile(t, "snapshots/*/state.bin", "taskraft")
	must(t, f.Dir.MarkSuspect("damaged"))
	time.Sleep(time.Second) // snapshot names include the time, and must differ
}

// submitTasks submits more data than fits into one chunk of an export.
func (f healerFixture) submitTasks() {
	payload := make([]byte, exportChunkBytes/2)
	for range 3 {
		rand.Read(payload)
		f.master.Submit(string(payload))
	}
}

func (f healerFixture) repairSnapshot() (damaged bool, err error) {
	_, link := raft.NewInmemTransport("")
	return f.RepairSnapshot(f.master.Kept, link)
}

func TestSnapshotIsCopiedFromAPeerThatReachesTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := startHealers(t, 3)
		f := all[0]
		f.corruptSnapshot(t)
		if damaged, err := f.repairSnapshot(); err != nil || !damaged || !f.Dir.IsSuspect() {
			t.Fatalf("beside peers that are behind: damaged: %t, suspect: %t, %v", damaged, f.Dir.IsSuspect(), err)
		}
		all[2].submitTasks()
		if damaged, err := f.repairSnapshot(); err != nil || damaged || f.Dir.IsSuspect() {
			t.Fatalf("after one has caught up: damaged: %t, suspect: %t, %v", damaged, f.Dir.IsSuspect(), err)
		}
		_, content, err := f.master.Kept.OpenNewest()
		must(t, err)
		defer content.Close()
		table, err := snapshots.ReadState(content, nil)
		must(t, err)
		if tasks, _, _ := table.Counts(); tasks != 3 {
			t.Errorf("the snapshot has %d tasks, want 3", tasks)
		}
	})
}

func TestSnapshotOfAnOldCopyIsNotRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := startHealers(t, 2)
		all[0].corruptSnapshot(t)
		all[1].submitTasks()
		oldCopy := errors.New("an old copy")
		all[0].CheckData = func([]*raft.SnapshotMeta) error { return oldCopy }
		if _, err := all[0].repairSnapshot(); !errors.Is(err, oldCopy) {
			t.Errorf("got %v, want %v", err, oldCopy)
		}
		all[0].wantStats(t, Stats{Found: 1})
	})
}

func TestAbandonedExportTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		roster := startHealers(t, 2)[0].Peers
		peer := roster.Others()[0]
		var abandoned string
		must(t, roster.Call(t.Context(), peer, methodExport, exportRequest{}, &abandoned))
		ignore := func(exportHeader, io.Reader) error { return nil }
		if err := fetchExport(t.Context(), roster, peer, exportRequest{}, ignore); !errors.Is(err, errExportBusy) {
			t.Errorf("got %v, want %v", err, errExportBusy)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*exportCallTimeout)
		defer cancel()
		must(t, fetchFromAnyPeer(ctx, roster, exportRequest{}, ignore))
		if err := roster.Call(ctx, peer, methodExportRead, exportRead{ID: abandoned}, nil); err == nil {
			t.Error("the first caller reads the export of the second")
		}
	})
}
