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

// workerRecord is the stored state of a worker id that outlasts its sessions, such as the boot ids
// of its current and earlier processes. It is copy-on-write: it may be changed in place only until
// the next snapshot is taken.
type workerRecord struct {
	snapshotEpoch uint64
	name          string
	bootID        string
	// rejectedBootIDs identifies the worker's processes that were replaced or removed. It has at
	// most MaxRetiredBoots items, oldest first. The slice is replaced instead of modified.
	rejectedBootIDs   []string
	seenAt            int64  // when its last session opened or closed
	drainedByOperator bool   // if set, the worker gets no tasks except from broadcasts
	token             uint64 // number of the token that the worker's latest process used, or 0
}

// workerState is a worker in memory: its record and its session, if it has one.
type workerState struct {
	rec     *workerRecord
	session *sessionState
}

// publicCopy returns a copy of the worker's state for readers outside this package.
func (w *workerState) publicCopy() *Worker {
	v := &Worker{Name: w.rec.name, Boot: w.rec.bootID, SeenAt: w.rec.seenAt, Drained: w.rec.drainedByOperator, Token: w.rec.token}
	if w.session != nil && w.session.rec.Ending == CauseNone {
		v.Session = w.session.publicCopy()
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
// It then updates the deadline at which the worker is dropped for having no session.
func (m *Machine) updateWorker(w *workerState, change func(*workerState, *workerRecord)) {
	oldDue := w.expiresAt()
	if w.rec.snapshotEpoch != m.sessions.snapshotEpoch {
		c := *w.rec
		c.snapshotEpoch = m.sessions.snapshotEpoch
		w.rec = &c
		m.sessions.workerRecords.Set(c.name, w.rec)
	}
	change(w, w.rec)
	m.setNamedDeadline(dueWorkerExpiry, w.rec.name, oldDue, w.expiresAt())
}

// registerProcess makes boot the worker's current process, and creates the worker if w is nil. The
// replaced boot id is rejected from then on, and its fences expire.
func (m *Machine) registerProcess(w *workerState, name, boot string) *workerState {
	if w == nil {
		w = &workerState{rec: &workerRecord{snapshotEpoch: m.sessions.snapshotEpoch, name: name, bootID: boot, seenAt: m.now}}
		m.sessions.workerStates[name] = w
		m.sessions.workerRecords.Set(name, w.rec)
		m.setNamedDeadline(dueWorkerExpiry, name, 0, w.expiresAt())
	}
	if w.rec.bootID != boot {
		m.updateWorker(w, func(_ *workerState, rec *workerRecord) {
			rec.rejectBootID(rec.bootID)
			rec.bootID = boot
		})
	}
	m.invalidateAttemptsOfOtherProcesses(name, boot)
	return w
}

// rejectBootID permanently bars one process of the worker from opening a session. boot is the id
// that identifies that run of the process.
func (w *workerRecord) rejectBootID(boot string) {
	if !slices.Contains(w.rejectedBootIDs, boot) {
		w.rejectedBootIDs = record.AppendCopy(w.rejectedBootIDs, boot, MaxRetiredBoots)
	}
}

// IsBootRetired reports whether a worker's process is permanently rejected, because another process
// has taken over the worker id or an operator has removed the worker.
func (m *Machine) IsBootRetired(name, boot string) bool {
	w := m.sessions.workerStates[name]
	return w != nil && slices.Contains(w.rec.rejectedBootIDs, boot)
}

// invalidateAttemptsOfOtherProcesses prevents all processes of a worker, except the one with this
// boot id, from completing their attempts. It affects the attempts whose sessions have closed,
// which a worker can otherwise still complete.
func (m *Machine) invalidateAttemptsOfOtherProcesses(name, boot string) {
	f := m.sessions.lostAttemptsByWorker[name]
	if f == nil {
		return
	}
	for _, id := range f.Tasks() {
		if t, _ := m.tasks.Get(id); t.Boot != boot {
			m.invalidateLostAttempt(m.queueStates[t.Queue], t)
		}
	}
}

// expireWorker drops a worker that has had no session for KeepWorker.
func (m *Machine) expireWorker(name string) {
	m.workBudget--
	m.removePushAddressesOfWorker(name, false)
	m.setNamedDeadline(dueWorkerExpiry, name, m.sessions.workerStates[name].expiresAt(), 0)
	delete(m.sessions.workerStates, name)
	m.sessions.workerRecords.Delete(name)
}

// drainWorker stops or resumes the assignment of tasks to a worker. The setting outlasts the
// worker's processes, so that a restart does not undo an operator's draining of a host.
func (m *Machine) drainWorker(c *fsmpb.DrainWorker) Result {
	w := m.sessions.workerStates[c.GetWorker()]
	switch {
	case w == nil:
		return Result{Outcome: NoWorker}
	case w.rec.drainedByOperator != c.GetUndo():
		return Result{Outcome: Duplicate}
	}
	m.setDrained(w, !c.GetUndo())
	return Result{Outcome: Accepted}
}

func (m *Machine) setDrained(w *workerState, on bool) {
	m.updateWorker(w, func(_ *workerState, rec *workerRecord) { rec.drainedByOperator = on })
	changed := Event{Kind: WorkerChanged, Name: w.rec.name}
	if w.session != nil {
		w.session.drainedByOperator = on
		if on {
			m.cancelSessionReservations(w.session)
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
		if m.removePushAddressesOfWorker(c.GetWorker(), true) { // the name may be a push address
			return Result{Outcome: Accepted}
		}
		return Result{Outcome: NoWorker}
	}
	s := w.session
	if s != nil && s.taskIDByFence.Len() > 0 && !c.GetForce() {
		return Result{Outcome: WorkerBusy}
	}
	m.removePushAddressesOfWorker(w.rec.name, true)
	m.updateWorker(w, func(_ *workerState, rec *workerRecord) {
		rec.rejectBootID(rec.bootID)
		rec.drainedByOperator = false
	})
	m.emit(Event{Kind: WorkerChanged, Name: w.rec.name})
	if s != nil {
		m.removeSession(s, CauseRemoved)
	}
	m.invalidateAttemptsOfOtherProcesses(w.rec.name, "")
	return Result{Outcome: Accepted}
}
