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

// Session is a worker process's registration. A copy; do not change what it points to.
type Session struct {
	ID        uint64
	Worker    string
	Boot      string
	Queues    []QueueWeight
	Labels    map[string]string
	Slots     int
	TTL       int64
	Draining  bool   // its process is about to end
	Drained   bool   // an operator drains its worker; not in the session's record
	Token     uint64 // the number of its process's token, 0: none; in its worker's record
	Pull      bool
	Beats     bool   // pull: its process sends heartbeats
	Clearing  bool   // it gets no tasks until it is empty, so that one can run alone
	MakesRoom bool   // it gets no tasks that need amounts, until a large one fits
	RoomFor   uint64 // that task, from level 4 on
	Host      string
	PID       uint32
	Version   string
	Push      string // the address at which the leader dialled it; empty: the worker connected
	OpenedAt  int64

	Kinds    []string // that its process has handlers for; sorted; none: all
	Programs []string // that it runs for tasks of the kind "command"; sorted; none: all
	Steps    bool     // it goes on with tasks that have recorded steps
	Blobs    bool     // it can download blobs
	Refused  []Class  // what it has handed back as not runnable; oldest first, at most MaxRefused
	Stuck    []uint64 // void fences whose handlers do not return: each that it no longer holds keeps a slot
	Has      []Amount // what its tasks share; sorted by name
	Keeps    []StuckNeeds

	Held           int      // Running + Stopping
	Taken          []uint64 // what they and stuck handlers take, for each of Has; not in the session's record
	StuckSlots     int      // slots that stuck handlers keep
	AssignedTotal  uint64
	CompletedTotal uint64
	FailedTotal    uint64
	PollSeq        uint64
	PollTasks      []uint64
	Ending         Cause // not CauseNone: its tasks are being returned
}

// QueueWeight is a queue that a session serves, and its weight (≥ 1) among the others.
type QueueWeight struct {
	Queue  string
	Weight uint32
}

// sessionRecord is a session's record in the table: Session without what is counted, and
// without Drained and Token, which are in its worker's record. The epoch that created it may change
// it in place; its slices and maps are replaced, never changed.
type sessionRecord struct {
	Session
	epoch uint64

	// With unequal weights: how far each queue has been served, and all of them. Unlike the other
	// slices, served belongs to the epoch and is changed in place.
	served    []uint64
	servedAll uint64
}

// sessionState is a session in memory: its record and the attempts that it holds.
type sessionState struct {
	rec     *sessionRecord
	held    index.FenceList
	solo    int           // held attempts that must run alone: 0 or 1
	targets int           // held targets of broadcasts: 0 or 1
	queues  []*queueState // of rec.Queues; nil until the queue exists
	drained bool          // its worker is
	token   uint64        // its worker's

	weighted  bool     // the queues' weights are not all equal
	labelKeys []string // the labels, as Label.Append writes them; sorted

	capabilities   *Capabilities // nil: it runs everything
	usedByAttempts []uint64      // what the held attempts take, for each of rec.Has
}

// freeSlots returns how many more tasks the session may get. One more slot is reserved for targets
// of broadcasts.
func (s *sessionState) freeSlots() int {
	if s.rec.Draining || s.drained || s.rec.Ending != CauseNone || s.solo > 0 {
		return 0
	}
	return max(s.rec.Slots-(s.held.Len()-s.targets)-s.stuckSlots(), 0)
}

func (s *sessionState) view() *Session {
	c := s.rec.Session
	c.Held, c.StuckSlots, c.Drained, c.Token = s.held.Len(), s.stuckSlots(), s.drained, s.token
	c.Taken = s.usedAmounts()
	return &c
}

// resolveQueues caches the states of the session's queues that exist by now.
func (m *Machine) resolveQueues(s *sessionState) {
	for i, q := range s.queues {
		if q == nil {
			s.queues[i] = m.queueStates[s.rec.Queues[i].Queue]
		}
	}
}

// openSession registers a worker process. The same process keeps its session. A process with
// another boot id takes the worker over only if the leader has confirmed that the old one is gone.
func (m *Machine) openSession(c *fsmpb.OpenSession) Result {
	w := m.sessions.workerStates[c.GetWorker()]
	if m.isForeignWorker(c.GetWorker()) {
		return Result{Outcome: OtherToken}
	}
	if m.IsBootRetired(c.GetWorker(), c.GetBoot()) {
		return Result{Outcome: BootReplaced}
	}
	if w != nil && w.session != nil {
		sameBoot, isOpen := w.rec.boot == c.GetBoot(), w.session.rec.Ending == CauseNone
		switch {
		case isOpen && sameBoot:
			return m.attach(w.session, c)
		case isOpen && !c.GetTakeover():
			return Result{Outcome: WorkerIDInUse}
		default:
			m.markSessionClosed(w.session, CauseTakenOver)
			m.returnHeldTasks(w.session, MaxSlots)
		}
	}
	w = m.registerProcess(w, c.GetWorker(), c.GetBoot())
	m.sessions.lastID++
	s := &sessionState{drained: w.rec.drained && !base.Mutated("W1"), rec: &sessionRecord{epoch: m.sessions.epoch, Session: Session{
		ID: m.sessions.lastID, Worker: w.rec.name, Boot: w.rec.boot, OpenedAt: m.now,
	}}}
	m.sessions.records.Set(s.rec.ID, s.rec)
	m.sessions.states[s.rec.ID] = s
	m.updateWorker(w, func(w *workerState, rec *workerRecord) { w.session, rec.seenAt = s, m.now })
	m.emit(Event{Kind: SessionOpened, Session: s.rec.ID, Name: s.rec.Worker})
	return m.attach(s, c)
}

// attach updates the session from what its process reports, and compares the attempts that it runs
// with those that the table has.
func (m *Machine) attach(s *sessionState, c *fsmpb.OpenSession) Result {
	m.claimWorker(s)
	rec := m.sessions.edit(s)
	rec.Labels, rec.Draining, rec.Pull = c.GetLabels(), false, c.GetPull()
	rec.Slots, rec.TTL = clampSlots(c.GetSlots()), c.GetTtl()
	if rec.TTL <= 0 {
		rec.TTL = SessionTTL
	}
	rec.Host, rec.PID, rec.Version, rec.Push = c.GetHost(), c.GetPid(), c.GetVersion(), c.GetPush()
	if rec.Push != "" {
		m.sessions.recordPushWorker(s)
	}
	m.setStuck(s, c.GetStuck())
	s.indexLabels()
	m.sessions.setCapabilities(s, c)
	m.setAmounts(s, record.AmountsFromProto(c.GetHas()))
	m.setSessionQueues(s, c.GetQueues())
	if m.broadcasts.joinable.Len() > 0 {
		m.joinOpenBroadcasts(s)
	}
	r := Result{Outcome: Accepted}
	m.reconcileAttempts(s, c.GetHeld(), &r)
	r.Session = s.view()
	return r
}

// reconcileAttempts compares the fences that a process lists with those that the session holds.
//
//	listed, lost with an earlier session    restored, unless a limit or what the session has is
//	                                        used up by other tasks now; its result still counts then
//	listed, expired                         the process must abort it
//	held, not listed                        the assignment never arrived: it is sent again;
//	                                        if it should stop, it has stopped
func (m *Machine) reconcileAttempts(s *sessionState, listed []uint64, r *Result) {
	listed = slices.Compact(slices.Sorted(slices.Values(listed)))
	for _, fence := range listed {
		if id, ok := s.held.Get(fence); ok {
			if t, _ := m.tasks.Get(id); t.State == Stopping {
				r.Aborts = append(r.Aborts, fence)
			}
			continue
		}
		if id, ok := m.sessions.findLostAttempt(s.rec.Worker, fence); ok {
			t, _ := m.tasks.Get(id)
			if q := m.queueStates[t.Queue]; q.isWithinLimits(t) && m.hasResourcesToRestore(s, t) && m.callerMay(rights.Work, t.Queue) {
				m.restoreAttempt(s, q, t)
				continue
			}
		}
		r.Aborts = append(r.Aborts, fence)
	}
	for _, id := range s.held.Tasks() {
		t, _ := m.tasks.Get(id)
		if _, ok := slices.BinarySearch(listed, t.Fence); ok {
			continue
		}
		if t.State == Stopping {
			m.finishStopping(m.queueStates[t.Queue], t)
			continue
		}
		r.Tasks = append(r.Tasks, t)
	}
}

// updateSession changes the fields that are set: queues, labels and slots if not empty, draining
// (until a new attach) and beats only to true, stuck slots if the list is there. Then it answers a
// poll, if there is one.
func (m *Machine) updateSession(c *fsmpb.UpdateSession) Result {
	s := m.sessions.states[c.GetSession()]
	if s == nil || s.rec.Ending != CauseNone {
		return Result{Outcome: NoSession}
	}
	if m.isForeignWorker(s.rec.Worker) {
		return Result{Outcome: OtherToken}
	}
	if len(c.GetQueues()) > 0 {
		m.setSessionQueues(s, c.GetQueues())
	}
	if c.GetDraining() && !s.rec.Draining {
		m.sessions.edit(s).Draining = true
		m.stopClearing(s)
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
		m.setStuck(s, c.Stuck.GetFences())
	}
	r := Result{Outcome: Accepted}
	if c.GetPollSeq() > 0 {
		r.Tasks = m.poll(s, c)
	}
	r.Session = s.view()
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
