package model

import "github.com/taskraft/taskraft/fsm/fsmpb"

// Worker is what the table knows about a worker id beyond its session.
type Worker struct {
	Boot    string // of its last process
	Seen    int64  // when its last session opened or ended
	Drained bool   // by an operator: no process of it gets ordinary tasks
	Token   uint64 // of its last process; 0: none

	retiredBoots map[string]bool // boot ids that were replaced or removed, for ever
}

// drainWorker stops or resumes the assignment of tasks to a worker, for all its processes.
func (m *Machine) drainWorker(c *fsmpb.DrainWorker) Result {
	w := m.workers[c.GetWorker()]
	switch {
	case w == nil:
		return Result{Outcome: "NO_WORKER"}
	case w.Drained == !c.GetUndo():
		return Result{Outcome: "DUPLICATE"}
	}
	w.Drained = !c.GetUndo()
	if s := m.workerSession(c.GetWorker()); s != nil && w.Drained {
		s.clearReservation()
		s.clearing = false // it will never be the one that runs a task alone
	}
	return Result{Outcome: "ACCEPTED"}
}

// removeWorker ends a worker's session and refuses its process for ever. If the worker holds
// tasks, this needs force: they return to their places in the queue and their fences expire. A new
// process of the worker is not drained.
func (m *Machine) removeWorker(c *fsmpb.RemoveWorker) Result {
	w, s := m.workers[c.GetWorker()], m.workerSession(c.GetWorker())
	switch {
	case w == nil:
		return Result{Outcome: "NO_WORKER"}
	case s != nil && len(m.heldTasks(s)) > 0 && !c.GetForce():
		return Result{Outcome: "WORKER_BUSY"}
	}
	w.retiredBoots[w.Boot], w.Drained = true, false
	if s != nil {
		m.closeSession(s.id, "removed")
	}
	m.invalidateOtherProcesses(c.GetWorker(), "")
	return Result{Outcome: "ACCEPTED"}
}

// invalidateOtherProcesses expires the redeemable fences of a worker's other processes, even if the
// table has no record of them (S6).
func (m *Machine) invalidateOtherProcesses(worker, boot string) {
	for _, t := range m.all {
		if t.Redeemable && t.Worker == worker && t.Boot != boot {
			m.touch(t)
			t.clearAttempt()
		}
	}
}
