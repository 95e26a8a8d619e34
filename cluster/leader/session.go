package leader

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/mutant"
	"github.com/taskraft/taskraft/fsm"
)

// sessionTracker mirrors the sessions in the state, and tracks when each worker was last heard
// from. Heartbeats do not go through the log. The exception is the first heartbeat of a pull
// session, which is recorded so that the next leader also expects heartbeats.
type sessionTracker struct {
	appliedFeatureLevel uint16
	principal           string // the principal of the leader's own commands
	sessionsByID        map[uint64]*session
	sessionsByWorker    map[string]*session
	deferredHeartbeats  []*Stream // streams whose heartbeats the next checkSessions acknowledges

	// Sessions are timed by a separate clock, the session time. It advances by at most twice
	// sessionCheckInterval between two calls of checkSessions. If this process is paused, and so
	// cannot receive heartbeats, every deadline moves back and no session expires because of the
	// pause.
	sessionTime time.Duration // value of that clock at the last call of checkSessions
	lastCheckAt time.Duration // monotonic time at the last call of checkSessions
}

// session is the leader's record of a worker process.
type session struct {
	id     uint64
	worker string
	bootID string
	token  uint64 // number of the process's token, or 0
	ttl    time.Duration
	// lastContact is when the last message from the worker arrived, on the clock of sessionNow.
	lastContact time.Duration
	// aliveUntil is how long the session of a polling worker lives without messages. It is a time
	// on the clock of sessionNow, or 0 if it has not been computed.
	aliveUntil      time.Duration
	stream          *Stream      // nil if no stream is attached
	poll            *pendingPoll // nil if no poll is pending
	proposedPoll    *pendingPoll // the last poll that was proposed, until it is applied
	lastPollSeq     uint64       // the highest Seq of the session's polls
	detached        bool         // the session's stream was closed
	usesPolling     bool
	sendsHeartbeats bool   // the pull session sends heartbeats, so it expires without them
	expiring        bool   // an ExpireSession is in progress
	pushAddr        string // address of a push worker
	connRefused     bool   // connections to pushAddr are refused, so the process is dead
	draining        bool   // the process has announced that it is stopping
	// abortedAt holds the attempts that a polling worker listed in its last heartbeat although they
	// were no longer valid. It maps their fences to the monotonic time of the first abort.
	abortedAt map[uint64]time.Duration
	// disconnectedAt is when a draining worker lost its stream, on the clock of sessionNow, or 0.
	disconnectedAt time.Duration
	// acknowledgedAt is the cluster time of the worker's last acknowledgement, or 0 if the worker
	// does not acknowledge its assignments.
	acknowledgedAt atomic.Int64
	unconfirmed    []uint64 // fences for the next entry; see noteTimeout
}

func (t *sessionTracker) init() {
	t.sessionsByID = make(map[uint64]*session)
	t.sessionsByWorker = make(map[string]*session)
}

// heartbeatInterval returns how often a worker with the given TTL should send heartbeats.
func heartbeatInterval(ttl time.Duration) time.Duration { return min(ttl/4, 2*time.Second) }

// loadSessions starts tracking the sessions in the state, and grants each a full TTL.
func (l *leadership) loadSessions(m *fsm.Machine) {
	l.sessionTracker.init()
	l.appliedFeatureLevel = m.FeatureLevel()
	l.principal = "master:" + l.e.cfg.Name
	l.lastCheckAt = l.e.mono()
	for rec := range m.Sessions() {
		if rec.Ending == fsm.CauseNone {
			l.trackSession(rec)
			if mutant.On("M8") {
				l.sessionsByID[rec.ID].lastContact -= time.Duration(rec.TTL)
			}
		}
	}
}

// trackSession starts tracking a session, or updates it after an attach. Either way the session
// gets a full TTL.
func (l *leadership) trackSession(rec *fsm.Session) *session {
	s := l.sessionsByID[rec.ID]
	if s == nil {
		s = &session{id: rec.ID, worker: rec.Worker, bootID: rec.Boot}
		l.sessionsByID[rec.ID] = s
		l.sessionsByWorker[rec.Worker] = s
	}
	s.ttl = time.Duration(rec.TTL)
	s.usesPolling = rec.Pull
	s.pushAddr = rec.Push
	s.connRefused = false
	s.token = rec.Token
	s.sendsHeartbeats = s.sendsHeartbeats || rec.Beats
	s.draining, s.disconnectedAt = rec.Draining, 0
	s.lastContact = l.sessionNow()
	s.aliveUntil = 0
	s.detached = false
	return s
}

// untrackSession removes a session that the state machine has closed, and fails its stream and
// poll.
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

// sessionNow returns the current time on the clock that expires sessions. That clock follows the
// monotonic clock, but leaves out long pauses of this process, during which it could not receive
// heartbeats.
func (l *leadership) sessionNow() time.Duration {
	if mutant.On("M7") {
		return time.Duration(l.e.cfg.Wall().UnixNano())
	}
	return l.sessionTime + min(l.e.mono()-l.lastCheckAt, 2*sessionCheckInterval)
}

// keepAlive records contact with a session's worker.
func (l *leadership) keepAlive(s *session) { s.lastContact, s.aliveUntil = l.sessionNow(), 0 }

// isUnresponsive reports whether a session has missed two consecutive heartbeats.
func (l *leadership) isUnresponsive(s *session) bool {
	if s.poll != nil {
		return false
	}
	interval := heartbeatInterval(s.ttl)
	if s.usesPolling { // a pull worker chooses its own heartbeat interval
		interval = max(interval, s.ttl/8)
	}
	return l.sessionNow()-s.lastContact > 2*interval+interval/4
}

// isOverdue reports whether a session should expire because its worker has not been in contact.
func (l *leadership) isOverdue(s *session) bool {
	if l.sessionsByID[s.id] != s || s.poll != nil {
		return false
	}
	now := l.sessionNow()
	if s.connRefused || (s.disconnectedAt != 0 && now > s.disconnectedAt+disconnectGracePeriod) {
		return true
	}
	if s.usesPolling && !s.sendsHeartbeats {
		return s.aliveUntil != 0 && now > s.aliveUntil && now > s.lastContact+s.ttl
	}
	return now > s.lastContact+s.ttl
}

// canReplaceSession reports whether a new process of a worker should immediately replace the session of
// an old one. That is allowed only if the old process has lost its stream or is unresponsive. If
// the new process cannot attach, canReplaceSession returns an error, so that the rejection costs no log
// entry.
func (l *leadership) canReplaceSession(ctx context.Context, worker, boot string) (bool, error) {
	t := l.e.state
	t.mu.RLock()
	ownerErr := TokenFromContext(ctx).checkWorkerOwner(t.machine, worker)
	replaced := t.machine.IsBootRetired(worker, boot)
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
	if s == nil || s.bootID == boot {
		return false, nil
	}
	if s.detached || l.isUnresponsive(s) {
		return true, nil
	}
	return false, &RejectedError{Outcome: fsm.WorkerIDInUse}
}

// checkSessions advances the session time, expires overdue sessions, closes broken streams, and
// acknowledges deferred heartbeats.
func (l *leadership) checkSessions() {
	l.mu.Lock()
	mono := l.e.mono()
	l.sessionTime, l.lastCheckAt = l.sessionNow(), mono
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
		case s.usesPolling && !s.sendsHeartbeats && s.poll == nil && l.sessionTime > s.lastContact+s.ttl && l.sessionTime > s.aliveUntil:
			pulls = append(pulls, s)
		}
	}
	for _, s := range deferred {
		s.heartbeatDeferred = false
	}
	l.mu.Unlock()
	for _, s := range deferred { // outside the lock, which the woken streams acquire immediately
		s.wake.Notify()
	}
	if len(pulls) > 0 {
		l.checkPollingSessions(pulls)
	}
}

// expireSession queues an ExpireSession command for the next entry.
func (l *leadership) expireSession(s *session) {
	s.expiring = true
	l.sessionsToExpire = append(l.sessionsToExpire, s)
	l.e.counters.expiredSessions.Add(1)
	level := slog.LevelInfo
	if s.usesPolling && !s.sendsHeartbeats { // it is normal for such a worker to stop polling
		level = slog.LevelDebug
	}
	l.e.log.Log(context.Background(), level, "worker is unresponsive: its session expires, and its tasks are requeued",
		slog.String("worker", s.worker), slog.Uint64("session", s.id))
	l.workReady.Notify()
}

// disconnectGracePeriod is how long the session of a draining process survives without a stream. It
// is long enough to attach again after a brief network failure, or when a paused worker resumes
// taking tasks.
const disconnectGracePeriod = time.Second

// handleStreamClosed shortens the life of a session to disconnectGracePeriod if its worker has
// announced a shutdown and then lost its stream. Its tasks then need not wait for the full TTL. The
// full TTL still applies in two cases:
//   - The session holds a task with the self_fence option, which no other worker may start before
//     the TTL has passed.
//   - The worker is a push worker, because the leader's own calls soon detect that its process is
//     dead.
func (l *leadership) handleStreamClosed(m *fsm.Machine, s *session) {
	if !s.draining || s.stream != nil || s.pushAddr != "" || l.sessionsByID[s.id] != s {
		return
	}
	for t := range m.HeldTasks(s.id) {
		if t.SelfFence {
			return
		}
	}
	s.disconnectedAt = max(l.sessionNow(), 1)
}

// checkPollingSessions handles the sessions of workers that poll for tasks and send no heartbeats.
// Such a session lives until the last deadline of its attempts. The function computes that time,
// and expires the sessions that are overdue.
func (l *leadership) checkPollingSessions(pulls []*session) {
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
			if held.Deadline <= l.postponeTimeoutsUpTo {
				last = max(last, l.timeoutGraceEnd)
			}
		}
		s.aliveUntil = last + fsm.PullSessionSlop
		if !s.expiring && l.isOverdue(s) {
			l.expireSession(s)
		}
	}
}
