package rpc

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// stuckHandlersByWorker returns the stuck handlers of all workers, keyed by worker id.
func (s *Server) stuckHandlersByWorker(m *fsm.Machine) map[string][]fsm.StuckHandler {
	byWorker := make(map[string][]fsm.StuckHandler)
	for _, h := range m.StuckHandlers(s.node.EstimateNow()) {
		byWorker[h.Worker] = append(byWorker[h.Worker], h)
	}
	return byWorker
}

func addStuckHandlers(w *taskraftv1.Worker, handlers []fsm.StuckHandler) {
	for _, h := range handlers {
		w.StuckHandlers = append(w.StuckHandlers, &taskraftv1.StuckHandler{
			Fence: h.Fence, Task: h.Task, Queue: h.Queue, Kind: h.Kind, Stopping: h.Stopping,
		})
		if !h.Stopping {
			w.Stuck++
		}
	}
}

// wasToldToStop reports whether an attempt has ended without a report from its handler, which may
// therefore still be running.
func wasToldToStop(a fsm.EndedAttempt) bool { return a.Verb == fsm.VerbNone }

// markStuckAttempts marks those ended attempts of a task whose handlers are stuck.
func markStuckAttempts(t *taskraftv1.Task, handlers []fsm.StuckHandler) {
	for _, a := range t.Ended {
		a.Stuck = slices.ContainsFunc(handlers, func(h fsm.StuckHandler) bool { return h.Fence == a.Fence })
	}
}
