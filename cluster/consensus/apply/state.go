package apply

import (
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/store/erasure"
)

// These methods are safe for any goroutine, and do not take the table's lock.

// Index returns the index of the last applied entry.
func (a *Applier) Index() uint64 { return a.index.Load() }

// Term returns the term of the last applied entry.
func (a *Applier) Term() uint64 { return a.term.Load() }

// Level returns the table's feature level, as of the last batch of entries.
func (a *Applier) Level() uint32 { return a.level.Load() }

// Now returns the table's time in Unix nanoseconds, or 0 before the first entry.
func (a *Applier) Now() int64 { return a.output.now.Load() }

// IsRestoring reports whether a restore is under way, whose entries must stay in the log.
func (a *Applier) IsRestoring() bool { return a.staging.Load() }

// SnapshotEnd returns the end of the snapshot that the table was last read from, or nil.
func (a *Applier) SnapshotEnd() *peers.LogEnd { return a.snapshotEnd.Load() }

// Hashes returns the state hashes after the latest entries.
func (a *Applier) Hashes() *Hashes { return &a.hashes }

// Erased returns the tasks that were deleted.
func (a *Applier) Erased() *erasure.Set { return &a.erased }

// TakeAttemptStats returns what ended on this master's table since the last call, in no order. Its one
// caller draws charts. What ended while the master was down counts when it is made up for.
func (a *Applier) TakeAttemptStats() []AttemptStats { return a.attempts.take() }
