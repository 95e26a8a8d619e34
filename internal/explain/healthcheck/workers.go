package healthcheck

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/internal/explain/stuck"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The checks that report the stuck slots of a worker.
const (
	StuckSlots  = "stuck_slots"  // the worker has slots left, or may get them back in a stop grace
	StuckWorker = "stuck_worker" // the worker cannot run any task
)

// CheckWorkers reports the workers that are disconnected but still have a session, the push
// addresses that the leader has not reached, and the workers that have stuck slots.
func (l *List) CheckWorkers(workers []*taskraftv1.Worker) {
	for _, w := range workers {
		if w.GetState() == taskraftv1.WorkerState_WORKER_AWAY {
			l.addDisconnected(w)
		}
		l.checkStuckSlots(w)
	}
}

// addDisconnected reports a worker without a connection. A restart does not help a push worker that
// the leader cannot reach.
func (l *List) addDisconnected(w *taskraftv1.Worker) {
	id := w.GetWorkerId()
	disconnected := "is disconnected with " + plural(int(w.GetHeld()), "task")
	isOnlyRegistered := w.GetPush() != "" && w.GetSession() == 0
	switch {
	case isOnlyRegistered && w.GetPushError() == "":
		l.Add(Problem, "workers", id, "wait a few seconds, and then check the leader's log", "is registered as a push worker, but is not attached yet")
	case isOnlyRegistered:
		l.Add(Problem, "workers", id, w.GetPushAdvice(), "is registered as a push worker, but the leader cannot connect to it: %s", w.GetPushError())
	case w.GetPushError() != "":
		l.Add(Problem, "workers", id, w.GetPushAdvice(), "%s, and the leader cannot connect to %s: %s", disconnected, w.GetPush(), w.GetPushError())
	default:
		ttl := quantity.FormatDuration(w.GetTtl().AsDuration())
		l.Add(Problem, "workers", id, "restart it, or wait: its tasks are requeued once it has been silent for its TTL of "+ttl, "%s", disconnected)
	}
}

// checkStuckSlots reports the slots whose handlers were told to stop and have not returned. They
// are only notes, because scripts wait for a healthy cluster between the restarts of masters, and
// a hung handler does not endanger those.
func (l *List) checkStuckSlots(w *taskraftv1.Worker) {
	const restart = "restart it; with --exit-when-stuck it exits by itself, for its supervisor to restart"
	if stuck.Slots(w) == 0 {
		return
	}
	slots := fmt.Sprintf("%s of %d", plural(stuck.Slots(w), "stuck slot"), w.GetSlots())
	if tasks := stuck.Tasks(w); tasks != "" {
		slots += ", in " + tasks
	}
	switch id := w.GetWorkerId(); {
	case w.GetStuck() == 0:
		l.Add(Note, StuckSlots, id, "wait if the task is only slow, and restart the worker if it hangs",
			"has %s: a handler was told to stop, and its queue's stop grace has not ended", slots)
	case w.GetStuck() < w.GetSlots():
		l.Add(Note, StuckSlots, id, restart, "has %s: a handler that was told to stop has not returned", slots)
	default:
		l.Add(Note, StuckWorker, id, restart, "has %s: it cannot run tasks until a handler returns", slots)
	}
}

// CheckQueues reports these conditions for each queue. Call it after CheckMasters.
//   - No connected worker can run some of its tasks.
//   - Dead letters were evicted before their retention expired.
//   - A dead task blocks the later tasks with its key.
//   - It has many idempotency keys, and a master is short of memory or disk space.
//   - A restore has paused it.
func (l *List) CheckQueues(queues []*taskraftv1.Queue) {
	l.checkRestorePauses(queues)
	for _, q := range queues {
		l.checkEvictedDeadLetters(q)
		l.checkBlockedKeys(q)
		l.checkLongHold(q)
		l.checkIdempotencyKeys(q)
		n := uint64(0)
		for _, u := range q.GetUnserved() {
			n += u.GetTasks()
		}
		if n == 0 {
			continue
		}
		requirements := ""
		if first := DescribeRequirements(q.GetUnserved()[0]); first != "" {
			requirements = ": " + first
			if more := len(q.GetUnserved()) - 1; more > 0 {
				requirements += fmt.Sprintf(", and %d more", more)
			}
		}
		l.Add(Note, "queues", "", "start a worker that can run them; see taskraft queue get "+q.GetName(), "queue %s has %s that no connected worker can run%s", q.GetName(), plural(int(n), "task"), requirements)
		l.Findings[len(l.Findings)-1].Queue = q.GetName()
	}
}

// DescribeRequirements lists what a worker must offer to run u, a group of tasks that no connected
// worker can run.
func DescribeRequirements(u *taskraftv1.Unserved) string {
	var requirements []string
	if u.GetKind() != "" {
		requirements = append(requirements, "kind "+u.GetKind())
	}
	if u.GetProgram() != "" {
		requirements = append(requirements, "program "+u.GetProgram())
	}
	for _, key := range slices.Sorted(maps.Keys(u.GetRequire())) {
		requirements = append(requirements, "label "+key+"="+u.GetRequire()[key])
	}
	for _, amount := range quantity.FormatAmounts(u.GetNeeds()) {
		requirements = append(requirements, "amount "+amount)
	}
	return strings.Join(requirements, ", ")
}
