package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backup/chain"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/fsm"
)

type flakyStore struct {
	chain.Dir
	down atomic.Bool
}

func (s *flakyStore) Put(ctx context.Context, name string, content *io.SectionReader) error {
	if s.down.Load() {
		return errors.New("the store is down")
	}
	return s.Dir.Put(ctx, name, content)
}

// The backup store stays complete through a restore, a log compaction during an outage of the
// store, and a failover.
func TestContinuousBackups(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	store := &flakyStore{Dir: chain.Dir(t.TempDir())}
	repo := chain.Repository{Store: store}
	c := newTestCluster(t, 3, func(_ int, cfg *Config) {
		cfg.Backups = chain.Config{Repository: repo, FullInterval: time.Hour, LogInterval: 100 * time.Millisecond, Retention: time.Hour}
	})
	c.startAll()
	caughtUp := func(tasks int) {
		t.Helper()
		eventually(t, "the store has the leader's state", func() bool {
			scratch := spill.NewTemp()
			defer scratch.Close()
			files, _ := repo.List(t.Context(), "")
			s, err := repo.Replay(t.Context(), files, time.Time{}, scratch)
			if err != nil {
				return false
			}
			n := c.nodes[c.leader()]
			var same bool
			n.state.View(func(m *fsm.Machine) {
				got, _, _ := s.Machine.Counts()
				same = got == tasks && s.Machine.Hash() == m.Hash()
			})
			return same
		})
	}
	if _, err := c.nodes[c.leader()].Restore(t.Context(), bytes.NewReader(buildBackup(t, submitCommand("restored")))); err != nil {
		t.Fatal(err)
	}
	caughtUp(1)

	store.down.Store(true)
	for i := range 20 {
		c.submit(strconv.Itoa(i))
	}
	n := c.nodes[c.leader()]
	if err := n.raftNode.Load().snapshots.TakeWithTail(t.Context(), 1); err != nil {
		t.Fatal(err)
	}
	if first, err := n.store.FirstIndex(); err != nil || first > n.shipping.Needs() {
		t.Errorf("the log starts at entry %d, and backups need entry %d: %v", first, n.shipping.Needs(), err)
	}
	eventually(t, "the outage is reported", func() bool {
		s := c.nodes[c.leader()].Status()
		return s.Counters["backup_failures"] > 0 && s.BackupAge > 0
	})
	store.down.Store(false)
	caughtUp(21)

	c.submit("before")
	c.crash(c.leader())
	c.submit("after")
	caughtUp(23)
}

func TestShutdownShipsTheLog(t *testing.T) {
	repo := chain.Repository{Store: chain.Dir(t.TempDir())}
	c := newTestCluster(t, 1, func(_ int, cfg *Config) {
		cfg.Backups = chain.Config{Repository: repo, FullInterval: time.Hour, LogInterval: time.Second, Retention: time.Hour}
	})
	c.startAll()
	stored := func(tasks int) func() bool {
		return func() bool {
			scratch := spill.NewTemp()
			defer scratch.Close()
			files, _ := repo.List(t.Context(), "")
			s, err := repo.Replay(t.Context(), files, time.Time{}, scratch)
			if err != nil {
				return false
			}
			got, _, _ := s.Machine.Counts()
			return got == tasks
		}
	}
	c.submit("first")
	eventually(t, "the store has a full backup", stored(1))
	c.submit("last")
	if err := c.nodes[0].Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the store has the last task", stored(2))
}
