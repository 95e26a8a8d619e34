package model

import (
	"maps"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// session is one worker process's registration.
type session struct {
	pull         bool // the worker polls for tasks
	id           uint64
	worker, boot string
	queues       []*fsmpb.QueueWeight
	labels       map[string]string
	slots        int
	caps         capabilities
	limits       []*fsmpb.KindLimit
	rateTimes    map[string]int64 // by kind; only for checkAnnouncedLimits
	supervises   bool             // the worker reports handlers that hang
	app          string
	declared     map[string]string // the revision of each schedule in the worker's code
	stuck        []uint64          // the invalid fencing tokens whose handlers do not return
	draining     bool              // the worker's process is shutting down
	// clearing is set while the session takes no new tasks, so that it becomes empty for a task
	// that must run alone.
	clearing  bool
	resources resources
	reserved  bool // reserved for a large task, so smaller tasks that need resources must wait
	// reservedTask is the task for which the session is reserved. It is set from feature level 4
	// on.
	reservedTask    uint64
	stuckGPUs       map[uint64][]uint32  // the GPUs of stuck handlers, by fencing token
	stuckNeeds      map[uint64]resources // the resources of stuck handlers, by fencing token
	resourcesShrank bool                 // the worker has reported fewer resources than before
	shares          queueShares
	pollSeq         uint64
	polled          []uint64 // the tasks that the poll with the number pollSeq received
}

func (m *Machine) workerSession(name string) *session {
	for _, s := range m.sessions {
		if s.worker == name {
			return s
		}
	}
	return nil
}

// heldTasks returns the tasks that a session holds, ordered by fencing token.
func (m *Machine) heldTasks(s *session) []*Task {
	return m.live.sorted(func(t *Task) bool { return t.isHeld() && t.Session == s.id }, byFence)
}

// openSession registers a worker process, or attaches it again.
func (m *Machine) openSession(c *fsmpb.OpenSession) Result {
	if m.isOtherTokensWorker(c.GetWorker()) {
		return Result{Outcome: "OTHER_TOKEN"}
	}
	w := m.workers[c.GetWorker()]
	if w == nil {
		w = &Worker{retiredBoots: make(map[string]bool)}
	}
	if w.retiredBoots[c.GetBoot()] {
		return Result{Outcome: "BOOT_REPLACED"}
	}
	s := m.workerSession(c.GetWorker())
	if s != nil && s.boot != c.GetBoot() {
		if !c.GetTakeover() {
			return Result{Outcome: "WORKER_ID_IN_USE"}
		}
		m.closeSession(s.id, "taken_over")
		s = nil
	}
	m.workers[c.GetWorker()] = w
	if w.Boot != "" && w.Boot != c.GetBoot() {
		w.retiredBoots[w.Boot] = true
	}
	m.invalidateOtherProcesses(c.GetWorker(), c.GetBoot())
	w.Boot = c.GetBoot()
	if s == nil {
		m.lastSession++
		w.Seen = m.now
		s = &session{id: m.lastSession, worker: c.GetWorker(), boot: c.GetBoot()}
		m.sessions[s.id] = s
	}
	w.Token = m.caller.number()
	s.draining = false
	s.pull = c.GetPull()
	before := *s
	s.supervises = c.GetSupervises()
	s.limits = c.GetLimits()
	s.app, s.declared = c.GetApp(), c.GetSchedules()
	s.caps = capabilities{kinds: c.GetKinds(), programs: c.GetPrograms(), steps: c.GetSteps(), blobs: c.GetBlobs(), compensates: c.GetCompensates()}
	m.setStuck(s, c.GetStuck())
	has := toResources(c.GetHas())
	s.resourcesShrank = s.resourcesShrank || !has.covers(s.resources)
	s.resources = has
	m.configureSession(s, c.GetQueues(), c.GetLabels(), c.GetSlots())
	m.noteCode(&before, s)
	m.joinBroadcasts(s)
	return m.attach(s, c.GetHeld(), !c.GetPull() && c.GetPush() == "")
}

func (m *Machine) configureSession(s *session, queues []*fsmpb.QueueWeight, labels map[string]string, slots uint32) {
	oldQueues := s.queues
	s.queues = nil
	s.labels = labels
	s.slots = int(slots)
	for _, q := range queues {
		if !s.serves(q.GetQueue()) { // ignore duplicates of a queue
			s.queues = append(s.queues, &fsmpb.QueueWeight{Queue: q.GetQueue(), Weight: max(q.GetWeight(), 1), Slots: q.GetSlots()})
		}
	}
	s.shares.setQueues(oldQueues, s.queues)
	if len(s.limits)+len(m.limitingSessions) > 0 {
		s.rateTimes = make(map[string]int64)
		m.noteLimits()
	}
	for _, q := range s.queues {
		m.markQueueUsed(q.GetQueue())
	}
}

// attach reconciles the fencing tokens that the worker lists with the tasks that its session holds.
// It reclaims lost attempts, aborts unknown ones, and sends assignments again that never arrived.
func (m *Machine) attach(s *session, listed []uint64, isStream bool) Result {
	r := Result{Outcome: "ACCEPTED", Session: s.id}
	listed = slices.Compact(slices.Sorted(slices.Values(listed)))
	for _, fence := range listed {
		if !m.reclaimFence(s, fence) {
			r.Aborts = append(r.Aborts, fence)
		}
	}
	for _, t := range m.heldTasks(s) {
		if isStream && !slices.Contains(listed, t.Fence) {
			m.noteUndelivered(t)
		}
		switch {
		case slices.Contains(listed, t.Fence):
		case t.State == Running:
			r.Got = append(r.Got, Grant{t.ID, t.Fence})
		default: // the worker does not run the attempt, so it has stopped
			m.finishStopping(t)
		}
	}
	return r
}

// reclaimFence reports whether the session may keep a fencing token that its worker lists. If the
// attempt was lost with an earlier session of the same process, reclaimFence restores it where the
// limits allow.
func (m *Machine) reclaimFence(s *session, fence uint64) bool {
	for _, t := range m.all {
		if t.Fence != fence || t.Worker != s.worker || t.Boot != s.boot {
			continue
		}
		if t.isHeld() {
			return t.Session == s.id && t.State == Running
		}
		if !t.Redeemable || !m.caller.hasRole("work", t.Queue) || (t.Of == 0 && !(m.countRunning().hasCapacity(m, m.queues[t.Queue], t.Key) && m.kindHasCapacity(t))) || !m.freeResources(s).covers(t.needs) || m.anyGPUInUse(s, t.GPUs) {
			return false
		}
		m.touch(t)
		last := t.pastAttempts[len(t.pastAttempts)-1]
		t.pastAttempts = t.pastAttempts[:len(t.pastAttempts)-1]
		if last.cause == "expired" && t.Crashes > 0 { // the expiry was not a crash after all
			t.Crashes--
			if t.Alone {
				t.Solo--
			}
		}
		t.State = Running
		t.Session = s.id
		t.Redeemable = false
		return true
	}
	return false
}

// updateSession applies the fields that the command sets, and serves its poll.
func (m *Machine) updateSession(c *fsmpb.UpdateSession) Result {
	s := m.sessions[c.GetSession()]
	if s == nil {
		return Result{Outcome: "NO_SESSION"}
	}
	if m.isOtherTokensWorker(s.worker) {
		return Result{Outcome: "OTHER_TOKEN"}
	}
	queues := s.queues
	labels := s.labels
	slots := uint32(s.slots)
	if len(c.GetQueues()) > 0 {
		queues = c.GetQueues()
	}
	if len(c.GetLabels()) > 0 {
		labels = c.GetLabels()
	}
	if c.GetSlots() > 0 {
		slots = c.GetSlots()
	}
	relabelled := !maps.Equal(labels, s.labels)
	before := *s
	m.configureSession(s, queues, labels, slots)
	m.noteCode(&before, s)
	if c.GetStuck() != nil {
		m.setStuck(s, c.GetStuck().GetFences())
	}
	if c.GetDraining() {
		s.clearReservation()
		s.draining, s.clearing = true, false // a session that is shutting down will never run a task alone
	}
	if relabelled {
		m.joinBroadcasts(s)
	}
	for _, t := range m.heldTasks(s) {
		if t.State == Stopping && slices.Contains(c.GetUnconfirmed(), t.Fence) {
			m.noteUndelivered(t)
		}
	}
	for _, fence := range c.GetUnreceived() {
		if i := slices.IndexFunc(m.heldTasks(s), func(t *Task) bool { return t.Fence == fence }); i >= 0 {
			m.takeBack(m.heldTasks(s)[i])
		}
	}
	r := Result{Outcome: "ACCEPTED", Session: s.id}
	if c.GetPollSeq() > 0 {
		m.applyPendingCancelsEarly()
		r.Got = m.poll(s, c)
	}
	return r
}

// poll returns tasks for a polling worker. A repeated poll number gets the same tasks, if the
// session still holds them. A new number first gets the held tasks that the worker does not know
// of, and then new tasks.
func (m *Machine) poll(s *session, c *fsmpb.UpdateSession) []Grant {
	seq, maxTasks := c.GetPollSeq(), int(c.GetPollMax())
	if seq < s.pollSeq {
		return nil
	}
	if seq > s.pollSeq {
		s.pollSeq, s.polled = seq, nil
	}
	if len(s.polled) == 0 {
		var grants []Grant
		for _, t := range m.heldTasks(s) {
			if c.GetPollHeld() != nil && t.State == Running && !slices.Contains(c.GetPollHeld().GetFences(), t.Fence) && len(grants) < maxTasks {
				m.noteUndelivered(t)
				grants = append(grants, Grant{t.ID, t.Fence})
			}
		}
		if len(grants) < max(maxTasks, 1) {
			grants = append(grants, m.startTarget(s)...)
		}
		grants = append(grants, m.startTasks(s, maxTasks-len(grants))...)
		for _, g := range grants {
			s.polled = append(s.polled, g.Task)
		}
		return grants
	}
	var grants []Grant
	for _, id := range s.polled {
		t := m.tasks[id]
		if t == nil || t.Session != s.id {
			continue
		}
		m.noteUndelivered(t)
		if t.State == Running {
			grants = append(grants, Grant{t.ID, t.Fence})
		}
	}
	return grants
}

// closeSession removes a session, and returns its tasks to their previous positions in the queue.
// Only the loss of the process counts as a crash, and from feature level 2 on only if the process
// had not announced its shutdown. The process may still report the outcomes of its attempts until
// their tasks start again, unless it was replaced, removed or revoked.
func (m *Machine) closeSession(id uint64, cause string) Result {
	s := m.sessions[id]
	if s == nil {
		return Result{Outcome: "NO_SESSION"}
	}
	if cause == "expired" && s.draining && m.level >= 2 {
		cause = "left"
	}
	for _, t := range m.heldTasks(s) {
		m.noteCutOff(t)
		if t.State == Stopping {
			m.finishStopping(t)
			continue
		}
		m.touch(t)
		m.endAttempt(t, cause, "", 0)
		if cause != "closed" && cause != "removed" && cause != "left" && cause != "revoked" {
			t.crash()
		}
		if t.isPoison() {
			m.finish(t, Dead, "poison")
			continue
		}
		t.State = Ready
		t.Session = 0
		t.Redeemable = true
		if cause == "taken_over" || cause == "removed" || cause == "revoked" {
			t.clearAttempt()
		}
	}
	delete(m.sessions, id)
	if len(s.limits) > 0 {
		m.noteLimits()
	}
	m.updateDormancy()
	if w := m.workers[s.worker]; w != nil {
		w.Seen = m.now
	}
	return Result{Outcome: "ACCEPTED"}
}
