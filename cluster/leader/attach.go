package leader

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
)

// Hello describes a worker process. The worker sends it when it attaches or polls.
type Hello struct {
	Worker, Boot string
	Queues       []fsm.QueueWeight
	Labels       map[string]string
	Slots        int
	TTL          time.Duration // 0 means the node's default
	Held         []uint64
	ExitWhenDone bool
	Push         string // address of a push worker; empty if the worker called the leader
	// Token is the id of the secret with which a push worker authenticated. It is zero if the
	// worker has the cluster key, or if the cluster has no key.
	Token   [16]byte
	Host    string
	PID     uint32
	Version string

	Kinds, Programs []string // the tasks that the worker can run; empty means all
	// Steps is set if the worker can resume a workflow that has already recorded steps.
	Steps bool
	Blobs bool // the worker can download blobs
	// Supervises is set if the worker reports handlers that hang (see fsm.Attempt.Supervised).
	Supervises  bool
	Compensates bool // the worker runs the compensations of a cancelled saga
	Has         []*fsmpb.Amount
	Limits      []fsm.KindLimit // as fsm.KindLimitsFromProto returns them
	// Stuck lists the fencing tokens of attempts that are no longer valid, but whose handlers have
	// not returned.
	Stuck    []uint64
	Withheld int // slots that are currently in use for other clusters

	App       string            // the application that the worker belongs to, or ""
	Schedules map[string]string // the revision of each schedule that the worker declares, by name
	// Declarations replaces Schedules from feature level 8 on, unless it is nil. Its keys are those of
	// fsm.DeclarationKey. A worker that has it needs no App.
	Declarations map[string]string
}

// declarationsAt returns the application and the schedules that a session records at a feature level.
func (h *Hello) declarationsAt(level uint32) (app string, revisions map[string]string) {
	if level >= feature.CodeOwners && h.Declarations != nil {
		return cmp.Or(h.App, fsm.CodeOwner), h.Declarations
	}
	return h.App, h.Schedules
}

// Attached is the first message to the worker.
type Attached struct {
	Session        uint64
	TTL            time.Duration
	HeartbeatEvery time.Duration
}

// pendingAttach tracks an OpenSession command that is in progress. Its stream is registered while
// the command is applied. The stream therefore starts with the session's attempts at that log
// index, and receives every later change as an event.
type pendingAttach struct {
	hello        Hello
	token        Token
	featureLevel uint32  // the feature level before the command was built
	stream       *Stream // set under leadership.mu when the stream is registered
	abandoned    bool    // the caller has stopped waiting
}

// openSessionCommand builds the command that registers a worker process. It omits capabilities that
// the current feature level cannot record.
func (l *leadership) openSessionCommand(ctx context.Context, h Hello, takeover, pull bool) *fsmpb.Command {
	open := &fsmpb.OpenSession{
		Worker: h.Worker, Boot: h.Boot, Queues: toProtoQueueWeights(h.Queues), Labels: h.Labels,
		Slots: uint32(h.Slots), Ttl: int64(l.e.sessionTTL(h)), Held: h.Held, Takeover: takeover, Pull: pull,
		Host: h.Host, Pid: h.PID, Version: h.Version, Push: h.Push,
		Kinds: h.Kinds, Programs: h.Programs, Steps: h.Steps, Stuck: h.Stuck, Has: h.Has, Blobs: h.Blobs,
	}
	for _, limit := range h.Limits {
		open.Limits = append(open.Limits, limit.ToProto())
	}
	open.App, open.Schedules = h.declarationsAt(l.featureLevel())
	open.Supervises = h.Supervises && l.featureLevel() >= feature.Supervision
	open.Compensates = h.Compensates && l.featureLevel() >= feature.Compensations
	return &fsmpb.Command{Principal: TokenFromContext(ctx).Principal("worker:" + h.Worker), Kind: &fsmpb.Command_OpenSession{OpenSession: open}}
}

// checkLimits rejects a worker whose limits the current feature level cannot record. Unlike a
// capability, a limit must not be left out.
func (l *leadership) checkLimits(h *Hello) error {
	limitsSlots := slices.ContainsFunc(h.Queues, func(q fsm.QueueWeight) bool { return q.Slots != 0 })
	if (len(h.Limits) == 0 && !limitsSlots) || l.featureLevel() >= feature.KindLimits {
		return nil
	}
	return ErrLimitsNeedUpgrade
}

// featureLevel returns the state's feature level. The level never decreases, so a command that is
// built for the returned level may be outdated, but never too new.
func (l *leadership) featureLevel() uint32 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return uint32(l.appliedFeatureLevel)
}

func toProtoQueueWeights(in []fsm.QueueWeight) []*fsmpb.QueueWeight {
	out := make([]*fsmpb.QueueWeight, len(in))
	for i, q := range in {
		out[i] = &fsmpb.QueueWeight{Queue: q.Queue, Weight: q.Weight, Slots: q.Slots}
	}
	return out
}

func (e *Engine) sessionTTL(h Hello) time.Duration {
	if h.TTL > 0 {
		return h.TTL
	}
	return e.cfg.SessionTTL
}

// Attach opens the worker's session, or resumes it, and returns its stream.
func (e *Engine) Attach(ctx context.Context, h Hello) (*Stream, error) {
	l, err := e.activeLeadership()
	if err != nil {
		return nil, err
	}
	if err := l.checkLimits(&h); err != nil {
		return nil, err
	}
	takeover, err := l.canReplaceSession(ctx, h.Worker, h.Boot)
	if err != nil {
		return nil, err
	}
	pending := &pendingAttach{hello: h, token: TokenFromContext(ctx), featureLevel: l.featureLevel()}
	res, _, err := l.propose(ctx, l.openSessionCommand(ctx, h, takeover, false), applyHooks{attach: pending})
	if err != nil {
		l.abandonAttach(pending)
		return nil, err
	}
	if res.Outcome != fsm.Accepted {
		return nil, &RejectedError{Outcome: res.Outcome}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if pending.stream == nil { // the entry that opened the session also closed it
		return nil, &RejectedError{Outcome: fsm.NoSession}
	}
	return pending.stream, nil
}

// abandonAttach cleans up after a failed or cancelled Attach. It closes the stream if it is already
// registered, and otherwise prevents its registration.
func (l *leadership) abandonAttach(pending *pendingAttach) {
	l.mu.Lock()
	pending.abandoned = true
	s := pending.stream
	l.mu.Unlock()
	if s != nil {
		s.Close()
	}
}

// registerStream creates the stream for an accepted attach, from the state after the entry that was
// just applied. It is called from applied, with State.mu and l.mu held.
func (l *leadership) registerStream(m *fsm.Machine, pending *pendingAttach, res *fsm.Result) {
	if res.Outcome != fsm.Accepted || res.Session == nil || pending.abandoned {
		return
	}
	rec := m.Session(res.Session.ID)
	if rec == nil || rec.Ending != fsm.CauseNone {
		return
	}
	sess := l.trackSession(rec)
	if sess.stream != nil {
		l.closeStream(sess.stream, ErrStreamReplaced)
	}
	if sess.poll != nil {
		l.failPoll(sess.poll, ErrStreamReplaced)
	}
	s := &Stream{
		l: l, session: sess, slots: rec.Slots, ttl: sess.ttl, exitWhenDone: pending.hello.ExitWhenDone,
		token: pending.token, principal: pending.token.Principal("worker:" + rec.Worker), wake: notify.NewWakeup(), unblocked: notify.NewWakeup(),
	}
	s.consumer = consumer{session: rec.ID, stream: s, slots: max(rec.Slots-pending.hello.Withheld, 0), wasEverAssigned: rec.AssignedTotal > 0}
	pending.stream = s
	sess.stream = s
	sess.detached = false
	s.drained, s.stuckHandlerFences = rec.Drained, pending.hello.Stuck
	s.reregistrationLevel = pending.hello.reregistrationLevel(rec)
	s.updateBlocked()
	s.resync(m, pending.hello, res.Aborts)
	s.updateHeldSlots()
	l.subscribe(m, &s.consumer, rec.Queues)
	if s.exitWhenDone {
		l.exitWhenDone[&s.consumer] = struct{}{}
		l.notifyIfQueuesFinished(&s.consumer)
	}
	l.flushLater(s)
	l.e.counters.attaches.Add(1)
	if pending.featureLevel < uint32(l.appliedFeatureLevel) {
		l.reregisterIfOutdated(sess)
	}
}

// resync queues the assignments and aborts that an attaching worker has missed. For a push worker
// (one that the leader calls), it queues every attempt of the session. If the worker is already
// running one of them, the repeated call only waits for its result.
func (s *Stream) resync(m *fsm.Machine, h Hello, voidFences []uint64) {
	known := make(map[uint64]struct{}, len(h.Held))
	for _, f := range h.Held {
		known[f] = struct{}{}
	}
	s.attempts.init(known)
	for t := range m.HeldTasks(s.session.id) {
		s.addAttempt(t)
		if _, ok := known[t.Fence]; !ok || h.Push != "" {
			s.outbox.assignments = append(s.outbox.assignments, t)
		}
		if t.State == fsm.Stopping {
			s.outbox.aborts = append(s.outbox.aborts, Abort{Task: t.ID, Fence: t.Fence, Cause: t.StopCause})
			s.attempts.markAborted(t.Fence, s.l.sessionNow())
		}
	}
	for _, f := range voidFences {
		if !s.attempts.has(f) {
			s.outbox.aborts = append(s.outbox.aborts, Abort{Fence: f})
			s.attempts.markAborted(f, s.l.sessionNow())
		}
	}
}
