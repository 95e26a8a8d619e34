package cluster

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/spill"
)

func TestNoRemovalWhileHistoryIsCopied(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	c.start(0)
	lead := c.nodes[c.leader()]
	var stuck atomic.Bool
	stuck.Store(true)
	at := c.addJoiner("n2")
	c.cfgs[at].hooks.tuneArchive = func(a *archive.Config) { a.IsCurrent = func() bool { return !stuck.Load() } }
	joined := c.start(at)
	c.awaitVoters("n1", "n2")
	if err := lead.RemoveMember(t.Context(), "n1"); !errors.Is(err, fault.ErrChangeInProgress) || !slices.Contains(joined.Status().Alarms, AlarmHistoryCopying) {
		t.Errorf("removing the only master with the history: %v; alarms %v", err, joined.Status().Alarms)
	}
	stuck.Store(false)
	eventually(t, "the copy is complete", func() bool { return joined.Status().HistoryCopy == nil })
}

func TestForcedRemovalWhileHistoryIsCopied(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	lead := c.start(0)
	c.leader()
	at := c.addJoiner("n2")
	c.cfgs[at].hooks.tuneArchive = func(a *archive.Config) { a.IsCurrent = func() bool { return false } }
	copying := c.start(at)
	c.awaitVoters("n1", "n2")
	c.start(c.addJoiner("n3"))
	c.awaitVoters("n1", "n2", "n3")
	eventually(t, "the removal succeeds during the copy", func() bool {
		return copying.history.Copying() && lead.ForceRemoveMember(t.Context(), "n3") == nil
	})
}

func TestLeaderWithoutBackupStoreRaisesAlarm(t *testing.T) {
	repo := chain.Repository{Store: chain.Dir(t.TempDir())}
	c := newTestCluster(t, 3, func(i int, cfg *Config) {
		cfg.Shared = map[string]string{"same": "", "store": ""}
		if i == 0 {
			cfg.Backups.Repository = repo
			cfg.Backups.LogInterval = time.Hour
			cfg.Shared["store"] = "dir"
		}
	})
	c.startAll()
	lead := func(i int) {
		eventually(t, "the leadership moves", func() bool {
			at := c.leader()
			if at != i {
				_ = c.nodes[at].handover.TransferLeadership(t.Context(), c.cfgs[i].Name)
			}
			return at == i
		})
	}
	stored := func(want int) {
		t.Helper()
		eventually(t, "the store has all tasks", func() bool {
			scratch := spill.NewTemp()
			defer scratch.Close()
			files, _ := repo.List(t.Context(), "")
			s, err := repo.Replay(t.Context(), files, time.Time{}, scratch)
			if err != nil {
				return false
			}
			got, _, _ := s.Machine.Counts()
			return got == want
		})
	}
	lead(1)
	c.submit("first")
	eventually(t, "the leader without a store says so", func() bool {
		s := c.nodes[1].Status()
		return slices.Contains(s.Alarms, AlarmBackupStale) && s.BackupAge > 0 && slices.Equal(s.DifferingSettings, []string{"store"})
	})
	lead(0)
	stored(1)
	c.submit("last")
	c.stop(1)
	c.stop(2)
	stored(2)
}
