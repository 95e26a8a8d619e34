package healthcheck

import (
	"fmt"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// LongHolds is the check that reports queues and concurrency keys that handlers keep holding.
const LongHolds = "holds"

// longHold is how long handlers may hold a queue or key before that is reported.
const longHold = 10 * time.Minute

// checkLongHold reports a queue or key that handlers have held, or will have held, for a long time. Snoozes
// use no attempts, so nothing else reveals a task that provokes its provider's rate limit each time.
func (l *List) checkLongHold(q *taskraftv1.Queue) {
	since, until := q.GetHeldSince().AsTime(), q.GetHeldUntil().AsTime()
	if q.GetHeldUntil() == nil || until.Sub(since) < longHold {
		return
	}
	task := q.GetHeldByTask()
	advice := fmt.Sprintf("see taskraft task get %d, and cancel that task if it is always the cause; to end the hold, run taskraft queue resume %s", task, q.GetName())
	held := "queue " + q.GetName()
	if key := q.GetHeldKey(); key != "" {
		held = fmt.Sprintf("the key %q of %s", key, held)
	}
	l.Add(Note, LongHolds, "", advice, "handlers have held %s for %s, and task %d holds it until %s",
		held, quantity.FormatApproxDuration(max(time.Since(since), 0)), task, until.Format(time.RFC3339))
	l.Findings[len(l.Findings)-1].Queue = q.GetName()
}

// checkRestorePauses reports the queues that nobody has resumed since a restore.
func (l *List) checkRestorePauses(queues []*taskraftv1.Queue) {
	paused := 0
	for _, q := range queues {
		if q.GetRetentionPaused() {
			paused++
		}
	}
	if paused > 0 {
		l.Add(Note, "restore", "", "cancel the work that has finished since the backup (kill sagas, which would compensate), and run taskraft cluster resume", "a restore has paused %s", plural(paused, "queue"))
	}
}
