package healthcheck

import (
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// minReportedKeys is the number of idempotency keys from which a queue is reported. That many keys
// take at least 2 MB of memory and 8 MB of disk.
const minReportedKeys = 100_000

// hasSpaceFinding reports whether the list has a master that is short of memory or disk space.
func (l *List) hasSpaceFinding() bool {
	return slices.ContainsFunc(l.Findings, func(f Finding) bool {
		return slices.Contains([]string{"memory", "memory_filling", "disk_space", "disk_filling"}, f.Check)
	})
}

// checkIdempotencyKeys reports a queue with many idempotency keys if a master is short of memory or
// disk space. Unlike a backlog, the keys appear in no list of tasks.
func (l *List) checkIdempotencyKeys(q *taskraftv1.Queue) {
	if q.GetRequestIds() < minReportedKeys || !l.hasSpaceFinding() {
		return
	}
	l.Add(Note, "idempotency_keys", "", "shorten its --idempotency-window with taskraft queue set "+q.GetName(),
		"queue %s stores %s, which take memory and disk space", q.GetName(), plural(int(q.GetRequestIds()), "idempotency key"))
	l.Findings[len(l.Findings)-1].Queue = q.GetName()
}
