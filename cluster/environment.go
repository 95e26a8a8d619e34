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

// Environment replaces a node's dependencies on the machine that it runs on. It is for simulators,
// which, unlike a master's process, keep running after the node has failed.
type Environment struct {
	// Dial and Listen provide the network between masters.
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	Listen func(addr string) (net.Listener, error)
	// WallClock returns the wall clock time. Elapsed time still comes from the machine's monotonic
	// clock, or from the clock of a synctest bubble.
	WallClock func() time.Time
	// BeforeWrite is called before every durable write of the log, the term or the vote. The time
	// that it takes counts toward the deadline of the write.
	BeforeWrite func() error
	// Disk observes the operations on the log's segment files.
	Disk wal.Disk
	// SegmentBytes is the size of the log's segment files.
	SegmentBytes int64
	// MinTrailingEntries is the minimum number of log entries to retain before a snapshot. It
	// overrides snapshots.MinTrailingEntries.
	MinTrailingEntries uint64
	// Space returns the free and total space of the disk.
	Space func() (datadir.Space, error)
	// Applied is called right after each entry is applied. It must return quickly, and must not
	// retain any part of e.
	Applied func(e AppliedEntry)
	// Restored is called when a snapshot has replaced the state, with the index of the snapshot's
	// last entry.
	Restored func(index uint64)
}

// AppliedEntry is a log entry together with the result of applying it.
type AppliedEntry struct {
	Index, Term uint64
	Data        []byte // empty if the entry is not for the state machine
	// Done is the result of applying the entry. It is nil if the entry is not for the state
	// machine.
	Done *fsm.Applied
	Hash uint64 // the state hash after the entry
}

// Simulate makes the node run in the given environment. Every field of env must be set.
func (c *Config) Simulate(env Environment) {
	c.hooks = testHooks{
		dial: env.Dial, listen: env.Listen, now: env.WallClock, beforeWrite: env.BeforeWrite, disk: env.Disk,
		segmentBytes: env.SegmentBytes, minTrailingEntries: env.MinTrailingEntries, space: env.Space, beforeRaftPanic: runtime.Goexit,
		onApplied: func(l *raft.Log, done *fsm.Applied, hash uint64) {
			e := AppliedEntry{Index: l.Index, Term: l.Term, Done: done, Hash: hash}
			if done != nil {
				e.Data = l.Data
			}
			env.Applied(e)
		},
		onRestored: env.Restored,
		// Shorten the archive's intervals, because a simulation lasts only minutes.
		tuneArchive: func(a *archive.Config) {
			a.PollInterval = time.Second
			a.BatchAge = 4 * time.Second
			a.FileAge = 30 * time.Second
			a.RewriteInterval = 10 * time.Second
		},
	}
}

// wallClock returns the wall clock time, or the simulated time if there is a hook for it.
func (c *Config) wallClock() time.Time {
	if c.hooks.now != nil {
		return c.hooks.now()
	}
	return wallClock()
}
