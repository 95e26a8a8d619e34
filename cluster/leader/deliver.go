package leader

import "github.com/taskraft/taskraft/fsm"

// A broadcast has one target for each worker. It runs in a slot that each session reserves
// for targets. Whenever a target may have become ready or that slot free, the worker's
// consumer is checked again. An Assign delivers a waiting target whatever its n is.

// recheckWorker has a worker's consumer checked at the end of this apply.
func (l *leadership) recheckWorker(worker string) { l.recheckSession(l.sessionsByWorker[worker]) }

// recheckSession does so for a session, which may be nil.
func (l *leadership) recheckSession(s *session) {
	switch {
	case s == nil:
	case s.stream != nil:
		l.recheckConsumer(&s.stream.consumer)
	case s.poll != nil:
		l.recheckConsumer(&s.poll.consumer)
	}
}

// recheckAllWorkers does so for every worker: a queue with targets may have been resumed.
func (l *leadership) recheckAllWorkers() {
	for worker := range l.sessionsByWorker {
		l.recheckWorker(worker)
	}
}

// planTarget plans an Assign for a consumer whose worker has a target waiting.
func (l *leadership) planTarget(m *fsm.Machine, c *consumer) {
	if c.targetPlanned || c.targetInFlight || !m.CanStartTarget(c.session) {
		return
	}
	if c.poll != nil {
		c.targetPlanned = true
		c.poll.wake.Notify()
		return
	}
	l.addPlanned(c)
	c.targetPlanned = true
}

// addPlanned puts the consumer's plan into the next entry.
func (l *leadership) addPlanned(c *consumer) {
	if c.stream != nil && c.planned == 0 && !c.targetPlanned {
		l.planned = append(l.planned, c)
	}
}

// isTarget reports whether a session holds t in the slot reserved for targets.
func isTarget(t *fsm.Task) bool { return t.Extras != nil && t.Extras.Target != nil }
