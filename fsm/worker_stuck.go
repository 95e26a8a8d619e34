package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
)

// StuckHandler describes a handler that was told to stop, and has not returned.
type StuckHandler struct {
	Fence uint64
	// Task, Queue and Kind are unset if the session did not hold the attempt when the handler was
	// first reported, and below feature level 7.
	Task        uint64
	Queue, Kind string
	// Stopping means that the task is still Stopping, so the slot also counts towards Session.Held.
	// It is derived, and not stored in the session's record.
	Stopping bool
}

// setStuckHandlers records the fencing tokens of the session's stuck handlers, and their tasks.
func (m *Machine) setStuckHandlers(s *sessionState, fences []uint64) {
	if m.atLevel(feature.StuckTasks) {
		handlers := m.describeStuckHandlers(s, fences)
		m.sessions.edit(s).StuckHandlers = handlers
		// A polling worker asks only for the tasks that it has room for. Its stuck handlers are
		// inferred from its heartbeats, and are only displayed.
		if s.rec.Pull {
			fences = nil
		}
	}
	m.withholdStuckCapacity(s, fences)
}

// describeStuckHandlers finds the tasks of the stuck handlers with these fencing tokens.
func (m *Machine) describeStuckHandlers(s *sessionState, fences []uint64) (handlers []StuckHandler) {
	known := make(map[uint64]StuckHandler, len(s.rec.StuckHandlers))
	for _, h := range s.rec.StuckHandlers {
		known[h.Fence] = h
	}
	for _, fence := range fences {
		h := known[fence]
		h.Fence = fence
		if id, held := s.taskIDByFence.Get(fence); held {
			t, _ := m.tasks.Get(id)
			h.Task = id
			h.Queue = t.Queue
			h.Kind = t.Kind
		}
		handlers = append(handlers, h)
	}
	return handlers
}

// publicStuckHandlers returns a copy of the session's stuck handlers, with Stopping set.
func (s *sessionState) publicStuckHandlers() []StuckHandler {
	handlers := slices.Clone(s.rec.StuckHandlers)
	if len(handlers) == 0 { // any stuck handlers were reported below feature level 7
		for _, fence := range s.rec.Stuck {
			handlers = append(handlers, StuckHandler{Fence: fence})
		}
	}
	for i := range handlers {
		_, handlers[i].Stopping = s.taskIDByFence.Get(handlers[i].Fence)
	}
	return handlers
}
