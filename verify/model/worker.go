package model

import "github.com/taskraft/taskraft/fsm/fsmpb"

// Worker is the state of a worker id that outlives its sessions.
type Worker struct {
	Boot    string // the boot id of its last process
	Seen    int64  // when its last session opened or closed
	Drained bool   // an operator has drained it, so none of its processes gets ordinary tasks
	Token   uint64 // the token of its last process; 0: none

	retiredBoots map[string]bool // boot ids that were permanently replaced or removed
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
		s.clearing = false // a drained worker will never run a task alone
	}
	return Result{Outcome: "ACCEPTED"}
}

// removeWorker closes a worker's session and permanently rejects its process. If the worker holds
// tasks, the command needs force. The tasks then return to their positions in the queue, and their
// fencing tokens become invalid. A new process of the worker is not drained.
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

// invalidateOtherProcesses invalidates the attempts that a worker's other processes have lost with
// their sessions, but could still complete (S6). It does so even if the state has no record of
// those processes.
func (m *Machine) invalidateOtherProcesses(worker, boot string) {
	for _, t := range m.all {
		if t.Redeemable && t.Worker == worker && t.Boot != boot {
			m.touch(t)
			t.clearAttempt()
		}
	}
}
