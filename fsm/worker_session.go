package fsm

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Session is a copy of a worker process's registration. Its slices and maps are shared, and must
// not be modified.
type Session struct {
	ID       uint64
	Worker   string
	Boot     string
	Queues   []QueueWeight
	Labels   map[string]string
	Slots    int
	TTL      int64
	Draining bool // its process is about to exit
	// Drained means that an operator has stopped the assignment of tasks to the worker. It is
	// stored in the worker's record.
	Drained   bool
	Token     uint64 // number of its process's token, or 0; stored in the worker's record
	Pull      bool
	Beats     bool // for a pull session, whether its process sends heartbeats
	Clearing  bool // Clearing means that the session gets no tasks until it is empty, so that a task can run alone.
	MakesRoom bool // MakesRoom means that the session gets no tasks that need resources until a large task fits.
	// RoomFor is the id of the task that the session keeps resources free for, because that task
	// needs more than are free now. It is set from feature level 4 on.
	RoomFor uint64
	Host    string
	PID     uint32
	Version string
	// Push is the worker's address if the leader has opened the connection to the worker. It is
	// empty if the worker has connected to the leader.
	Push     string
	OpenedAt int64

	// App is the application that its process belongs to, or "". Schedules holds the revision of each
	// schedule that the process declares, by DeclarationKey. See schedule_app.go.
	App       string
	Schedules map[string]string

	Kinds []string // Kinds lists the kinds that its process has handlers for, sorted. Empty means all.
	// Programs lists the programs that it runs for tasks of the kind "command", sorted. Empty means
	// all.
	Programs []string
	Steps    bool // whether it can continue tasks that have recorded steps
	Blobs    bool // whether the worker can download blobs
	// Supervises means that its new attempts are supervised (see Attempt.Supervised).
	Supervises bool
	// Compensates means that it may get tasks that run only to compensate.
	Compensates bool
	Limits      []KindLimit // sorted by kind; see kind_limit.go
	// Refused lists the classes of tasks (kind and program) that the worker has handed back because
	// it cannot run them. It has at most MaxRefused items, oldest first.
	Refused []Class
	// Stuck lists the fencing tokens of the handlers that keep running although their attempts are
	// no longer valid. Each such handler still occupies a slot.
	Stuck []uint64
	Has   []Amount // the resources that its tasks share, sorted by name
	Keeps []StuckNeeds
	// StuckHandlers describes the reported stuck handlers for display. Unlike Stuck, it includes those of a
	// polling worker.
	StuckHandlers []StuckHandler

	Held int // number of Running and Stopping attempts
	// Taken holds the amount of each resource that is in use, in the order of the field Has. It
	// includes the use by the handlers in Stuck. It is derived, and not stored in the session's
	// record.
	Taken          []uint64
	AssignedTotal  uint64
	CompletedTotal uint64
	FailedTotal    uint64
	PollSeq        uint64
	PollTasks      []uint64
	// Ending is CauseNone while the session is open. Otherwise it is the reason why the session has
	// closed. A closed session exists until all its tasks are back in their queues.
	Ending Cause
}

// QueueWeight is a queue that a session serves, and its weight (≥ 1) among the others.
type QueueWeight struct {
	Queue  string
	Weight uint32
	Slots  uint32 // the most attempts that the session may hold of the queue; 0 means no limit
}

// sessionRecord is the stored state of a session. It leaves the derived counts of Session unset, as
// well as Drained and Token, which are in the worker's record.
//
// It is copy-on-write: it may be changed in place only until the next snapshot is taken. Its slices
// and maps must always be replaced instead of modified.
type sessionRecord struct {
	Session
	snapshotEpoch uint64

	// If the queues' weights differ, the session chooses among them by stride scheduling.
	// queueVirtualTimes holds the virtual time of each queue's next turn, and currentVirtualTime is
	// that of the latest task start. Unlike the other slices, queueVirtualTimes is changed in
	// place, so sessionTable.edit clones it after each snapshot.
	queueVirtualTimes  []uint64
	currentVirtualTime uint64
}

// sessionState is a session in memory: its record and the attempts that it holds.
type sessionState struct {
	announcements []limitAnnouncement // as kindLimitTable.sessionCounts has counted them

	rec           *sessionRecord
	taskIDByFence index.FenceList
	// exclusiveAttemptCount is the number of the session's attempts that must run alone: 0 or 1.
	exclusiveAttemptCount int
	// broadcastTaskCount is the number of the session's attempts that run a broadcast on this
	// worker: 0 or 1.
	broadcastTaskCount int
	// queues caches the state of each queue that the session serves, in the order of
	// Session.Queues. An item is nil until its queue exists.
	queues            []*queueState
	drainedByOperator bool   // if set, the worker gets no tasks except from broadcasts; copied from the worker's record
	token             uint64 // copied from the worker's record
	// freeSlotsByQueue has the queues whose slots the session limits. A count is negative after the
	// limit was lowered.
	freeSlotsByQueue map[string]int

	hasUnequalQueueWeights bool     // whether the queues that the session serves have different weights
	labelKeys              []string // the labels as Label.Append encodes them, sorted

	capabilities *Capabilities // nil if the session runs everything
	// resourceUseByAttempts holds how much of each resource the session's attempts use, in the
	// order of Session.Has.
	resourceUseByAttempts []uint64
}

// freeSlots returns how many more tasks the session may get. It does not count the extra slot that
// is reserved for tasks from broadcasts.
func (s *sessionState) freeSlots() int {
	if s.rec.Draining || s.drainedByOperator || s.rec.Ending != CauseNone || s.exclusiveAttemptCount > 0 {
		return 0
	}
	return max(s.rec.Slots-(s.taskIDByFence.Len()-s.broadcastTaskCount)-s.stuckSlots(), 0)
}

func (s *sessionState) publicCopy() *Session {
	c := s.rec.Session
	c.Held = s.taskIDByFence.Len()
	c.Drained = s.drainedByOperator
	c.Token = s.token
	c.Taken = s.usedAmounts()
	return &c
}

// resolveQueues caches the states of those of the session's queues that have been created since the
// last call.
func (m *Machine) resolveQueues(s *sessionState) {
	for i, q := range s.queues {
		if q == nil {
			s.queues[i] = m.queueStates[s.rec.Queues[i].Queue]
		}
	}
}

// openSession registers a worker process. A process that registers again keeps its session. A
// process with another boot id takes over an open session's worker id only if the leader has
// confirmed that the old process is gone.
func (m *Machine) openSession(c *fsmpb.OpenSession) Result {
	w := m.sessions.workerStates[c.GetWorker()]
	if m.isForeignWorker(c.GetWorker()) {
		return Result{Outcome: OtherToken}
	}
	if m.IsBootRetired(c.GetWorker(), c.GetBoot()) {
		return Result{Outcome: BootReplaced}
	}
	if w != nil && w.session != nil {
		sameBoot := w.rec.bootID == c.GetBoot()
		isOpen := w.session.rec.Ending == CauseNone
		switch {
		case isOpen && sameBoot:
			return m.attachProcessToSession(w.session, c)
		case isOpen && !c.GetTakeover():
			return Result{Outcome: WorkerIDInUse}
		default:
			m.removeSession(w.session, CauseTakenOver)
		}
	}
	w = m.registerProcess(w, c.GetWorker(), c.GetBoot())
	m.sessions.lastID++
	s := &sessionState{drainedByOperator: w.rec.drainedByOperator && !base.Mutated("W1"), rec: &sessionRecord{
		snapshotEpoch: m.sessions.snapshotEpoch,
		ID:            m.sessions.lastID, Worker: w.rec.name, Boot: w.rec.bootID, OpenedAt: m.now,
	}}
	m.sessions.records.Set(s.rec.ID, s.rec)
	m.sessions.statesByID[s.rec.ID] = s
	m.updateWorker(w, func(w *workerState, rec *workerRecord) { w.session, rec.seenAt = s, m.now })
	m.emit(Event{Kind: SessionOpened, Session: s.rec.ID, Name: s.rec.Worker})
	return m.attachProcessToSession(s, c)
}

// attachProcessToSession updates a session from its process's registration, and reconciles the attempts that the
// process runs with those that the session holds.
func (m *Machine) attachProcessToSession(s *sessionState, c *fsmpb.OpenSession) Result {
	m.claimWorker(s)
	before := s.rec.Session
	rec := m.sessions.edit(s)
	rec.Labels = c.GetLabels()
	rec.Draining = false
	rec.Pull = c.GetPull()
	rec.Supervises = c.GetSupervises()
	rec.Slots, rec.TTL = clampSlots(c.GetSlots()), c.GetTtl()
	if rec.TTL <= 0 {
		rec.TTL = SessionTTL
	}
	rec.Host = c.GetHost()
	rec.PID = c.GetPid()
	rec.Version = c.GetVersion()
	rec.Push = c.GetPush()
	if rec.Push != "" {
		m.sessions.recordPushWorker(s)
	}
	m.setStuckHandlers(s, c.GetStuck())
	s.indexLabels()
	m.sessions.setCapabilities(s, c)
	m.setSessionResources(s, record.AmountsFromProto(c.GetHas()))
	m.setSessionQueues(s, c.GetQueues())
	rec.App, rec.Schedules = c.GetApp(), c.GetSchedules()
	rec.Limits = KindLimitsFromProto(c.GetLimits())
	m.updateDeclarations(s, &before)
	if m.broadcasts.openToNewWorkers.Len() > 0 {
		m.joinOpenBroadcasts(s)
	}
	r := Result{Outcome: Accepted}
	m.reconcileAttempts(s, c.GetHeld(), &r)
	r.Session = s.publicCopy()
	return r
}

// updateDeclarations applies a change of a session, or its end, to the schedules and limits that it declares.
func (m *Machine) updateDeclarations(s *sessionState, before *Session) {
	m.updateSchedulesOfSession(before, &s.rec.Session)
	m.updateKindLimits(s)
}

// reconcileAttempts compares the fences that a process lists as running with those that its session
// holds, and resolves the differences:
//   - A listed attempt that was lost with an earlier session is restored, unless other tasks have
//     since used up a limit or the session's resources. Its result is accepted even if it is not
//     restored.
//   - A listed attempt that is no longer valid must be aborted by the process.
//   - A held attempt that is not listed never reached the process, and is sent again. If it was
//     Stopping, it counts as stopped instead.
func (m *Machine) reconcileAttempts(s *sessionState, listed []uint64, r *Result) {
	listed = slices.Compact(slices.Sorted(slices.Values(listed)))
	for _, fence := range listed {
		if id, ok := s.taskIDByFence.Get(fence); ok {
			if t, _ := m.tasks.Get(id); t.State == Stopping {
				r.Aborts = append(r.Aborts, fence)
			}
			continue
		}
		if id, ok := m.sessions.findLostAttempt(s.rec.Worker, fence); ok {
			t, _ := m.tasks.Get(id)
			if q := m.queueStates[t.Queue]; q.isWithinLimits(t) && m.areAttemptResourcesFree(s, t) && m.callerMay(rights.Work, t.Queue) {
				m.restoreAttempt(s, q, t)
				continue
			}
		}
		r.Aborts = append(r.Aborts, fence)
	}
	// Only a stream's list shows what the process has received. A push worker sends none, and the
	// poll that opens a session may be outdated.
	isListExact := !s.rec.Pull && s.rec.Push == ""
	for _, id := range s.taskIDByFence.Tasks() {
		t, _ := m.tasks.Get(id)
		if _, ok := slices.BinarySearch(listed, t.Fence); ok {
			continue
		}
		if t.State == Stopping {
			if isListExact {
				t = m.markUnconfirmed(t)
			}
			m.finishStopping(m.queueStates[t.Queue], t)
			continue
		}
		if isListExact {
			t = m.resendAttempt(t)
		}
		r.Tasks = append(r.Tasks, t)
	}
}

// updateSession applies an UpdateSession command. It changes the fields that the command sets, and
// then serves the command's request for tasks, if it has one.
//   - Queues, labels and slots change if the command's values are not empty.
//   - The list of stuck handlers changes if the command has such a list, even an empty one.
//   - Draining and heartbeats (Beats) can only be turned on. Draining lasts until the worker
//     registers again.
func (m *Machine) updateSession(c *fsmpb.UpdateSession) Result {
	s := m.sessions.statesByID[c.GetSession()]
	if s == nil || s.rec.Ending != CauseNone {
		return Result{Outcome: NoSession}
	}
	if m.isForeignWorker(s.rec.Worker) {
		return Result{Outcome: OtherToken}
	}
	if len(c.GetQueues()) > 0 {
		before := s.rec.Session
		m.setSessionQueues(s, c.GetQueues())
		m.updateDeclarations(s, &before)
	}
	if c.GetDraining() && !s.rec.Draining {
		m.sessions.edit(s).Draining = true
		m.cancelSessionReservations(s)
	}
	if len(c.GetLabels()) > 0 && !maps.Equal(c.GetLabels(), s.rec.Labels) {
		m.sessions.edit(s).Labels = c.GetLabels()
		s.indexLabels()
		m.joinOpenBroadcasts(s)
	}
	if c.GetSlots() > 0 {
		m.sessions.edit(s).Slots = clampSlots(c.GetSlots())
	}
	if c.GetBeats() && !s.rec.Beats {
		m.sessions.edit(s).Beats = true
	}
	if c.Stuck != nil {
		m.setStuckHandlers(s, c.Stuck.GetFences())
	}
	m.noteUndeliveredAttempts(s, c)
	r := Result{Outcome: Accepted}
	if c.GetPollSeq() > 0 {
		r.Tasks = m.poll(s, c)
	}
	r.Session = s.publicCopy()
	return r
}

// indexLabels derives the session's label keys from its labels.
func (s *sessionState) indexLabels() {
	s.labelKeys = nil
	for _, key := range slices.Sorted(maps.Keys(s.rec.Labels)) {
		s.labelKeys = append(s.labelKeys, string(Label{Key: key, Value: s.rec.Labels[key]}.Append(nil)))
	}
}

// hasLabels reports whether the session has all these labels.
func (s *sessionState) hasLabels(labels []Label) bool {
	return !slices.ContainsFunc(labels, func(label Label) bool {
		value, ok := s.rec.Labels[label.Key]
		return !ok || value != label.Value
	})
}

func clampSlots(n uint32) int { return int(min(n, MaxSlots)) }

func queueName(name string) string {
	if name == "" {
		return DefaultQueue
	}
	return name
}
