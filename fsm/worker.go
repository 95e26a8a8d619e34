package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Worker is a copy of the state of one worker id.
type Worker struct {
	Name    string
	Boot    string // boot id of the worker's latest process
	SeenAt  int64  // when its last session opened or closed
	Drained bool
	Token   uint64   // number of the token that the worker's latest process used, or 0
	Session *Session // nil if it has no session, or its session is closing
}

// workerRecord is the stored state of a worker id that outlasts its sessions, such as its current
// boot id and the replaced ones. It may be changed in place during the epoch that created it.
type workerRecord struct {
	epoch uint64
	name  string
	boot  string
	// retiredBoots lists at most MaxRetiredBoots boot ids, oldest first. The slice is replaced
	// instead of modified.
	retiredBoots []string
	seenAt       int64  // when its last session opened or closed
	drained      bool   // if set, the worker gets no tasks except from broadcasts
	token        uint64 // number of the token that the worker's latest process used, or 0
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

// expiresAt returns the time at which a worker without a session is dropped. It returns 0 if the
// worker has a session.
func (w *workerState) expiresAt() int64 {
	if w.session != nil {
		return 0
	}
	return base.AddTime(w.rec.seenAt, KeepWorker)
}

// updateWorker applies change to a worker's record, which it first copies if a snapshot shares it.
// It then updates the worker's due time.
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

// registerProcess makes boot the worker's current process, and creates the worker if w is nil. The
// replaced boot id is rejected from then on, and its fences expire.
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

// retire makes the state machine reject the worker's process with this boot id from now on.
func (w *workerRecord) retire(boot string) {
	if !slices.Contains(w.retiredBoots, boot) {
		w.retiredBoots = record.AppendCopy(w.retiredBoots, boot, MaxRetiredBoots)
	}
}

// IsBootRetired reports whether a worker's process is permanently rejected, because another process
// has taken over the worker id or an operator has removed the worker.
func (m *Machine) IsBootRetired(name, boot string) bool {
	w := m.sessions.workerStates[name]
	return w != nil && slices.Contains(w.rec.retiredBoots, boot)
}

// voidOtherProcesses invalidates the attempts that the worker's other processes lost with their
// sessions, so that those processes can no longer complete them.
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

// expireWorker drops a worker that has had no session for KeepWorker.
func (m *Machine) expireWorker(name string) {
	m.budget--
	m.removeWorkerPushes(name, false)
	m.setNameDue(dueWorker, name, m.sessions.workerStates[name].expiresAt(), 0)
	delete(m.sessions.workerStates, name)
	m.sessions.workers.Delete(name)
}

// drainWorker stops or resumes the assignment of tasks to a worker. The setting outlasts the
// worker's processes, so that a restart does not undo an operator's draining of a host.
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
			m.stopWithholdingTasks(w.session)
		}
		changed.Session = w.session.rec.ID
	}
	m.emit(changed)
}

// removeWorker closes a worker's session, removes its push address, and permanently rejects its
// current process. A new process may use the worker id again.
func (m *Machine) removeWorker(c *fsmpb.RemoveWorker) Result {
	w := m.sessions.workerStates[c.GetWorker()]
	if w == nil {
		if m.removeWorkerPushes(c.GetWorker(), true) { // the name may be a push address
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
		m.removeSession(s, CauseRemoved)
	}
	m.voidOtherProcesses(w.rec.name, "")
	return Result{Outcome: Accepted}
}
