package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// StuckHandler describes a handler that was told to stop, and has not returned.
type StuckHandler struct {
	Fence uint64
	// Task, Queue and Kind are unset if the session did not hold the attempt when the handler was
	// first reported, and below feature level 7.
	Task        uint64
	Queue, Kind string

	// The remaining fields are derived. Only Machine.StuckHandlers sets them.
	Worker string
	// Stopping means that the task is still Stopping, so the slot also counts towards Session.Held.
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

// StuckHandlers returns the stuck handlers of all workers, as of the cluster's time now.
//
// A worker whose process is blocked cannot report its stuck handlers. A handler therefore also
// counts as stuck once its task has been Stopping for StopGrace.
func (m *Machine) StuckHandlers(now int64) (all []StuckHandler) {
	isReported := make(map[uint64]bool)
	m.sessions.records.Scan(func(id uint64, _ *sessionRecord) bool {
		for _, h := range m.sessions.statesByID[id].reportedStuckHandlers() {
			isReported[h.Fence] = true
			all = append(all, h)
		}
		return true
	})
	for t := range m.Find(&fsmpb.TaskFilter{States: []uint32{uint32(Stopping)}}, 0) {
		stoppingSince := t.Deadline - stopGrace(t, m.queueStates[t.Queue].rec.settings)
		if t.IsHeldBySession() && !isReported[t.Fence] && now-stoppingSince > StopGrace {
			all = append(all, StuckHandler{Fence: t.Fence, Task: t.ID, Queue: t.Queue, Kind: t.Kind, Worker: t.Worker, Stopping: true})
		}
	}
	return all
}

// reportedStuckHandlers returns a copy of the stuck handlers in the session's record, with their
// derived fields.
func (s *sessionState) reportedStuckHandlers() []StuckHandler {
	handlers := slices.Clone(s.rec.StuckHandlers)
	if len(handlers) == 0 { // any stuck handlers were reported below feature level 7
		for _, fence := range s.rec.Stuck {
			handlers = append(handlers, StuckHandler{Fence: fence})
		}
	}
	for i := range handlers {
		handlers[i].Worker = s.rec.Worker
		_, handlers[i].Stopping = s.taskIDByFence.Get(handlers[i].Fence)
	}
	return handlers
}
