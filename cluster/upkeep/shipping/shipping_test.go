package shipping

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/backup/mirror"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/cluster/upkeep/upkeeptest"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const logInterval = time.Minute

var must = upkeeptest.Must

// serviceFixture is a Service that is not yet running, on a master that is the leader.
type serviceFixture struct {
	*Service
	master *upkeeptest.Master
	bucket *upkeeptest.BackupStore
}

func newServiceFixture(t *testing.T, m *upkeeptest.Master) serviceFixture {
	m.Start()
	m.Leader.Set(leader.Leader{Name: "n1", Self: true})
	bucket := &upkeeptest.BackupStore{Dir: chain.Dir(t.TempDir())}
	return serviceFixture{master: m, bucket: bucket, Service: New(Config{
		Name: "n1", Log: m.Log,
		Backups: chain.Config{Repository: chain.Repository{Store: bucket}, FullInterval: time.Hour, LogInterval: logInterval, Retention: time.Hour, History: true},
		Dir:     m.Dir, Store: m.Store, Disk: m.Disk, Peers: m.Peers.Roster, Applier: m.Applier, State: m.State, Leader: m.Leader, History: m.History,
		Read: m.Engine.Read, Now: m.Engine.Now, NoteDamage: func(error) {}, Faulty: func() bool { return false },
	})}
}

func withService(t *testing.T, test func(*testing.T, serviceFixture)) {
	synctest.Test(t, func(t *testing.T) { test(t, newServiceFixture(t, upkeeptest.NewMasters(t, 1)[0])) })
}

// wantStored checks how many tasks a restore from the store would have.
func (f serviceFixture) wantStored(t *testing.T, want int) {
	t.Helper()
	synctest.Wait()
	scratch := spill.NewTemp()
	defer scratch.Close()
	files, err := f.Backups.List(t.Context(), "")
	must(t, err)
	got := 0
	if len(files) > 0 {
		state, err := f.Backups.Replay(t.Context(), files, time.Time{}, scratch)
		must(t, err)
		got, _, _ = state.Machine.Counts()
	}
	if got != want {
		t.Errorf("the store has %d tasks, want %d", got, want)
	}
}

func TestUnusedClusterStoresNothing(t *testing.T) {
	withService(t, func(t *testing.T, f serviceFixture) {
		stop := f.master.Go(f.Run)
		time.Sleep(2 * logInterval)
		stop()
		if files, err := os.ReadDir(string(f.bucket.Dir)); err != nil || len(files) > 0 {
			t.Errorf("the store has %v, %v", files, err)
		}
	})
}

func TestDeposedLeaderFlushesAndStops(t *testing.T) {
	withService(t, func(t *testing.T, f serviceFixture) {
		f.master.Submit("first")
		f.master.Go(f.Run)
		f.wantStored(t, 1)
		f.master.Submit("last of the term")
		f.Leader.Set(leader.Leader{Name: "n2"})
		f.wantStored(t, 2)
		f.master.Submit("as a follower")
		time.Sleep(2 * logInterval)
		f.wantStored(t, 2)
	})
}

func TestShutdownFlushesUnlessFaulty(t *testing.T) {
	for faulty, want := range map[bool]int{false: 2, true: 1} {
		withService(t, func(t *testing.T, f serviceFixture) {
			f.Faulty = func() bool { return faulty }
			f.master.Submit("first")
			stop := f.master.Go(f.Run)
			f.wantStored(t, 1)
			f.master.Submit("last")
			stop()
			f.wantStored(t, want)
		})
	}
}

func TestOutageKeepsTheLogAndRaisesTheAlarm(t *testing.T) {
	withService(t, func(t *testing.T, f serviceFixture) {
		f.master.Submit("first")
		f.master.Go(f.Run)
		f.wantStored(t, 1)
		shipped := f.Applier.Index()
		f.bucket.Down.Store(true)
		f.master.Submit("during the outage")
		time.Sleep(staleBackupAge - logInterval)
		if s := f.Stats(); s.Stale || s.Failures == 0 {
			t.Errorf("got %+v, want failures and no alarm yet", s)
		}
		time.Sleep(2 * logInterval)
		if s := f.Stats(); !s.Stale || f.Needs() != shipped {
			t.Errorf("got %+v and the log from entry %d, want an alarm and entry %d", s, f.Needs(), shipped)
		}
		f.bucket.Down.Store(false)
		time.Sleep(2 * logInterval)
		f.wantStored(t, 2)
		if s := f.Stats(); s.Stale {
			t.Errorf("the alarm has outlasted the outage: %+v", s)
		}
	})
}

func TestDeletionsOfAnOutageOutlastARestart(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, leads := range []bool{true, false} {
		withService(t, func(t *testing.T, f serviceFixture) {
			id := f.master.Submit("deleted")
			f.master.Commit(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{id}}}})
			stop := f.master.Go(f.Run)
			time.Sleep(2 * logInterval) // the store gets history files, which need all later deletions
			f.bucket.Down.Store(true)
			for f.State.Archive().Erased < 2*fsm.KeepErasures { // every repeat counts as a deletion
				f.master.Commit(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: slices.Repeat([]uint64{id}, fsm.MaxBatch)}}})
				time.Sleep(deletionPollInterval)
			}
			stop()

			f.bucket.Down.Store(false)
			f.Leader.Set(leader.Leader{Name: "n1", Self: leads})
			f.master.Go(New(f.Config).Run)
			time.Sleep(2 * logInterval)
			files, err := f.Backups.List(t.Context(), mirror.Dir(f.Dir.Identity().ClusterID))
			must(t, err)
			var stored segment.Spans
			for _, file := range files {
				if file.Timeline == "deletions" {
					stored = stored.Plus(segment.Span{From: file.First, To: file.Last})
				}
			}
			if len(stored) != 1 || stored[0].From != 1 || stored[0].To+fsm.KeepErasures < f.State.Archive().Erased {
				t.Errorf("leader %v: the store has the deletions %v, want all that the state has dropped", leads, stored)
			}
		})
	}
}

func TestFollowerKeepsItsRecentLog(t *testing.T) {
	withService(t, func(t *testing.T, f serviceFixture) {
		f.Leader.Set(leader.Leader{Name: "n2"})
		f.master.Go(f.Run)
		time.Sleep(logInterval / 2)
		before := f.Applier.Index()
		f.master.Submit("a")
		time.Sleep(retainedLogIntervals * logInterval)
		if got := f.Needs(); got != before {
			t.Errorf("it needs entry %d, want %d", got, before)
		}
		time.Sleep(logInterval)
		if got := f.Needs(); got <= before {
			t.Errorf("it still needs entry %d", got)
		}
	})
}

func TestLeaderWithoutAStoreIsStaleIfAPeerHasOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		masters := upkeeptest.NewMasters(t, 2)
		masters[1].Start()
		f := newServiceFixture(t, masters[0])
		f.Backups = chain.Config{}
		f.master.Go(f.Run)
		synctest.Wait()
		for _, backsUp := range []bool{false, true} {
			masters[1].Peers.Answer(peers.Pong{BacksUp: backsUp})
			f.Peers.PingAll(t.Context(), peers.PingTimeout)
			if s := f.Stats(); s.Stale != backsUp {
				t.Errorf("the peer has a store: %t; got %+v", backsUp, s)
			}
		}
		f.Leader.Set(leader.Leader{Name: "n2"})
		synctest.Wait()
		if f.Stats().Stale {
			t.Error("a follower raises the alarm")
		}
	})
}

func TestFullDiskPreventsFullBackup(t *testing.T) {
	withService(t, func(t *testing.T, f serviceFixture) {
		f.master.Submit("a")
		f.master.FillDisk()
		f.master.Go(f.Run)
		f.wantStored(t, 0)
		if f.Stats().Failures == 0 {
			t.Error("no failure is counted")
		}
	})
}

func TestRestoreAndCompactedEntriesAreNotShipped(t *testing.T) {
	withService(t, func(t *testing.T, f serviceFixture) {
		must(t, f.master.Snapshots.TakeWithTail(t.Context(), 1))
		last := f.Applier.Index()
		f.master.Restore(f.master.Backup())
		for index, want := range map[uint64]error{1: chain.ErrEntryUnavailable, last: nil, last + 1: chain.ErrEntryUnavailable} {
			if _, err := (chainSource{f.Service}).Entry(index); !errors.Is(err, want) {
				t.Errorf("entry %d: got %v, want %v", index, err, want)
			}
		}
	})
}

func TestBackupOfAFollowerNeedsAnAppliedIndex(t *testing.T) {
	withService(t, func(t *testing.T, f serviceFixture) {
		f.master.Engine.End(leader.Leader{Name: "n2"})
		last := f.Applier.Index()
		if info, err := f.Backup(t.Context(), last, io.Discard); err != nil || info.Index != last {
			t.Errorf("got %+v, %v; want entry %d", info, err, last)
		}
		for _, index := range []uint64{0, last + 1} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if info, err := f.Backup(ctx, index, io.Discard); err == nil {
				t.Errorf("index %d: got %+v, which may be outdated", index, info)
			}
			cancel()
		}
	})
}
