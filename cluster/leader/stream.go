package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
)

// Stream is one attached worker. Its methods do not wait for the disk: outcomes come
// through Next. A newer Attach of the same process ends it.
type Stream struct {
	l            *leadership
	session      *session
	slots        int
	ttl          time.Duration
	exitWhenDone bool
	token        Token
	principal    string // of its reports

	wake      notify.Wakeup // Next has something to return
	unblocked notify.Wakeup // Report has room, Goodbye may go on

	// The rest is guarded by leadership.mu.
	consumer          consumer
	outbox            outbox
	attempts          attemptSet
	delivery          Delivery // the last one that Next returned; its slices are reused
	spareOutbox       outbox
	needsFlush        bool // to be woken at the end of this apply
	err               error
	soloFence         uint64 // the fence of a task that runs alone
	targetFence       uint64 // the fence in the slot reserved for targets
	sentNoMoreTasks   bool   // NoMoreTasks
	heartbeatDeferred bool   // in sessionTracker.deferredHeartbeats

	draining        bool          // its process ends
	drained         bool          // an operator keeps tasks from its worker
	stuck           []uint64      // void fences whose handlers do not return: each keeps a slot
	outdatedAtLevel uint16        // see Hello.outdatedAtLevel
	entryFailedAt   time.Duration // session time when an entry of it failed; 0: none
	unreadSince     time.Duration // session time since when the outbox has waited to be read; 0: empty

	reports          pendingReports
	hasQueuedReports bool // in entryBuilder.reportingStreams
	unacked          int  // items reported whose outcomes Next has not returned
}

func (s *Stream) addAttempt(t *fsm.Task) {
	s.attempts.add(t.Fence)
	if isTarget(t) {
		s.targetFence = t.Fence
	}
	s.updateHeldSlots()
	if t.Solo {
		s.soloFence = t.Fence
		s.updateBlocked()
	}
}

// updateHeldSlots brings the number of slots in use up to date.
func (s *Stream) updateHeldSlots() {
	if s.consumer.held = s.attempts.len(); s.targetFence != 0 {
		s.consumer.held--
	}
	for _, fence := range s.stuck {
		if !s.attempts.has(fence) {
			s.consumer.held++
		}
	}
}

// updateBlocked decides whether the stream may get tasks.
func (s *Stream) updateBlocked() { s.consumer.blocked = s.draining || s.drained || s.soloFence != 0 }

// handleWorkerChanged follows a worker that an operator drained, resumed or removed.
func (l *leadership) handleWorkerChanged(m *fsm.Machine, id uint64) {
	s, rec := l.sessionsByID[id], m.Session(id)
	switch {
	case s == nil || rec == nil:
	case s.stream != nil:
		s.stream.drained = rec.Drained
		s.stream.updateBlocked()
		l.updateRoundRobins(&s.stream.consumer)
		l.recheckConsumer(&s.stream.consumer)
	case s.poll != nil:
		l.recheckConsumer(&s.poll.consumer)
	}
}

// sendAssignment sends a task to the worker that got it.
func (l *leadership) sendAssignment(s *Stream, t *fsm.Task) {
	s.consumer.hadTask = true
	s.addAttempt(t)
	s.outbox.assignments = append(s.outbox.assignments, t)
	l.recheckConsumer(&s.consumer)
	l.updateRoundRobins(&s.consumer)
	l.flushLater(s)
}

// sendAbort tells the worker to stop an execution.
func (l *leadership) sendAbort(s *Stream, a Abort) {
	s.outbox.aborts = append(s.outbox.aborts, a)
	s.attempts.markAborted(a.Fence, l.sessionNow())
	l.flushLater(s)
}

// removeAttempt removes an attempt. The worker learns of it by an outcome, or was told to
// stop before.
func (l *leadership) removeAttempt(s *Stream, fence uint64) {
	if !s.attempts.remove(fence) {
		return
	}
	if s.targetFence == fence {
		s.targetFence = 0
	}
	s.updateHeldSlots()
	if s.soloFence == fence {
		s.soloFence = 0
		s.updateBlocked()
	}
	l.updateRoundRobins(&s.consumer)
	l.recheckConsumer(&s.consumer)
}

// closeStream ends a stream: what is in its outbox still goes out, then Next fails.
func (l *leadership) closeStream(s *Stream, err error) {
	if s.err != nil {
		return
	}
	s.err = err
	l.unsubscribe(&s.consumer)
	delete(l.exitWhenDone, &s.consumer)
	if s.session.stream == s {
		s.session.stream, s.session.detached = nil, true
	}
	s.reports = pendingReports{}
	if s.hasQueuedReports {
		s.hasQueuedReports = false
		l.reportingStreams = slices.DeleteFunc(l.reportingStreams, func(x *Stream) bool { return x == s })
	}
	s.wake.Notify()
	s.unblocked.Notify()
}

// Attached returns what the session was opened with.
func (s *Stream) Attached() Attached {
	return Attached{Session: s.session.id, TTL: s.ttl, HeartbeatEvery: heartbeatInterval(s.ttl)}
}

// Next waits for something to send. It returns an error when the stream has ended:
// replaced, session closed, node stopped, ctx. The delivery is valid until the next call.
func (s *Stream) Next(ctx context.Context) (*Delivery, error) {
	for {
		if delivery, err := s.takeDelivery(); delivery != nil || err != nil {
			return delivery, err
		}
		select {
		case <-s.wake:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (s *Stream) takeDelivery() (*Delivery, error) {
	s.l.mu.Lock()
	defer s.l.mu.Unlock()
	if s.outbox.isEmpty() {
		return nil, s.err
	}
	if errors.Is(s.err, ErrSlowConsumer) || errors.Is(s.err, ErrStreamReplaced) {
		return nil, s.err
	}
	s.outbox, s.spareOutbox = s.spareOutbox, s.outbox
	s.spareOutbox.toDelivery(&s.delivery)
	s.outbox.reset()
	s.unreadSince = 0
	s.attempts.markSent()
	if n := len(s.delivery.Outcomes); n > 0 {
		s.unacked -= n
		s.unblocked.Notify()
	}
	return &s.delivery, nil
}

// Close unregisters the stream. The session stays until its TTL, unless its process had
// said that it stops.
func (s *Stream) Close() {
	s.l.e.state.mu.RLock()
	defer s.l.e.state.mu.RUnlock()
	s.l.mu.Lock()
	defer s.l.mu.Unlock()
	s.l.closeStream(s, ErrStreamReplaced)
	s.l.handleStreamClosed(s.l.e.state.machine, s.session)
}

// Drain stops further assignments.
func (s *Stream) Drain(ctx context.Context) error {
	s.l.mu.Lock()
	s.draining, s.session.draining = true, true
	s.updateBlocked()
	s.l.updateRoundRobins(&s.consumer)
	s.l.mu.Unlock()
	return s.proposeSessionChange(ctx, &fsmpb.Command{
		Principal: s.principal,
		Kind:      &fsmpb.Command_UpdateSession{UpdateSession: &fsmpb.UpdateSession{Session: s.session.id, Draining: true}},
	})
}

// Stuck sets the slots that are taken by handlers which do not return though their fences
// are void.
func (s *Stream) Stuck(ctx context.Context, fences []uint64) error {
	s.setStuck(fences)
	if s.l.featureLevel() < feature.TaskMatching {
		return nil
	}
	err := s.proposeSessionChange(ctx, updateSessionCommand(ctx, s.session.worker, &fsmpb.UpdateSession{
		Session: s.session.id, Stuck: &fsmpb.StuckSlots{Fences: fences},
	}))
	s.setStuck(fences) // the table may give it more now
	return err
}

func (s *Stream) setStuck(fences []uint64) {
	s.l.mu.Lock()
	defer s.l.mu.Unlock()
	s.stuck = fences
	s.updateHeldSlots()
	s.l.updateRoundRobins(&s.consumer)
	s.l.recheckConsumer(&s.consumer)
	s.l.nextDueChanged.Notify() // the timer loop does that if no entry is applied
}

// Withhold sets how many of its slots the worker has for other clusters at the moment. The leader
// alone knows it: the table has all of them, and gives as many tasks as it is asked for.
func (s *Stream) Withhold(slots int) {
	s.l.e.state.mu.RLock()
	defer s.l.e.state.mu.RUnlock()
	s.l.mu.Lock()
	defer s.l.mu.Unlock()
	s.consumer.slots = max(s.slots-slots, 0)
	s.l.updateRoundRobins(&s.consumer)
	s.l.planConsumer(s.l.e.state.machine, &s.consumer)
	if len(s.l.planned) > 0 {
		s.l.workReady.Notify()
	}
}

// Goodbye closes the session: its tasks return to their queues at once. Reports made
// before go into the log before it.
func (s *Stream) Goodbye(ctx context.Context) error {
	if err := s.waitUntil(ctx, func() bool { return s.reports.len() == 0 }); err != nil {
		return err
	}
	return s.proposeSessionChange(ctx, &fsmpb.Command{
		Principal: s.principal,
		Kind:      &fsmpb.Command_CloseSession{CloseSession: &fsmpb.CloseSession{Session: s.session.id}},
	})
}

func (s *Stream) proposeSessionChange(ctx context.Context, cmd *fsmpb.Command) error {
	res, _, err := s.l.propose(ctx, cmd, applyHooks{})
	if err != nil {
		return fmt.Errorf("change session %d: %w", s.session.id, err)
	}
	if res.Outcome != fsm.Accepted {
		return &RejectedError{Outcome: res.Outcome}
	}
	return nil
}

// waitUntil blocks until ok, called with leadership.mu held, returns true or the stream has
// ended.
func (s *Stream) waitUntil(ctx context.Context, cond func() bool) error {
	for {
		s.l.mu.Lock()
		err, done := s.err, cond()
		s.l.mu.Unlock()
		if err != nil {
			return err
		}
		if done {
			return nil
		}
		select {
		case <-s.unblocked:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
