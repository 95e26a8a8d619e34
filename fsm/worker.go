package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Worker is what the table knows about a worker id. A copy.
type Worker struct {
	Name    string
	Boot    string // of its last process
	SeenAt  int64  // when its last session opened or ended
	Drained bool
	Token   uint64   // the number of its last process's token; 0: that had none
	Session *Session // nil: it has none, or one that is ending
}

// workerRecord is what the table knows about a worker id beyond its sessions: the current boot id
// and the ones that it replaced. The epoch that created it changes it in place.
type workerRecord struct {
	epoch        uint64
	name         string
	boot         string
	retiredBoots []string // oldest first, at most MaxRetiredBoots; replaced, not changed
	seenAt       int64    // when its last session opened or ended
	drained      bool     // it gets no tasks but targets of broadcasts
	token        uint64   // its last process's; 0: that had none
}

// workerState is a worker in memory: its record and its session, if it has one.
type workerState struct {
	rec     *workerRecord
	session *sessionState
}

// view returns the exported copy.
func (w *workerState) view() *Worker {
	v := &Worker{Name: w.rec.name, Boot: w.rec.boot, SeenAt: w.rec.seenAt, Drained: w.rec.drained, Token: w.rec.token}
	if w.session != nil && w.session.rec.Ending == CauseNone {
		v.Session = w.session.view()
	}
	return v
}

// expiresAt returns when a worker without a session is dropped; 0: never.
func (w *workerState) expiresAt() int64 {
	if w.session != nil {
		return 0
	}
	return base.AddTime(w.rec.seenAt, KeepWorker)
}

// updateWorker changes a worker's record (a copy if a snapshot shares it) and updates the index.
func (m *Machine) updateWorker(w *workerState, change func(*workerState, *workerRecord)) {
	oldDue := w.expiresAt()
	if w.rec.epoch != m.sessions.epoch {
		c := *w.rec
		c.epoch = m.sessions.epoch
		w.rec = &c
		m.sessions.workers.Set(c.name, w.rec)
	}
	change(w, w.rec)
	m.setNameDue(dueWorker, w.rec.name, oldDue, w.expiresAt())
}

// registerProcess makes boot the worker's current process. The boot id that it replaces is refused
// for ever and its fences expire.
func (m *Machine) registerProcess(w *workerState, name, boot string) *workerState {
	if w == nil {
		w = &workerState{rec: &workerRecord{epoch: m.sessions.epoch, name: name, boot: boot, seenAt: m.now}}
		m.sessions.workerStates[name] = w
		m.sessions.workers.Set(name, w.rec)
		m.setNameDue(dueWorker, name, 0, w.expiresAt())
	}
	if w.rec.boot != boot {
		m.updateWorker(w, func(_ *workerState, rec *workerRecord) {
			rec.retire(rec.boot)
			rec.boot = boot
		})
	}
	m.voidOtherProcesses(name, boot)
	return w
}

// retire makes the table refuse a process of the worker from now on.
func (w *workerRecord) retire(boot string) {
	if !slices.Contains(w.retiredBoots, boot) {
		w.retiredBoots = record.AppendCopy(w.retiredBoots, boot, MaxRetiredBoots)
	}
}

// IsBootRetired reports whether another process has taken the worker over from this one, or an operator
// has removed it: it is refused for ever.
func (m *Machine) IsBootRetired(name, boot string) bool {
	w := m.sessions.workerStates[name]
	return w != nil && slices.Contains(w.rec.retiredBoots, boot)
}

// voidOtherProcesses expires the redeemable fences of the worker's other processes.
func (m *Machine) voidOtherProcesses(name, boot string) {
	f := m.sessions.lostFences[name]
	if f == nil {
		return
	}
	for _, id := range f.Tasks() {
		if t, _ := m.tasks.Get(id); t.Boot != boot {
			m.voidRedeemable(m.queueStates[t.Queue], t)
		}
	}
}

// expireWorker drops a worker that has had no session for long.
func (m *Machine) expireWorker(name string) {
	m.budget--
	m.removeWorkerPushes(name, false)
	m.setNameDue(dueWorker, name, m.sessions.workerStates[name].expiresAt(), 0)
	delete(m.sessions.workerStates, name)
	m.sessions.workers.Delete(name)
}

// drainWorker stops or resumes the assignment of tasks to a worker. The setting survives the
// worker's processes: a restart does not undo it for an operator who drains a host.
func (m *Machine) drainWorker(c *fsmpb.DrainWorker) Result {
	w := m.sessions.workerStates[c.GetWorker()]
	switch {
	case w == nil:
		return Result{Outcome: NoWorker}
	case w.rec.drained != c.GetUndo():
		return Result{Outcome: Duplicate}
	}
	m.setDrained(w, !c.GetUndo())
	return Result{Outcome: Accepted}
}

func (m *Machine) setDrained(w *workerState, on bool) {
	m.updateWorker(w, func(_ *workerState, rec *workerRecord) { rec.drained = on })
	changed := Event{Kind: WorkerChanged, Name: w.rec.name}
	if w.session != nil {
		w.session.drained = on
		if on {
			m.stopClearing(w.session)
		}
		changed.Session = w.session.rec.ID
	}
	m.emit(changed)
}

// removeWorker ends a worker's session, removes the address that the leader dials for it, and
// refuses its process for ever. A new process may use the id again.
func (m *Machine) removeWorker(c *fsmpb.RemoveWorker) Result {
	w := m.sessions.workerStates[c.GetWorker()]
	if w == nil {
		if m.removeWorkerPushes(c.GetWorker(), true) { // by its address
			return Result{Outcome: Accepted}
		}
		return Result{Outcome: NoWorker}
	}
	s := w.session
	if s != nil && s.held.Len() > 0 && !c.GetForce() {
		return Result{Outcome: WorkerBusy}
	}
	m.removeWorkerPushes(w.rec.name, true)
	m.updateWorker(w, func(_ *workerState, rec *workerRecord) {
		rec.retire(rec.boot)
		rec.drained = false
	})
	m.emit(Event{Kind: WorkerChanged, Name: w.rec.name})
	if s != nil {
		m.markSessionClosed(s, CauseRemoved)
		m.returnHeldTasks(s, MaxSlots)
	}
	m.voidOtherProcesses(w.rec.name, "")
	return Result{Outcome: Accepted}
}
