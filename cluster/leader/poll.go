package leader

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/notify"
)

// Poll is a unary request for tasks. Its Hello lists the attempts that the worker process is
// running. If the session holds other attempts, the response returns them immediately. Slots may be
// 0 (see inferPollSlots).
type Poll struct {
	Hello
	Seq  uint64 // a retry with the same Seq returns the same tasks
	Max  int
	Wait time.Duration // at most 60 s

	Batch uint64 // if set, NoMoreTasks means that this batch has finished, not that the queues are empty

	// MaxBytes limits the total size of the tasks in the response, assuming that no payload exceeds
	// MaxPayload. If Max tasks might not fit, fewer are assigned. A MaxBytes of 0 means no limit.
	MaxBytes, MaxPayload int

	Acknowledges bool // the worker acknowledges assignments with heartbeats (see unconfirmed.go)
}

// PollResult is the response to a Poll.
type PollResult struct {
	Tasks       []*fsm.Task
	NoMoreTasks bool
	TTL         time.Duration
	Session     uint64
}

// pendingPoll is a poll that is waiting for tasks. Like a stream, it subscribes to its queues, with
// one slot for each requested task. When tasks are ready, its goroutine is woken and proposes the
// poll itself, so waiting costs no log entries.
type pendingPoll struct {
	session *session
	seq     uint64
	ttl     time.Duration
	// hasUnlistedAttempts is set if the session holds attempts that the worker did not list as
	// running in its request.
	hasUnlistedAttempts bool
	wake                notify.Wakeup // signals a change of the guarded fields below

	// reregistrationLevel is the feature level at which the state could record more of the worker's
	// capabilities.
	reregistrationLevel uint16

	// Guarded by leadership.mu.
	consumer consumer
	// mayHaveAssignedTasks is set if an earlier poll of the session may have been assigned tasks
	// that the worker has not received.
	mayHaveAssignedTasks bool
	noMoreTasks          bool
	// mustReregister is set once the cluster reaches reregistrationLevel. The poll then returns, so
	// that the next poll registers the worker again.
	mustReregister bool
	err            error // the error with which the poll has failed
}

// Poll opens the worker's session if necessary, and waits up to p.Wait for tasks.
func (e *Engine) Poll(ctx context.Context, p Poll) (PollResult, Position, error) {
	l, err := e.activeLeadership()
	if err != nil {
		return PollResult{}, Position{}, err
	}
	batch, err := e.watchBatch(p.Batch)
	if err != nil {
		return PollResult{}, Position{}, err
	}
	defer batch.close()
	rec, err := l.ensurePollSession(ctx, p)
	if err != nil {
		return PollResult{}, Position{}, err
	}
	w, err := l.addPoll(rec.ID, p)
	if err != nil {
		return PollResult{}, Position{}, err
	}
	if w == nil { // the process has sent a later poll, so it no longer waits for this one
		pos, err := e.Read(ctx, ReadOptions{Level: Stale}, func(*fsm.Machine) {})
		return PollResult{TTL: e.sessionTTL(p.Hello), Session: rec.ID}, pos, err
	}
	defer l.removePoll(w)
	// Do not wait if the state machine already has tasks for this poll. For a retried poll, it
	// returns the tasks of the first try again. It also returns any attempts of the session that
	// the worker did not list as running.
	if p.Seq < rec.PollSeq || (p.Seq == rec.PollSeq && len(rec.PollTasks) > 0) || w.hasUnlistedAttempts {
		return l.proposePoll(ctx, w, p)
	}
	if batch.isFinished() {
		return l.emptyPollResult(ctx, w, batch)
	}
	timeout := time.NewTimer(p.Wait)
	defer timeout.Stop()
	for {
		action, err := l.nextPollAction(w)
		switch {
		case err != nil:
			return PollResult{}, Position{}, err
		case action == pollReturnEmpty:
			return l.emptyPollResult(ctx, w, batch)
		case action == pollPropose:
			r, pos, err := l.proposePoll(ctx, w, p)
			if err != nil || len(r.Tasks) > 0 {
				return r, pos, err
			}
			l.resumePoll(w) // another consumer took the tasks first
			continue
		}
		select {
		case <-w.wake:
		case <-batch.changed():
			return l.emptyPollResult(ctx, w, batch)
		case <-timeout.C:
			return l.emptyPollResult(ctx, w, batch)
		case <-ctx.Done():
			return PollResult{}, Position{}, ctx.Err()
		}
	}
}

// ensurePollSession returns the session of a polling process, after opening or updating it if
// necessary.
func (l *leadership) ensurePollSession(ctx context.Context, p Poll) (*fsm.Session, error) {
	h := p.Hello
	if err := l.checkLimits(&h); err != nil {
		return nil, err
	}
	token := TokenFromContext(ctx)
	l.e.state.mu.RLock()
	rec := l.e.state.machine.SessionOf(h.Worker)
	err := token.checkWorkerOwner(l.e.state.machine, h.Worker)
	l.e.state.mu.RUnlock()
	if err != nil {
		return nil, err
	}
	if h.Slots == 0 {
		h.Slots = inferPollSlots(rec, p)
	}
	var cmd *fsmpb.Command
	switch {
	case rec == nil || rec.Boot != h.Boot || rec.Ending != fsm.CauseNone:
		takeover, err := l.canReplaceSession(ctx, h.Worker, h.Boot)
		if err != nil {
			return nil, err
		}
		cmd = l.openSessionCommand(ctx, h, takeover, true)
	case l.featureLevel() >= uint32(h.reregistrationLevel(rec)), token.Number != 0 && token.Number != rec.Token:
		cmd = l.openSessionCommand(ctx, h, false, true)
	case rec.Slots != h.Slots || !slices.Equal(rec.Queues, h.Queues) || (len(h.Labels) > 0 && !maps.Equal(rec.Labels, h.Labels)):
		cmd = updateSessionCommand(ctx, h.Worker, &fsmpb.UpdateSession{
			Session: rec.ID, Queues: toProtoQueueWeights(h.Queues), Labels: h.Labels, Slots: uint32(h.Slots),
		})
	default:
		return rec, nil
	}
	res, _, err := l.propose(ctx, cmd, applyHooks{})
	switch {
	case err != nil:
		return nil, err
	case res.Outcome != fsm.Accepted:
		return nil, &RejectedError{Outcome: res.Outcome}
	}
	return res.Session, nil
}

// inferPollSlots estimates the slots of a process that does not specify them, as the largest number
// of tasks that it has requested at once. Some workers request all their slots in every poll, and
// others only the free ones. A worker that holds more tasks than it requests is of the second kind,
// so its held tasks are added.
func inferPollSlots(rec *fsm.Session, p Poll) int {
	slots := p.Max
	if len(p.Held) > p.Max {
		slots += len(p.Held)
	}
	if rec != nil && rec.Boot == p.Boot {
		slots = max(slots, rec.Slots)
	}
	return min(slots, fsm.MaxSlots)
}

func updateSessionCommand(ctx context.Context, worker string, u *fsmpb.UpdateSession) *fsmpb.Command {
	return &fsmpb.Command{
		Principal: TokenFromContext(ctx).Principal("worker:" + worker),
		Kind:      &fsmpb.Command_UpdateSession{UpdateSession: u},
	}
}

// addPoll registers p as the session's only pending poll, and fails any previous one. It returns
// nil if the process has already sent a later poll.
func (l *leadership) addPoll(session uint64, p Poll) (*pendingPoll, error) {
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	rec := l.e.state.machine.Session(session)
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.sessionsByID[session]
	if s == nil || rec == nil {
		return nil, &RejectedError{Outcome: fsm.NoSession}
	}
	if !l.open.Load() {
		return nil, &NotLeaderError{}
	}
	if p.Seq < s.lastPollSeq {
		return nil, nil
	}
	s.lastPollSeq = p.Seq
	if s.poll != nil {
		l.failPoll(s.poll, ErrStreamReplaced)
	}
	w := &pendingPoll{
		session: s, seq: p.Seq, ttl: s.ttl, hasUnlistedAttempts: l.e.state.machine.HasUnlisted(session, p.Held), wake: notify.NewWakeup(),
		// If an earlier poll's command is still in flight, only a later entry can reveal which
		// tasks it was assigned.
		mayHaveAssignedTasks: s.proposedPoll != nil,
		reregistrationLevel:  p.reregistrationLevel(rec),
	}
	w.consumer = consumer{session: session, poll: w, slots: p.Max, wasEverAssigned: rec.AssignedTotal > 0}
	s.poll = w
	s.acknowledgedAt.Store(0)
	if p.Acknowledges {
		l.acknowledge(s)
	}
	l.keepAlive(s)
	l.subscribe(l.e.state.machine, &w.consumer, rec.Queues)
	l.planTasksForConsumer(l.e.state.machine, &w.consumer)
	if p.ExitWhenDone {
		l.exitWhenDone[&w.consumer] = struct{}{}
		l.notifyIfQueuesFinished(&w.consumer)
	}
	return w, nil
}

// resumePoll makes a poll whose proposal returned no tasks eligible for tasks again.
func (l *leadership) resumePoll(w *pendingPoll) {
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	w.consumer.assignmentsPaused = false
	if !w.consumer.removed {
		l.updateRoundRobins(&w.consumer)
		l.planTasksForConsumer(l.e.state.machine, &w.consumer)
	}
}

type pollAction uint8

const (
	pollKeepWaiting pollAction = iota
	pollPropose
	pollReturnEmpty
)

// nextPollAction decides what a poll does after it was woken.
func (l *leadership) nextPollAction(w *pendingPoll) (pollAction, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case w.err != nil:
		return 0, w.err
	case w.consumer.planned > 0 || w.mayHaveAssignedTasks || w.consumer.broadcastPlanned:
		w.mayHaveAssignedTasks, w.consumer.broadcastPlanned = false, false
		// Plan no more tasks for this poll until its proposed command has returned.
		w.consumer.assignmentsPaused = true
		l.updateRoundRobins(&w.consumer)
		return pollPropose, nil
	case w.noMoreTasks || w.mustReregister:
		return pollReturnEmpty, nil
	}
	return pollKeepWaiting, nil
}

// proposePoll proposes the command that assigns tasks to a poll. The state machine returns the same
// tasks for the same Seq.
func (l *leadership) proposePoll(ctx context.Context, w *pendingPoll, p Poll) (PollResult, Position, error) {
	l.mu.Lock()
	w.session.proposedPoll = w
	l.mu.Unlock()
	// Do not propose for a caller that has given up, because its retry of this poll may already
	// have received a response.
	if err := ctx.Err(); err != nil {
		return PollResult{}, Position{}, err
	}
	res, pos, err := l.propose(ctx, updateSessionCommand(ctx, p.Worker, &fsmpb.UpdateSession{
		Session: w.session.id, PollSeq: p.Seq, PollMax: uint32(l.maxPollTasks(p)), PollHeld: &fsmpb.PollHeld{Fences: p.Held},
	}), applyHooks{poll: w})
	switch {
	case err != nil:
		return PollResult{}, Position{}, err
	case res.Outcome != fsm.Accepted:
		return PollResult{}, Position{}, &RejectedError{Outcome: res.Outcome}
	}
	return PollResult{Tasks: res.Tasks, TTL: w.ttl, Session: w.session.id}, pos, nil
}

// taskOverheadBytes is an upper bound on the size of a task in a response, without its payload.
const taskOverheadBytes = 1280

// maxPollTasks returns how many tasks a poll may request so that they fit into the response,
// whichever tasks are chosen. An assigned task that does not reach its worker would lose part of
// its timeout. A count is safe if each task could have the largest payload, or if all payloads in
// the poll's queues fit together.
func (l *leadership) maxPollTasks(p Poll) int {
	fit := p.MaxBytes / (taskOverheadBytes + p.MaxPayload)
	if p.MaxBytes == 0 || p.Max <= fit {
		return p.Max
	}
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	// Allow for one extra payload, because the response may include a broadcast task from a queue
	// that the poll does not list.
	payloads := int64(p.MaxPayload)
	for _, w := range p.Queues {
		if q := l.e.state.machine.Queue(w.Queue); q != nil {
			payloads += q.LiveBytes
		}
	}
	return min(p.Max, max(fit, int(int64(p.MaxBytes)-payloads)/taskOverheadBytes, 1))
}

// emptyPollResult builds a response without tasks. It sets NoMoreTasks only after a quorum has
// confirmed this master's leadership.
func (l *leadership) emptyPollResult(ctx context.Context, w *pendingPoll, batch *batchWatch) (PollResult, Position, error) {
	l.mu.Lock()
	r := PollResult{TTL: w.ttl, Session: w.session.id, NoMoreTasks: w.consumer.areQueuesFinished()}
	l.mu.Unlock()
	if batch != nil {
		r.NoMoreTasks = batch.isFinished()
	}
	if r.NoMoreTasks {
		if _, err := l.e.confirmLeadership(ctx); err != nil {
			return PollResult{}, Position{}, err
		}
	}
	pos, err := l.e.Read(ctx, ReadOptions{Level: Stale}, func(*fsm.Machine) {})
	return r, pos, err
}

// pollApplied is called when a poll's command has been applied. It releases the tasks and slots
// that the dispatcher had reserved for the poll. If a newer poll has replaced this one, no caller
// receives the result, so the newer poll is woken to check for assigned tasks.
func (l *leadership) pollApplied(w *pendingPoll) {
	l.dropPlan(&w.consumer)
	if w.session.proposedPoll == w {
		w.session.proposedPoll = nil
	}
	if current := w.session.poll; current != nil && current != w {
		current.mayHaveAssignedTasks = true
		current.wake.Notify()
	}
}

// failPoll detaches a poll, and makes it return err.
func (l *leadership) failPoll(w *pendingPoll, err error) {
	w.err = err
	l.detachPoll(w)
	w.wake.Notify()
}

func (l *leadership) failPolls(err error) {
	for _, s := range l.sessionsByID {
		if s.poll != nil {
			l.failPoll(s.poll, err)
		}
	}
}

// removePoll detaches a poll whose request is returning.
func (l *leadership) removePoll(w *pendingPoll) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.detachPoll(w)
}

func (l *leadership) detachPoll(w *pendingPoll) {
	l.unsubscribe(&w.consumer)
	delete(l.exitWhenDone, &w.consumer)
	if w.session.poll == w {
		w.session.poll = nil
		l.keepAlive(w.session)
	}
}

// Heartbeat handles a unary heartbeat, and keeps the session alive. held lists the fencing tokens
// of the attempts that the worker is running. Heartbeat returns an Abort for each of them that is
// no longer valid or is being stopped, and the session's TTL.
func (e *Engine) Heartbeat(ctx context.Context, worker, boot string, held []uint64) ([]Abort, time.Duration, error) {
	l, err := e.activeLeadership()
	if err != nil {
		return nil, 0, err
	}
	r, err := l.acceptHeartbeat(ctx, worker, boot, held)
	if err != nil {
		return nil, 0, err
	}
	if r.stuck != nil {
		l.recordStuckHandlers(ctx, r.session, r.stuck)
	}
	return r.aborts, r.ttl, nil
}

// heartbeatResult is the outcome of an accepted heartbeat.
type heartbeatResult struct {
	session *fsm.Session
	aborts  []Abort
	ttl     time.Duration
	stuck   *fsmpb.StuckSlots // nil unless the worker's stuck handlers have changed
}

// acceptHeartbeat is the part of Heartbeat that holds the locks.
func (l *leadership) acceptHeartbeat(ctx context.Context, worker, boot string, held []uint64) (*heartbeatResult, error) {
	e := l.e
	e.state.mu.RLock()
	defer e.state.mu.RUnlock()
	if err := TokenFromContext(ctx).checkWorkerOwner(e.state.machine, worker); err != nil {
		return nil, err
	}
	rec := e.state.machine.SessionOf(worker)
	switch {
	case rec == nil || rec.Ending != fsm.CauseNone:
		return nil, &RejectedError{Outcome: fsm.NoSession}
	case rec.Boot != boot:
		return nil, &RejectedError{Outcome: fsm.BootReplaced}
	}
	valid := make(map[uint64]*fsm.Task, rec.Held)
	for t := range e.state.machine.HeldTasks(rec.ID) {
		valid[t.Fence] = t
	}
	var aborts []Abort
	for _, f := range held {
		switch t := valid[f]; {
		case t == nil:
			aborts = append(aborts, Abort{Fence: f})
		case t.State == fsm.Stopping:
			aborts = append(aborts, Abort{Task: t.ID, Fence: f, Cause: t.StopCause})
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.sessionsByID[rec.ID]
	if s == nil {
		return nil, &RejectedError{Outcome: fsm.NoSession}
	}
	l.keepAlive(s)
	if s.usesPolling && s.acknowledgedAt.Load() != 0 { // a heartbeat says nothing about a stream
		l.acknowledge(s)
	}
	if s.usesPolling && !s.sendsHeartbeats {
		s.sendsHeartbeats = true
		l.firstHeartbeatsToRecord = append(l.firstHeartbeatsToRecord, s)
		l.workReady.Notify()
	}
	e.counters.heartbeats.Add(1)
	return &heartbeatResult{session: rec, aborts: aborts, ttl: s.ttl, stuck: l.findStuckHandlers(s, rec, aborts)}, nil
}

// keepWorkerAlive treats a worker's unary report as a heartbeat.
func (l *leadership) keepWorkerAlive(ctx context.Context, worker, boot string) {
	token := TokenFromContext(ctx).Number
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.sessionsByWorker[worker]; s != nil && s.bootID == boot && (token == 0 || token == s.token) {
		l.keepAlive(s)
	}
}
