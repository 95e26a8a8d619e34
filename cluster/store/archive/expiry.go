package archive

import (
	"math"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// A record expires when the archive's period has passed since its task finished, or sooner if the record has its own
// limit (fsm.Options.ArchiveLimit). Searches skip an expired record immediately. The summary of a file tells when the
// archive's period has passed for its records, but knows nothing of their own limits. The keeper finds those when it
// verifies the file, by a key in the Bloom filter of each block that has one.

// limitedKey is in the Bloom filter of a block if one of its records has its own limit.
var limitedKey = numberKey(termLimited, 1)

// expiryCheck decides which records have expired at one moment. With the zero value none has.
type expiryCheck struct {
	now    int64  // the table's time
	cutoff uint64 // the archive's period has passed for tasks that finished up to this time
}

// currentExpiry returns the present expiry. The table's time stands still between entries, so the time since the last entry is
// added. With mu held.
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

// expiryCutoff returns the time up to which finished tasks are no longer kept. With mu held.
func (a *Archive) expiryCutoff() uint64 { return a.currentExpiry().cutoff }

// isExpired reports whether the record of a task has expired.
func (e expiryCheck) isExpired(t *fsm.Task) bool {
	return uint64(t.FinishedAt) <= e.cutoff || e.isPastOwnLimit(t)
}

// isPastOwnLimit reports whether the record of a task has its own limit, and has reached it.
func (e expiryCheck) isPastOwnLimit(t *fsm.Task) bool {
	return t.ArchiveLimit > 0 && e.now-t.FinishedAt >= t.ArchiveLimit
}

// KeptUntil returns when the record expires in an archive with this period.
func (r Record) KeptUntil(period int64) int64 {
	if r.ArchiveLimit > 0 {
		period = min(period, r.ArchiveLimit)
	}
	return r.FinishedAt + period
}

// limitSetter gives tasks their limits. Consecutive tasks with equal options share the limited copy of those, because a
// packer caches options by their address.
type limitSetter struct {
	original, limited *fsm.Options
	task              fsm.Task
}

// withLimit returns a copy of t that has a limit. The copy is valid until the next call.
func (l *limitSetter) withLimit(t *fsm.Task, limit int64) *fsm.Task {
	if t.Options != l.original || l.limited.ArchiveLimit != limit {
		l.original = t.Options
		l.limited = new(*t.Options)
		l.limited.ArchiveLimit = limit
	}
	l.task = *t
	l.task.Options = l.limited
	return &l.task
}
