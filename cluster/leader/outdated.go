package leader

import (
	"math"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

// reregistrationLevel returns the lowest feature level at which the session record rec could store more
// of the worker's capabilities, or math.MaxUint16 if it has them all. Every capability that
// openSessionCommand omits below some level needs a case here.
func (h *Hello) reregistrationLevel(rec *fsm.Session) uint16 {
	switch {
	case !rec.HasCapabilities(h.Kinds, h.Programs, h.Steps) || !rec.HasAmounts(h.Has):
		return feature.TaskMatching
	case rec.Blobs != h.Blobs:
		return feature.Blobs
	}
	return math.MaxUint16
}

// updateFeatureLevel records the state's feature level. If the level has risen, it renews the
// sessions that have become outdated.
func (l *leadership) updateFeatureLevel(level uint16) {
	if level == l.appliedFeatureLevel {
		return
	}
	l.appliedFeatureLevel = level
	for _, s := range l.sessionsByID {
		l.reregisterIfOutdated(s)
	}
}

// reregisterIfOutdated makes a worker register again if the state can now record more of its
// capabilities. The session and its attempts continue.
//
// A stream is closed as in a failover, which every kind and version of worker handles. A draining
// worker is skipped, because it needs no capabilities until it attaches again. A waiting poll
// returns, because the next poll renews the session.
func (l *leadership) reregisterIfOutdated(s *session) {
	if stream := s.stream; stream != nil && !stream.draining && l.appliedFeatureLevel >= stream.reregistrationLevel {
		l.closeStream(stream, &NotLeaderError{})
	}
	if poll := s.poll; poll != nil && l.appliedFeatureLevel >= poll.reregistrationLevel {
		poll.mustReregister = true
		poll.wake.Notify()
	}
}
