package leaderconn

import "time"

// An outage is logged once it has lasted for outageLogDelay, and then every outageLogInterval.
const (
	outageLogDelay    = 3 * time.Second
	outageLogInterval = 5 * time.Minute
)

// outageKind is a reason why calls cannot reach the leader, with its log messages.
type outageKind struct {
	warning, recovery string
}

var (
	noMasterOutage = &outageKind{warning: "no master answers", recovery: "a master answers again"}
	noLeaderOutage = &outageKind{warning: "no leader answers", recovery: "the leader answers again"}
)

// currentOutage returns the kind of the current outage, or nil if the leader responds.
func (t *Tracker) currentOutage() *outageKind {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.isLeaderUp():
		return nil
	case t.anyUp():
		return noLeaderOutage
	}
	return noMasterOutage
}

// outageLogger logs the periods in which the leader does not respond.
type outageLogger struct {
	startTime time.Time   // when the leader stopped responding
	kind      *outageKind // nil while the leader responds
	nextLog   time.Time   // when kind is logged, if it lasts until then
	logged    *outageKind // the kind that was last logged during this outage, if any
}

// update checks for an outage. It logs a lasting outage, repeats the message every
// outageLogInterval, and logs the recovery.
func (o *outageLogger) update(tracker *Tracker) {
	now := time.Now()
	switch kind := tracker.currentOutage(); {
	case kind == nil:
		if o.logged != nil {
			tracker.log.Info(o.logged.recovery, "dur", now.Sub(o.startTime).Round(time.Millisecond))
		}
		*o = outageLogger{}
	case kind != o.kind:
		if o.kind == nil {
			o.startTime = now
		}
		o.kind = kind
		o.nextLog = now.Add(outageLogDelay)
	case !now.Before(o.nextLog):
		if err := tracker.leaderUnreachable(); err != nil {
			tracker.log.Warn(kind.warning, "err", err)
			o.logged = kind
			o.nextLog = now.Add(outageLogInterval)
		}
	}
}
