package cluster

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// syncHookDisk is a wal.Disk that calls beforeSync, if it is set, before each fsync.
type syncHookDisk struct{ beforeSync atomic.Pointer[func()] }

func (*syncHookDisk) Writing(*os.File, []byte, int64) error { return nil }
func (*syncHookDisk) SyncingNames(string) error             { return nil }

func (d *syncHookDisk) Syncing(*os.File) error {
	if f := d.beforeSync.Load(); f != nil {
		(*f)()
	}
	return nil
}

// A follower stores an entry before its leader has synced the entry. The same holds for the leaders
// of later terms.
func TestFollowersWriteWhileTheLeaderDoes(t *testing.T) {
	var disks [3]syncHookDisk
	c := newTestCluster(t, len(disks), func(i int, cfg *Config) { cfg.hooks.disk = &disks[i] })
	c.startAll()
	for term := range 3 {
		at, nodes := c.leader(), slices.Clone(c.nodes)
		var ahead atomic.Bool
		disks[at].beforeSync.Store(new(func() {
			own := nodes[at].store.Stats().Last
			for i := 0; i < 50 && !ahead.Load() && await.Sleep(t.Context(), time.Millisecond); i++ {
				ahead.Store(slices.ContainsFunc(nodes, func(n *Node) bool { return n.store.Stats().Last > own }))
			}
		}))
		sent := 0
		eventually(t, "a follower is ahead of its leader", func() bool {
			sent++
			c.submit(fmt.Sprintf("t%d-%d", term, sent))
			return ahead.Load()
		})
		disks[at].beforeSync.Store(nil)
		c.checkDigestsEqual()
		c.crash(at)
		c.submit(fmt.Sprintf("t%d-after", term))
		c.start(at)
	}
	c.checkDigestsEqual()
}

// A leader keeps working after its disk has stalled for less than the write deadline.
func TestLeaderContinuesAfterSlowSync(t *testing.T) {
	var disks [3]syncHookDisk
	c := newTestCluster(t, len(disks), func(i int, cfg *Config) { cfg.hooks.disk = &disks[i] })
	c.startAll()
	c.submit("before")
	c.checkDigestsEqual()
	disk := &disks[c.leader()]
	disk.beforeSync.Store(new(func() {
		disk.beforeSync.Store(nil)
		await.Sleep(t.Context(), 1500*time.Millisecond)
	}))
	c.submit("slow")
	c.submit("after")
	c.checkDigestsEqual()
}

// appendOrphanEntry appends a submit to the log of a stopped master, as if the leader had sent the
// entry ahead and had died before writing it. No leader will send the entry again.
func (c *testCluster) appendOrphanEntry(i int, requestID string) {
	c.t.Helper()
	open := func(cfg logstore.Config) *logstore.Store {
		s, err := logstore.Open(cfg)
		if err != nil {
			c.t.Fatal(err)
		}
		return s
	}
	n := c.nodes[i]
	c.nodes[i] = nil
	s := open(n.logStoreConfig())
	defer s.Close()
	last := new(raft.Log)
	index, err := s.LastIndex()
	if err == nil {
		err = s.GetLog(index, last)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	e := &fsm.Entry{Level: 1, Term: last.Term, Now: time.Now().UnixNano()}
	e.Commands = append(e.Commands, submitCommand(requestID))
	data, err := fsm.EncodeEntry(nil, e)
	if err != nil {
		c.t.Fatal(err)
	}
	l := &raft.Log{Index: index + 1, Term: last.Term, Type: raft.LogCommand, Data: data}
	// storing the entry in a scratch log seals it, as the leader's store would
	leader := open(logstore.Config{Path: c.t.TempDir() + "/raft.db"})
	defer leader.Close()
	if err := errors.Join(leader.Adopt("x"), leader.StoreLog(l)); err != nil {
		c.t.Fatal(err)
	}
	if err := s.StoreLog(l); err != nil {
		c.t.Fatal(err)
	}
}

// If a leader dies after sending an entry ahead and before writing it, the entry is only on a
// follower's disk. Whichever master is elected next, either all masters apply the entry or none
// does.
func TestOrphanEntryIsOnAllMastersOrNone(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, alone := range []bool{false, true} {
		t.Run(fmt.Sprintf("first to start: %v", alone), func(t *testing.T) {
			c := newTestCluster(t, 3, nil)
			c.startAll()
			c.submit("before")
			c.checkDigestsEqual()
			stopped := append([]*Node(nil), c.nodes...)
			for i := range c.nodes {
				c.crash(i)
			}
			c.nodes[0] = stopped[0]
			c.appendOrphanEntry(0, "orphan")
			if !alone { // the others elect a leader that lacks the entry, and continue
				c.start(1)
				c.start(2)
				c.submit("after")
				c.start(0)
			} else {
				c.start(0)
				c.start(1)
				c.submit("after")
				c.start(2)
			}
			c.checkDigestsEqual()
			again := c.submit("orphan")
			c.checkDigestsEqual()
			for _, n := range c.nodes {
				if !hasTask(n, again) {
					t.Error(invariant.Violation("S1", "%s lacks the task", n.cfg.Name))
				}
			}
		})
	}
}
