package leader

import (
	"context"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

// sessions is what the leader knows about the table's sessions, and when it last heard
// from them. Heartbeats never go through the log. Only a pulling process's first one is
// recorded there, so that the next leader waits for them as well.
type sessions struct {
	level          uint16
	principal      string // of the leader's own commands
	byID           map[uint64]*session
	byWorker       map[string]*session
	heartbeatsOwed []*Stream // their heartbeats are answered by the next sweep

	// Sessions have a time of their own, which runs at most one sweep interval beyond the
	// last sweep. If this process was frozen, it could not receive heartbeats, and no
	// session expires for that. If a sweep is late, every deadline moves by as much.
	aliveTime   time.Duration // the sessions' time
	aliveTimeAt time.Duration // at this monotonic time
}

// session is a worker process as seen by the leader.
type session struct {
	id              uint64
	worker          string
	boot            string
	token           uint64 // the number of its process's; 0: none
	ttl             time.Duration
	lastAlive       time.Duration // alive time of the last sign of life
	aliveUntil      time.Duration // pull: alive until then even without a message; 0: not looked up
	stream          *Stream       // nil: none attached here
	poll            *pendingPoll  // nil: none outstanding
	proposedPoll    *pendingPoll  // the last one that was proposed, until it is applied
	lastPollSeq     uint64        // the highest seq of its polls
	detached        bool          // its stream was closed
	pull            bool
	sendsHeartbeats bool          // pull: it sends heartbeats, so their absence counts
	expiring        bool          // an ExpireSession is in progress
	pushAddr        string        // the address at which the leader reached it
	refused         bool          // connections to pushAddr are refused: the process is dead
	draining        bool          // its process has said that it stops
	leftAt          time.Duration // and its stream is gone since this session time; 0: it is not
}

func (d *sessions) init() {
	d.byID = make(map[uint64]*session)
	d.byWorker = make(map[string]*session)
}

// heartbeatEvery is the interval that workers are asked to keep.
func heartbeatEvery(ttl time.Duration) time.Duration { return min(ttl/4, 2*time.Second) }

// loadSessions gives every session in the table one full TTL.
func (l *leadership) loadSessions(m *fsm.Machine) {
	l.sessions.init()
	l.level = m.FeatureLevel()
	l.principal = "master:" + l.e.cfg.Name
	l.aliveTimeAt = l.e.mono()
	for rec := range m.Sessions() {
		if rec.Ending == fsm.CauseNone {
			l.sessionOpened(rec)
			if mutant.On("M8") {
				l.byID[rec.ID].lastAlive -= time.Duration(rec.TTL)
			}
		}
	}
}

// sessionOpened adds a session, or updates what an attach changed in it.
func (l *leadership) sessionOpened(rec *fsm.Session) *session {
	s := l.byID[rec.ID]
	if s == nil {
		s = &session{id: rec.ID, worker: rec.Worker, boot: rec.Boot}
		l.byID[rec.ID] = s
		l.byWorker[rec.Worker] = s
	}
	s.ttl, s.pull, s.pushAddr, s.refused = time.Duration(rec.TTL), rec.Pull, rec.Push, false
	s.token = rec.Token
	s.sendsHeartbeats = s.sendsHeartbeats || rec.Beats
	s.draining, s.leftAt = rec.Draining, 0
	s.lastAlive, s.aliveUntil, s.detached = l.aliveNow(), 0, false
	return s
}

// sessionClosed ends the stream and poll of a session that the table has closed.
func (l *leadership) sessionClosed(id uint64, cause fsm.Cause) {
	s := l.byID[id]
	if s == nil {
		return
	}
	delete(l.byID, id)
	if l.byWorker[s.worker] == s {
		delete(l.byWorker, s.worker)
	}
	refused := &RejectedError{Outcome: fsm.NoSession}
	if cause == fsm.CauseTakenOver || cause == fsm.CauseRemoved {
		refused.Outcome = fsm.BootReplaced
	}
	if s.stream != nil {
		l.endStream(s.stream, refused)
	}
	if s.poll != nil {
		l.endPoll(s.poll, refused)
	}
}

// aliveNow is the sessions' time.
func (l *leadership) aliveNow() time.Duration {
	if mutant.On("M7") {
		return time.Duration(l.e.cfg.Wall().UnixNano())
	}
	return l.aliveTime + min(l.e.mono()-l.aliveTimeAt, 2*sweepEvery)
}

// keepAlive notes a sign of life.
func (l *leadership) keepAlive(s *session) { s.lastAlive, s.aliveUntil = l.aliveNow(), 0 }

// silent reports whether two heartbeats in a row are missing.
func (l *leadership) silent(s *session) bool {
	if s.poll != nil {
		return false
	}
	every := heartbeatEvery(s.ttl)
	if s.pull { // it chooses how often it sends them
		every = max(every, s.ttl/8)
	}
	return l.aliveNow()-s.lastAlive > 2*every+every/4
}

// overdue reports whether the session has been silent for longer than it may be.
func (l *leadership) overdue(s *session) bool {
	if l.byID[s.id] != s || s.poll != nil {
		return false
	}
	now := l.aliveNow()
	if s.refused || s.leftAt != 0 && now > s.leftAt+leaveGrace {
		return true
	}
	if s.pull && !s.sendsHeartbeats {
		return s.aliveUntil != 0 && now > s.aliveUntil && now > s.lastAlive+s.ttl
	}
	return now > s.lastAlive+s.ttl
}

// mayTakeOver decides whether a new process of a worker may replace the old one at once:
// only when the old one has no live stream. A refusal costs no entry.
func (l *leadership) mayTakeOver(ctx context.Context, worker, boot string) (bool, error) {
	t := l.e.table
	t.mu.RLock()
	foreign, replaced := TokenFromContext(ctx).refuseForeign(t.machine, worker), t.machine.IsBootRetired(worker, boot)
	t.mu.RUnlock()
	if foreign != nil {
		return false, foreign
	}
	if replaced {
		return false, &RejectedError{Outcome: fsm.BootReplaced}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.byWorker[worker]
	if s == nil || s.boot == boot {
		return false, nil
	}
	if s.detached || l.silent(s) {
		return true, nil
	}
	return false, &RejectedError{Outcome: fsm.WorkerIDInUse}
}

// sweep proposes the end of overdue sessions and ends broken streams.
func (l *leadership) sweep() {
	l.mu.Lock()
	mono := l.e.mono()
	l.aliveTime, l.aliveTimeAt = l.aliveNow(), mono
	owing := l.heartbeatsOwed
	l.heartbeatsOwed = nil
	var pulls []*session
	for _, s := range l.byID {
		if s.stream != nil {
			l.checkStream(s.stream)
		}
		switch {
		case s.expiring:
		case l.overdue(s):
			l.expire(s)
		case s.pull && !s.sendsHeartbeats && s.poll == nil && l.aliveTime > s.lastAlive+s.ttl && l.aliveTime > s.aliveUntil:
			pulls = append(pulls, s)
		}
	}
	for _, s := range owing {
		s.heartbeatOwed = false
	}
	l.mu.Unlock()
	for _, s := range owing { // without the lock: the streams take it at once
		s.wake.Notify()
	}
	if len(pulls) > 0 {
		l.sweepPulls(pulls)
	}
}

func (l *leadership) expire(s *session) {
	s.expiring = true
	l.expired = append(l.expired, s)
	l.e.count.expired.Add(1)
	l.e.log.Debug("session missed its heartbeats", slog.String("worker", s.worker), slog.Uint64("session", s.id))
	l.work.Notify()
}

// leaveGrace is how long a process that has said that it stops may be without a stream. It
// is long enough to attach again: after a short cut of the network, or because a worker
// that had paused takes tasks again.
const leaveGrace = time.Second

// streamClosed notes that a process which has said that it stops has no stream any more:
// its tasks need not wait for the TTL. Where tasks of a queue with self_fence may still
// run, they must: no other worker may have them before that. A push worker is called again,
// and found dead soon enough.
func (l *leadership) streamClosed(m *fsm.Machine, s *session) {
	if l.level < feature.TaskMatching || !s.draining || s.stream != nil || s.pushAddr != "" || l.byID[s.id] != s {
		return
	}
	for t := range m.HeldTasks(s.id) {
		if t.SelfFence {
			return
		}
	}
	s.leftAt = max(l.aliveNow(), 1)
}

// sweepPulls finds out how long sessions live that pull and send no heartbeats: until the
// last deadline of their attempts.
func (l *leadership) sweepPulls(pulls []*session) {
	t := l.e.table
	t.mu.RLock()
	defer t.mu.RUnlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	clock := l.e.clock.Now()
	for _, s := range pulls {
		last := s.lastAlive + s.ttl
		for held := range t.machine.HeldTasks(s.id) {
			last = max(last, l.aliveTime+time.Duration(held.Deadline-clock))
			if held.Deadline <= l.spareBefore {
				last = max(last, l.sparedUntil)
			}
		}
		s.aliveUntil = last + fsm.PullSessionSlop
		if !s.expiring && l.overdue(s) {
			l.expire(s)
		}
	}
}
