package leader

import (
	"context"
	"log/slog"
	"time"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
)

// sessionTracker is what the leader knows about the table's sessions, and when it last heard
// from them. Heartbeats never go through the log. Only a pulling process's first one is
// recorded there, so that the next leader waits for them as well.
type sessionTracker struct {
	level              uint16
	principal          string // of the leader's own commands
	sessionsByID       map[uint64]*session
	sessionsByWorker   map[string]*session
	deferredHeartbeats []*Stream // their heartbeats are answered by the next sweep

	// Sessions have a time of their own, which runs at most one sweep interval beyond the
	// last sweep. If this process was frozen, it could not receive heartbeats, and no
	// session expires for that. If a sweep is late, every deadline moves by as much.
	sessionTime     time.Duration // the sessions' time
	sessionTimeMono time.Duration // at this monotonic time
}

// session is a worker process as seen by the leader.
type session struct {
	id              uint64
	worker          string
	boot            string
	token           uint64 // the number of its process's; 0: none
	ttl             time.Duration
	lastContact     time.Duration // alive time of the last sign of life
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
	connRefused     bool          // connections to pushAddr are refused: the process is dead
	draining        bool          // its process has said that it stops
	disconnectedAt  time.Duration // and its stream is gone since this session time; 0: it is not
}

func (t *sessionTracker) init() {
	t.sessionsByID = make(map[uint64]*session)
	t.sessionsByWorker = make(map[string]*session)
}

// heartbeatInterval is the interval that workers are asked to keep.
func heartbeatInterval(ttl time.Duration) time.Duration { return min(ttl/4, 2*time.Second) }

// loadSessions gives every session in the table one full TTL.
func (l *leadership) loadSessions(m *fsm.Machine) {
	l.sessionTracker.init()
	l.level = m.FeatureLevel()
	l.principal = "master:" + l.e.cfg.Name
	l.sessionTimeMono = l.e.mono()
	for rec := range m.Sessions() {
		if rec.Ending == fsm.CauseNone {
			l.trackSession(rec)
			if mutant.On("M8") {
				l.sessionsByID[rec.ID].lastContact -= time.Duration(rec.TTL)
			}
		}
	}
}

// trackSession adds a session, or updates what an attach changed in it.
func (l *leadership) trackSession(rec *fsm.Session) *session {
	s := l.sessionsByID[rec.ID]
	if s == nil {
		s = &session{id: rec.ID, worker: rec.Worker, boot: rec.Boot}
		l.sessionsByID[rec.ID] = s
		l.sessionsByWorker[rec.Worker] = s
	}
	s.ttl, s.pull, s.pushAddr, s.connRefused = time.Duration(rec.TTL), rec.Pull, rec.Push, false
	s.token = rec.Token
	s.sendsHeartbeats = s.sendsHeartbeats || rec.Beats
	s.draining, s.disconnectedAt = rec.Draining, 0
	s.lastContact, s.aliveUntil, s.detached = l.sessionNow(), 0, false
	return s
}

// untrackSession ends the stream and poll of a session that the table has closed.
func (l *leadership) untrackSession(id uint64, cause fsm.Cause) {
	s := l.sessionsByID[id]
	if s == nil {
		return
	}
	delete(l.sessionsByID, id)
	if l.sessionsByWorker[s.worker] == s {
		delete(l.sessionsByWorker, s.worker)
	}
	rejection := &RejectedError{Outcome: fsm.NoSession}
	if cause == fsm.CauseTakenOver || cause == fsm.CauseRemoved {
		rejection.Outcome = fsm.BootReplaced
	}
	if s.stream != nil {
		l.closeStream(s.stream, rejection)
	}
	if s.poll != nil {
		l.failPoll(s.poll, rejection)
	}
}

// sessionNow is the sessions' time.
func (l *leadership) sessionNow() time.Duration {
	if mutant.On("M7") {
		return time.Duration(l.e.cfg.Wall().UnixNano())
	}
	return l.sessionTime + min(l.e.mono()-l.sessionTimeMono, 2*sessionCheckInterval)
}

// keepAlive notes a sign of life.
func (l *leadership) keepAlive(s *session) { s.lastContact, s.aliveUntil = l.sessionNow(), 0 }

// isUnresponsive reports whether two heartbeats in a row are missing.
func (l *leadership) isUnresponsive(s *session) bool {
	if s.poll != nil {
		return false
	}
	interval := heartbeatInterval(s.ttl)
	if s.pull { // it chooses how often it sends them
		interval = max(interval, s.ttl/8)
	}
	return l.sessionNow()-s.lastContact > 2*interval+interval/4
}

// isOverdue reports whether the session has been silent for longer than it may be.
func (l *leadership) isOverdue(s *session) bool {
	if l.sessionsByID[s.id] != s || s.poll != nil {
		return false
	}
	now := l.sessionNow()
	if s.connRefused || s.disconnectedAt != 0 && now > s.disconnectedAt+disconnectGracePeriod {
		return true
	}
	if s.pull && !s.sendsHeartbeats {
		return s.aliveUntil != 0 && now > s.aliveUntil && now > s.lastContact+s.ttl
	}
	return now > s.lastContact+s.ttl
}

// checkTakeover decides whether a new process of a worker may replace the old one at once:
// only when the old one has no live stream. A refusal costs no entry.
func (l *leadership) checkTakeover(ctx context.Context, worker, boot string) (bool, error) {
	t := l.e.state
	t.mu.RLock()
	ownerErr, replaced := TokenFromContext(ctx).checkWorkerOwner(t.machine, worker), t.machine.IsBootRetired(worker, boot)
	t.mu.RUnlock()
	if ownerErr != nil {
		return false, ownerErr
	}
	if replaced {
		return false, &RejectedError{Outcome: fsm.BootReplaced}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.sessionsByWorker[worker]
	if s == nil || s.boot == boot {
		return false, nil
	}
	if s.detached || l.isUnresponsive(s) {
		return true, nil
	}
	return false, &RejectedError{Outcome: fsm.WorkerIDInUse}
}

// checkSessions proposes the end of overdue sessions and ends broken streams.
func (l *leadership) checkSessions() {
	l.mu.Lock()
	mono := l.e.mono()
	l.sessionTime, l.sessionTimeMono = l.sessionNow(), mono
	deferred := l.deferredHeartbeats
	l.deferredHeartbeats = nil
	var pulls []*session
	for _, s := range l.sessionsByID {
		if s.stream != nil {
			l.checkStream(s.stream)
		}
		switch {
		case s.expiring:
		case l.isOverdue(s):
			l.expireSession(s)
		case s.pull && !s.sendsHeartbeats && s.poll == nil && l.sessionTime > s.lastContact+s.ttl && l.sessionTime > s.aliveUntil:
			pulls = append(pulls, s)
		}
	}
	for _, s := range deferred {
		s.heartbeatDeferred = false
	}
	l.mu.Unlock()
	for _, s := range deferred { // without the lock: the streams take it at once
		s.wake.Notify()
	}
	if len(pulls) > 0 {
		l.checkPullSessions(pulls)
	}
}

func (l *leadership) expireSession(s *session) {
	s.expiring = true
	l.sessionsToExpire = append(l.sessionsToExpire, s)
	l.e.counters.expiredSessions.Add(1)
	l.e.log.Debug("session missed its heartbeats", slog.String("worker", s.worker), slog.Uint64("session", s.id))
	l.workReady.Notify()
}

// disconnectGracePeriod is how long a process that has said that it stops may be without a stream. It
// is long enough to attach again: after a short cut of the network, or because a worker
// that had paused takes tasks again.
const disconnectGracePeriod = time.Second

// handleStreamClosed notes that a process which has said that it stops has no stream any more:
// its tasks need not wait for the TTL. Where tasks of a queue with self_fence may still
// run, they must: no other worker may have them before that. A push worker is called again,
// and found dead soon enough.
func (l *leadership) handleStreamClosed(m *fsm.Machine, s *session) {
	if l.level < feature.TaskMatching || !s.draining || s.stream != nil || s.pushAddr != "" || l.sessionsByID[s.id] != s {
		return
	}
	for t := range m.HeldTasks(s.id) {
		if t.SelfFence {
			return
		}
	}
	s.disconnectedAt = max(l.sessionNow(), 1)
}

// checkPullSessions finds out how long sessions live that pull and send no heartbeats: until the
// last deadline of their attempts.
func (l *leadership) checkPullSessions(pulls []*session) {
	t := l.e.state
	t.mu.RLock()
	defer t.mu.RUnlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.e.clock.Now()
	for _, s := range pulls {
		last := s.lastContact + s.ttl
		for held := range t.machine.HeldTasks(s.id) {
			last = max(last, l.sessionTime+time.Duration(held.Deadline-now))
			if held.Deadline <= l.spareBefore {
				last = max(last, l.sparedUntil)
			}
		}
		s.aliveUntil = last + fsm.PullSessionSlop
		if !s.expiring && l.isOverdue(s) {
			l.expireSession(s)
		}
	}
}
