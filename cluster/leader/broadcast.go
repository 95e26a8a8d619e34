package leader

import "github.com/taskraft/taskraft/fsm"

// A broadcast creates one task for each worker, called a target. Each session has an extra slot
// that is reserved for targets. Whenever a target may have become ready, or that slot may have
// become free, the worker's consumer is rechecked. An Assign delivers a waiting target regardless
// of its N.

// recheckWorker schedules a recheck of a worker's consumer for the end of this apply.
func (l *leadership) recheckWorker(worker string) { l.recheckSession(l.sessionsByWorker[worker]) }

// recheckSession is like recheckWorker for a session, which may be nil.
func (l *leadership) recheckSession(s *session) {
	switch {
	case s == nil:
	case s.stream != nil:
		l.recheckConsumer(&s.stream.consumer)
	case s.poll != nil:
		l.recheckConsumer(&s.poll.consumer)
	}
}

// recheckAllWorkers calls recheckWorker for every worker. It is needed when, for example, a queue
// with targets may have been resumed.
func (l *leadership) recheckAllWorkers() {
	for worker := range l.sessionsByWorker {
		l.recheckWorker(worker)
	}
}

// planBroadcastTask plans an Assign for a consumer whose worker has a target waiting.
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

// queueForAssign lists a stream's consumer for an Assign in the next entry. It must be called before
// the plan is extended, because a consumer with a plan is taken to be listed already.
func (l *leadership) queueForAssign(c *consumer) {
	if c.stream != nil && c.planned == 0 && !c.broadcastPlanned {
		l.planned = append(l.planned, c)
	}
}

// isBroadcastTask reports whether t is the target of a broadcast, and therefore uses the session's extra
// slot.
func isBroadcastTask(t *fsm.Task) bool { return t.Extras != nil && t.Extras.Target != nil }
