package leaderconn

import "time"

// An outage is logged once it has lasted for outageLogDelay, and then every outageLogInterval.
const (
	outageLogDelay    = 3 * time.Second
	outageLogInterval = 5 * time.Minute
)

// outageKind is the reason why calls cannot reach the leader.
type outageKind uint8

const (
	noOutage       outageKind = iota
	noLeaderOutage            // some master responds, but the leader does not
	noMasterOutage            // no master responds
)

func (t *Tracker) currentOutage() outageKind {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.isLeaderUp():
		return noOutage
	case t.anyUp():
		return noLeaderOutage
	}
	return noMasterOutage
}

// outageLogger logs the periods in which the leader does not respond.
type outageLogger struct {
	startTime  time.Time // when the leader stopped responding
	kind       outageKind
	nextLog    time.Time  // when kind is logged, if it lasts until then
	lastLogged outageKind // noOutage if the current outage has not been logged yet
}

// update checks for an outage. It logs a lasting outage, repeats the message every
// outageLogInterval, and logs the recovery.
func (o *outageLogger) update(tracker *Tracker) {
	now := time.Now()
	switch kind := tracker.currentOutage(); {
	case kind == noOutage:
		duration := now.Sub(o.startTime).Round(time.Millisecond)
		switch o.lastLogged {
		case noMasterOutage:
			tracker.log.Info("a master answers again", "dur", duration)
		case noLeaderOutage:
			tracker.log.Info("the leader answers again", "dur", duration)
		}
		*o = outageLogger{}
	case kind != o.kind:
		if o.kind == noOutage {
			o.startTime = now
		}
		o.kind = kind
		o.nextLog = now.Add(outageLogDelay)
	case !now.Before(o.nextLog):
		err := tracker.leaderUnreachable()
		if err == nil {
			return // the leader has just come back
		}
		if kind == noMasterOutage {
			tracker.log.Warn("no master answers", "err", err)
		} else {
			tracker.log.Warn("no leader answers", "err", err)
		}
		o.lastLogged = kind
		o.nextLog = now.Add(outageLogInterval)
	}
}
