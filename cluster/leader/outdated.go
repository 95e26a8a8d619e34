package leader

import (
	"maps"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

// reregistrationLevel returns the feature level at which the worker should register again. At lower
// levels, its session record rec cannot store some of the capabilities in h. The result is the
// lowest level that can store more of them, or math.MaxUint16 if rec has them all. Every capability
// that openSessionCommand omits below some level needs a case here.
func (h *Hello) reregistrationLevel(rec *fsm.Session) uint16 {
	app, revisions := h.declarationsAt(feature.CodeOwners)
	switch {
	case !rec.HasCapabilities(h.Kinds, h.Programs, h.Steps) || !rec.HasAmounts(h.Has) || rec.Blobs != h.Blobs:
		return feature.Floor // the session is from before the migration
	case rec.App != app || !maps.Equal(rec.Schedules, revisions):
		return feature.CodeOwners
	case rec.Supervises != h.Supervises:
		return feature.Supervision
	case rec.Compensates != h.Compensates:
		return feature.Compensations
	case !slices.Equal(rec.Limits, h.Limits):
		return feature.KindLimits
	}
	return math.MaxUint16
}

// updateFeatureLevel records the state's feature level. If the level has risen, workers register
// again if the state can now record more of their capabilities.
func (l *leadership) updateFeatureLevel(level uint16) {
	if level == l.appliedFeatureLevel {
		return
	}
	l.appliedFeatureLevel = level
	for _, s := range l.sessionsByID {
		l.reregisterIfOutdated(s)
	}
}

// reregisterIfOutdated makes a worker register again if the feature level has risen far enough to
// record more of its capabilities. The session and its attempts continue.
//   - If the worker has a stream, the stream is closed as in a failover. Every kind and version of
//     worker reacts by attaching again.
//   - If that worker is draining, nothing happens. It needs no capabilities until it attaches
//     again.
//   - If the worker has a waiting poll, the poll returns. The next poll registers the worker again.
func (l *leadership) reregisterIfOutdated(s *session) {
	if stream := s.stream; stream != nil && !stream.draining && l.appliedFeatureLevel >= stream.reregistrationLevel {
		l.closeStream(stream, &NotLeaderError{})
	}
	if poll := s.poll; poll != nil && l.appliedFeatureLevel >= poll.reregistrationLevel {
		poll.mustReregister = true
		poll.wake.Notify()
	}
}
