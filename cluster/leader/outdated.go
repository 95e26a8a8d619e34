package leader

import (
	"math"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

// outdatedAtLevel returns the feature level from which the table could know more of what the process runs and has.
// Every capability that openSessionCommand leaves out below some level needs a case here.
func (h *Hello) outdatedAtLevel(rec *fsm.Session) uint16 {
	switch {
	case !rec.HasCapabilities(h.Kinds, h.Programs, h.Steps) || !rec.HasAmounts(h.Has):
		return feature.TaskMatching
	case rec.Blobs != h.Blobs:
		return feature.Blobs
	}
	return math.MaxUint16
}

// updateFeatureLevel notes the table's feature level, and renews the sessions that a higher level has outdated.
func (l *leadership) updateFeatureLevel(level uint16) {
	if level == l.level {
		return
	}
	l.level = level
	for _, s := range l.sessionsByID {
		l.renewIfOutdated(s)
	}
}

// renewIfOutdated has a worker register again if the table can now record more of its capabilities. Its
// session and attempts continue.
//
// A stream ends as in a failover, which every kind and version of worker handles. A draining worker needs no
// capabilities until it attaches again. A waiting poll returns, because the next poll renews the session.
func (l *leadership) renewIfOutdated(s *session) {
	if stream := s.stream; stream != nil && !stream.draining && l.level >= stream.outdatedAtLevel {
		l.closeStream(stream, &NotLeaderError{})
	}
	if poll := s.poll; poll != nil && l.level >= poll.outdatedAtLevel {
		poll.outdated = true
		poll.wake.Notify()
	}
}
