package cluster

import (
	"context"
	"net"
	"runtime"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore/wal"
	"github.com/taskraft/taskraft/fsm"
)

// Environment is what a node otherwise takes from the machine that it runs on. A simulator
// brings its own and lives on when the node has failed, which a process does not.
type Environment struct {
	// Dial and Listen are the network between masters.
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	Listen func(addr string) (net.Listener, error)
	// WallClock is the wall clock. Time that passes is the machine's, or a bubble's.
	WallClock func() time.Time
	// BeforeWrite runs before every durable write of log, term and vote, within its
	// deadline; Disk watches the log's files, of SegmentBytes each.
	BeforeWrite  func() error
	Disk         wal.Disk
	SegmentBytes int64
	// MinTrailingEntries entries, at least, stay behind a snapshot in place of MinTrailingEntries.
	MinTrailingEntries uint64
	// Space is how full the disk is.
	Space func() (datadir.Space, error)
	// Applied hears of each entry right after it was applied, with the table's hash.
	// It must be quick and keep nothing.
	Applied func(e AppliedEntry)
	// Restored hears that a snapshot has taken the table's place, and the index of its last entry.
	Restored func(index uint64)
}

// AppliedEntry is an entry of the log and what it did.
type AppliedEntry struct {
	Index, Term uint64
	Data        []byte       // empty: not for the table
	Done        *fsm.Applied // nil: not for the table
	Hash        uint64       // of the table, after it
}

// Simulate has the node run in an environment of the caller's; every field must be set.
func (c *Config) Simulate(env Environment) {
	c.hooks = testHooks{
		dial: env.Dial, listen: env.Listen, now: env.WallClock, beforeWrite: env.BeforeWrite, disk: env.Disk,
		segmentBytes: env.SegmentBytes, minTrailingEntries: env.MinTrailingEntries, space: env.Space, beforeRaftPanic: runtime.Goexit,
		applied: func(l *raft.Log, done *fsm.Applied, hash uint64) {
			e := AppliedEntry{Index: l.Index, Term: l.Term, Done: done, Hash: hash}
			if done != nil {
				e.Data = l.Data
			}
			env.Applied(e)
		},
		restored: env.Restored,
		archive: func(a *archive.Config) { // a simulation lasts minutes
			a.PollInterval, a.BatchAge, a.FileAge, a.RewriteInterval = time.Second, 4*time.Second, 30*time.Second, 10*time.Second
		},
	}
}

// wallClock returns the wall clock's time.
func (c *Config) wallClock() time.Time {
	if c.hooks.now != nil {
		return c.hooks.now()
	}
	return wallClock()
}
