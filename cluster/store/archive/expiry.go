package archive

import (
	"math"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// A record expires when the archive's retention period has passed since its task finished. A record
// can also have a shorter retention period of its own (fsm.Options.ArchiveLimit). Searches skip an
// expired record immediately.
//
// A file's summary shows when its records are past the archive's retention period, but does not
// show their own periods. A block that has a record with its own period therefore has a special key
// in its Bloom filter. The maintainer looks for that key when it verifies the file.

// archiveLimitKey is in the Bloom filter of a block if one of its records has a retention period of
// its own (fsm.Options.ArchiveLimit).
var archiveLimitKey = numberKey(fieldHasArchiveLimit, 1)

// expiryCheck decides which records have expired at a given moment. Its zero value expires nothing.
type expiryCheck struct {
	now    int64  // the state machine's time
	cutoff uint64 // tasks that finished up to this time are past the retention period
}

// currentExpiry returns the expiry check for the current time. The state machine's time advances
// only with entries, so the time since the last entry is added. The caller must hold mu.
func (a *Archive) currentExpiry() expiryCheck {
	switch {
	case a.readOnly:
		return expiryCheck{}
	case a.state.Retain == 0:
		return expiryCheck{cutoff: math.MaxUint64}
	}
	now := a.stateTime + int64(time.Since(a.stateTimeAt))
	return expiryCheck{now: now, cutoff: uint64(max(now-a.state.Retain, 0))}
}

// expiryCutoff returns the finish time up to which tasks have expired. The caller must hold mu.
func (a *Archive) expiryCutoff() uint64 { return a.currentExpiry().cutoff }

// isExpired reports whether a task's record has expired.
func (e expiryCheck) isExpired(t *fsm.Task) bool {
	return uint64(t.FinishedAt) <= e.cutoff || e.isPastOwnLimit(t)
}

// isPastOwnLimit reports whether a task's record has a retention period of its own (ArchiveLimit),
// and that period has passed.
func (e expiryCheck) isPastOwnLimit(t *fsm.Task) bool {
	return t.ArchiveLimit > 0 && e.now-t.FinishedAt >= t.ArchiveLimit
}

// KeptUntil returns when the record expires in an archive with the given retention period.
func (r Record) KeptUntil(period int64) int64 {
	if r.ArchiveLimit > 0 {
		period = min(period, r.ArchiveLimit)
	}
	return r.FinishedAt + period
}

// archiveLimitSetter makes copies of tasks with ArchiveLimit set. Consecutive tasks that share one
// *fsm.Options also share the modified copy, because fsm.Packer caches the encoding of options by
// their address.
type archiveLimitSetter struct {
	original, modified *fsm.Options
	task               fsm.Task
}

// withLimit returns a copy of t with ArchiveLimit set to limit. The copy is valid until the next
// call.
func (l *archiveLimitSetter) withLimit(t *fsm.Task, limit int64) *fsm.Task {
	if t.Options != l.original || l.modified.ArchiveLimit != limit {
		l.original = t.Options
		l.modified = new(*t.Options)
		l.modified.ArchiveLimit = limit
	}
	l.task = *t
	l.task.Options = l.modified
	return &l.task
}
