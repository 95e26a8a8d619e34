package leader

import "github.com/taskraft/taskraft/fsm"

// A broadcast creates one task for each worker, which the state machine calls a target. Each
// session has an extra slot that is reserved for these tasks. The leader rechecks a worker whenever
// such a task may have become ready, or the extra slot may have become free. An Assign command
// delivers a waiting broadcast task regardless of how many tasks it requests.

// recheckWorker schedules a recheck of a worker's consumer for the end of this apply.
func (l *leadership) recheckWorker(worker string) { l.recheckSession(l.sessionsByWorker[worker]) }

// recheckSession schedules a check for tasks that a session's stream or poll can receive. The check
// runs at the end of the current apply. s may be nil.
func (l *leadership) recheckSession(s *session) {
	switch {
	case s == nil:
	case s.stream != nil:
		l.recheckConsumer(&s.stream.consumer)
	case s.poll != nil:
		l.recheckConsumer(&s.poll.consumer)
	}
}

// recheckAllWorkers schedules a check for assignable tasks for every worker. It is needed when, for
// example, a queue that holds the per-worker tasks of a broadcast may have been resumed.
func (l *leadership) recheckAllWorkers() {
	for worker := range l.sessionsByWorker {
		l.recheckWorker(worker)
	}
}

// planBroadcastTask plans an assignment for a consumer if a broadcast has created a task for its
// worker, and that task can start.
func (l *leadership) planBroadcastTask(m *fsm.Machine, c *consumer) {
	if c.broadcastPlanned || c.broadcastInFlight || !m.CanStartTarget(c.session) {
		return
	}
	if c.poll != nil {
		c.broadcastPlanned = true
		c.poll.wake.Notify()
		return
	}
	l.queueForAssign(c)
	c.broadcastPlanned = true
}

// queueForAssign adds a stream's consumer to the list of those that get an Assign command in the
// next entry. Call it before reserving anything for the consumer, because it assumes that a
// consumer with reservations for that entry is already in the list.
func (l *leadership) queueForAssign(c *consumer) {
	if c.stream != nil && c.planned == 0 && !c.broadcastPlanned {
		l.planned = append(l.planned, c)
	}
}

// isBroadcastTask reports whether t is a task that a broadcast has created for one worker. Such a
// task runs in an extra slot of the worker's session.
func isBroadcastTask(t *fsm.Task) bool { return t.Extras != nil && t.Extras.Target != nil }
