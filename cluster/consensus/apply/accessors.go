package apply

import (
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/store/erasure"
)

// The methods in this file are safe to call from any goroutine, and do not take the state's lock.

// Index returns the index of the last applied entry.
func (a *Applier) Index() uint64 { return a.index.Load() }

// Term returns the term of the last applied entry.
func (a *Applier) Term() uint64 { return a.term.Load() }

// Level returns the state's feature level, as of the last batch of entries.
func (a *Applier) Level() uint32 { return a.level.Load() }

// Now returns the state machine's time in Unix nanoseconds, or 0 before the first entry.
func (a *Applier) Now() int64 { return a.output.now.Load() }

// IsRestoring reports whether a restore is in progress. Its entries must stay in the log until it
// finishes.
func (a *Applier) IsRestoring() bool { return a.restoring.Load() }

// SnapshotEnd returns the last entry of the snapshot that the state was last restored from, or nil.
func (a *Applier) SnapshotEnd() *peers.LogEnd { return a.snapshotEnd.Load() }

// Hashes returns the state hashes after the latest entries.
func (a *Applier) Hashes() *Hashes { return &a.hashes }

// Erased returns the set of tasks that have been deleted, and whose copies must therefore be erased
// from the archive, the event log and stored output.
func (a *Applier) Erased() *erasure.Set { return &a.erased }

// TakeAttemptStats returns the statistics of the attempts that have finished since the last call,
// in no particular order. It supports only one caller, which draws the dashboard's charts. Attempts
// that finished while this master was down are counted when it applies their entries.
func (a *Applier) TakeAttemptStats() []AttemptStats { return a.attempts.take() }
