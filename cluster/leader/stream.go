package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
)

// Stream is the leader's side of an attached worker's connection. Reporting does not wait for the
// disk, and the outcomes arrive through Next. A newer Attach of the same process closes the stream.
type Stream struct {
	l            *leadership
	session      *session
	slots        int
	ttl          time.Duration
	exitWhenDone bool
	token        Token
	principal    string // the principal of the stream's commands

	wake      notify.Wakeup // wakes Next
	unblocked notify.Wakeup // wakes a blocked Report or Goodbye

	// The rest is guarded by leadership.mu.
	consumer    consumer
	outbox      outbox
	attempts    attemptSet
	delivery    Delivery // the last result of Next, whose slices are reused
	spareOutbox outbox
	needsFlush  bool // the stream is in dispatcher.streamsToFlush
	err         error
	// exclusiveTaskFence is the fencing token of a running attempt that must run alone on the
	// worker, or 0.
	exclusiveTaskFence uint64
	// broadcastTaskFence is the fencing token of a running task that a broadcast created for this
	// worker, or 0.
	broadcastTaskFence uint64
	sentNoMoreTasks    bool
	heartbeatDeferred  bool // the stream is in sessionTracker.deferredHeartbeats

	draining bool // the worker process is stopping
	drained  bool // an operator has drained the worker
	// stuckHandlerFences lists the fencing tokens of attempts that are no longer valid, but whose
	// handlers have not returned. Each of them occupies a slot.
	stuckHandlerFences []uint64
	// reregistrationLevel is the feature level at which the state could record more of the worker's
	// capabilities.
	reregistrationLevel uint16
	// entryFailedAt is when a log entry with this worker's reports failed, on the clock of
	// sessionNow, or 0.
	entryFailedAt time.Duration
	// outboxUnreadSince is when the outbox received data that has not been read since, on the clock
	// of sessionNow. It is 0 if the outbox is empty.
	outboxUnreadSince time.Duration

	reports          pendingReports
	hasQueuedReports bool // the stream is in entryBuilder.reportingStreams
	unacked          int  // reported items whose outcomes Next has not yet returned
}

func (s *Stream) addAttempt(t *fsm.Task) {
	s.attempts.add(t.Fence)
	if isBroadcastTask(t) {
		s.broadcastTaskFence = t.Fence
	}
	s.updateHeldSlots()
	if t.Solo {
		s.exclusiveTaskFence = t.Fence
		s.updateBlocked()
	}
}

// updateHeldSlots recomputes how many of the worker's slots are in use. A task created by a
// broadcast does not count, because it has an extra slot. A handler that still runs after its
// attempt became invalid does count.
func (s *Stream) updateHeldSlots() {
	s.consumer.slotsInUse = s.attempts.len()
	if s.broadcastTaskFence != 0 {
		s.consumer.slotsInUse--
	}
	for _, fence := range s.stuckHandlerFences {
		if !s.attempts.has(fence) {
			s.consumer.slotsInUse++
		}
	}
}

// updateBlocked recomputes whether the stream is excluded from assignments.
func (s *Stream) updateBlocked() {
	s.consumer.assignmentsPaused = s.draining || s.drained || s.exclusiveTaskFence != 0
}

// handleWorkerChanged updates the consumer of a worker that an operator has drained, resumed or
// removed.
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

// sendAssignment queues a newly assigned task for delivery to its worker.
func (l *leadership) sendAssignment(s *Stream, t *fsm.Task) {
	s.consumer.wasEverAssigned = true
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

// removeAttempt frees the slot of an attempt that has ended. It sends nothing, because the worker
// either receives an outcome or has already received an abort.
func (l *leadership) removeAttempt(s *Stream, fence uint64) {
	if !s.attempts.remove(fence) {
		return
	}
	if s.broadcastTaskFence == fence {
		s.broadcastTaskFence = 0
	}
	s.updateHeldSlots()
	if s.exclusiveTaskFence == fence {
		s.exclusiveTaskFence = 0
		s.updateBlocked()
	}
	l.updateRoundRobins(&s.consumer)
	l.recheckConsumer(&s.consumer)
}

// closeStream closes a stream with err, and discards the reports that are not yet in an entry. Next
// delivers the rest of the outbox, unless the stream was replaced or is too slow, and then returns
// err.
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

// Attached returns the parameters of the stream's session.
func (s *Stream) Attached() Attached {
	return Attached{Session: s.session.id, TTL: s.ttl, HeartbeatEvery: heartbeatInterval(s.ttl)}
}

// Next waits for the next delivery, which is valid until the following call. It returns an error if
// ctx is done, or if the stream was closed, for example because it was replaced, its session was
// closed, or the node stopped.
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
	s.outboxUnreadSince = 0
	s.attempts.markSent()
	if n := len(s.delivery.Outcomes); n > 0 {
		s.unacked -= n
		s.unblocked.Notify()
	}
	return &s.delivery, nil
}

// Close unregisters the stream. The session remains until its TTL expires, unless the process was
// draining.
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

// Stuck records which of the worker's handlers are still running although their attempts are no
// longer valid. fences lists the fencing tokens of those attempts. Each such handler occupies a
// slot.
func (s *Stream) Stuck(ctx context.Context, fences []uint64) error {
	s.setStuckHandlers(fences)
	err := s.proposeSessionChange(ctx, updateSessionCommand(ctx, s.session.worker, &fsmpb.UpdateSession{
		Session: s.session.id, Stuck: &fsmpb.StuckSlots{Fences: fences},
	}))
	// Call this again to schedule another search for tasks, because the state machine may assign
	// more now that it has applied the change.
	s.setStuckHandlers(fences)
	return err
}

func (s *Stream) setStuckHandlers(fences []uint64) {
	s.l.mu.Lock()
	defer s.l.mu.Unlock()
	s.stuckHandlerFences = fences
	s.updateHeldSlots()
	s.l.updateRoundRobins(&s.consumer)
	s.l.recheckConsumer(&s.consumer)
	// Wake the timer loop, which searches for tasks for this consumer even if no entry is applied.
	s.l.nextDueChanged.Notify()
}

// Withhold sets how many of the worker's slots are currently in use for other clusters. This number
// is not replicated. The state machine knows only the total slots, and assigns as many tasks as the
// leader requests.
func (s *Stream) Withhold(slots int) {
	s.l.e.state.mu.RLock()
	defer s.l.e.state.mu.RUnlock()
	s.l.mu.Lock()
	defer s.l.mu.Unlock()
	s.consumer.slots = max(s.slots-slots, 0)
	s.l.updateRoundRobins(&s.consumer)
	s.l.planTasksForConsumer(s.l.e.state.machine, &s.consumer)
	if len(s.l.planned) > 0 {
		s.l.workReady.Notify()
	}
}

// Goodbye closes the session, which immediately returns its tasks to their queues. Earlier reports
// enter the log first.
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

// waitUntil blocks until cond returns true, the stream is closed or ctx is done. It calls cond with
// leadership.mu held.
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
