package healthcheck

import (
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// evictionReportPeriod is how long an eviction is reported. It is long enough for the finding to be
// seen after a weekend.
const evictionReportPeriod = 3 * 24 * time.Hour

// checkEvictedDeadLetters reports a queue that has recently evicted dead letters before their
// retention expired, unless the queue is configured to keep none.
func (l *List) checkEvictedDeadLetters(q *taskraftv1.Queue) {
	last, s := q.GetDeadEvictedTime(), q.GetSettings()
	if last == nil || time.Since(last.AsTime()) > evictionReportPeriod || (s != nil && s.RetainDeadCount != nil && s.GetRetainDeadCount() == 0) {
		return
	}
	advice := "retry or delete dead tasks, or raise"
	reason := "because its dead-letter queue was full"
	if s != nil && (s.RetainDeadCount != nil || s.RetainDeadBytes != nil) {
		advice = "if that is not intended, raise"
		reason = "to stay within the configured limits"
	}
	l.Add(Note, "dead_letters", "", advice+" --retain-dead-count and --retain-dead-bytes with taskraft queue set "+q.GetName(),
		"queue %s has evicted %s %s, most recently at %s",
		q.GetName(), plural(int(q.GetDeadEvictedTotal()), "dead letter"), reason, last.AsTime().Format(time.RFC3339))
	l.Findings[len(l.Findings)-1].Queue = q.GetName()
}

// checkBlockedKeys reports a strictly ordered queue in which a dead task keeps the later tasks with
// the same key from running.
func (l *List) checkBlockedKeys(q *taskraftv1.Queue) {
	if q.GetDeadKeyCount() == 0 {
		return
	}
	l.Add(Note, "queues", "", "retry or delete their first tasks; see taskraft queue get "+q.GetName(),
		"queue %s has %s blocked by a dead task", q.GetName(), plural(int(q.GetDeadKeyCount()), "key"))
	l.Findings[len(l.Findings)-1].Queue = q.GetName()
}
