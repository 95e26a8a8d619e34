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

// Poll is a unary request for tasks. Its Hello lists the attempts that the process runs.
// If the session runs others, the answer has them at once. Slots may be 0: see inferPollSlots.
type Poll struct {
	Hello
	Seq  uint64 // the same seq returns the same tasks
	Max  int
	Wait time.Duration // ≤ 60 s

	Batch uint64 // NoMoreTasks when it has finished; 0: when the queues have nothing left

	// MaxBytes is what the tasks of an answer may take if no payload is larger than
	// MaxPayload: if that many tasks might not fit, the table is asked for fewer. 0: no limit.
	MaxBytes, MaxPayload int
}

// PollResult answers a Poll.
type PollResult struct {
	Tasks       []*fsm.Task
	NoMoreTasks bool
	TTL         time.Duration
}

// pendingPoll is a poll that waits for tasks. It subscribes to its queues like a stream,
// with as many slots as it asks for. When tasks are ready it is woken and proposes the
// poll itself, so that waiting costs no entries.
type pendingPoll struct {
	session             *session
	seq                 uint64
	ttl                 time.Duration
	hasUnlistedAttempts bool          // its session runs attempts that its process does not list
	wake                notify.Wakeup // the fields below have changed

	outdatedAtLevel uint16 // see Hello.outdatedAtLevel

	// Guarded by leadership.mu.
	consumer    consumer
	recheck     bool // an earlier poll of the session may have got tasks
	noMoreTasks bool
	outdated    bool  // see renewIfOutdated
	err         error // why it ended
}

// Poll opens the session when needed and waits for tasks.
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
	if w == nil { // the process has sent a later poll: no caller waits for this one
		pos, err := e.Read(ctx, ReadOptions{Level: Stale}, func(*fsm.Machine) {})
		return PollResult{TTL: e.sessionTTL(p.Hello)}, pos, err
	}
	defer l.removePoll(w)
	// The table still has the tasks of the first request, so a repeat is answered from it.
	// So is a process that does not list all attempts of its session.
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
			l.resumePoll(w) // another consumer was faster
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

// ensurePollSession returns the session of a polling process; it opens or updates it when
// needed.
func (l *leadership) ensurePollSession(ctx context.Context, p Poll) (*fsm.Session, error) {
	h := p.Hello
	token := TokenFromContext(ctx)
	l.e.state.mu.RLock()
	rec, err := l.e.state.machine.SessionOf(h.Worker), token.checkWorkerOwner(l.e.state.machine, h.Worker)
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
		takeover, err := l.checkTakeover(ctx, h.Worker, h.Boot)
		if err != nil {
			return nil, err
		}
		cmd = l.openSessionCommand(ctx, h, takeover, true)
	case l.featureLevel() >= uint32(h.outdatedAtLevel(rec)), token.Number != 0 && token.Number != rec.Token:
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

// inferPollSlots returns how many slots a process has that does not say so: as many as it has asked
// tasks for at once. Some ask for all of them each time, others for those that are free. The
// latter run more than they ask for, and have room for both.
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

// addPoll makes this the session's only open poll. It returns nil when the session's
// process has already sent a later one.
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
		recheck:         s.proposedPoll != nil, // only an entry behind that one can tell what it gets
		outdatedAtLevel: p.outdatedAtLevel(rec),
	}
	w.consumer = consumer{session: session, poll: w, slots: p.Max, hadTask: rec.AssignedTotal > 0}
	s.poll = w
	l.keepAlive(s)
	l.subscribe(l.e.state.machine, &w.consumer, rec.Queues)
	l.planConsumer(l.e.state.machine, &w.consumer)
	if p.ExitWhenDone {
		l.exitWhenDone[&w.consumer] = struct{}{}
		l.notifyIfExhausted(&w.consumer)
	}
	return w, nil
}

// resumePoll lets a poll that got nothing wait again.
func (l *leadership) resumePoll(w *pendingPoll) {
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	w.consumer.blocked = false
	if !w.consumer.removed {
		l.updateRoundRobins(&w.consumer)
		l.planConsumer(l.e.state.machine, &w.consumer)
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
	case w.consumer.planned > 0 || w.recheck || w.consumer.targetPlanned:
		w.recheck, w.consumer.targetPlanned = false, false
		w.consumer.blocked = true // until this request is answered
		l.updateRoundRobins(&w.consumer)
		return pollPropose, nil
	case w.noMoreTasks || w.outdated:
		return pollReturnEmpty, nil
	}
	return pollKeepWaiting, nil
}

// proposePoll asks the table for tasks: the same seq gets the same tasks.
func (l *leadership) proposePoll(ctx context.Context, w *pendingPoll, p Poll) (PollResult, Position, error) {
	l.mu.Lock()
	w.session.proposedPoll = w
	l.mu.Unlock()
	if err := ctx.Err(); err != nil { // its repeat may have been answered already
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
	return PollResult{Tasks: res.Tasks, TTL: w.ttl}, pos, nil
}

// taskOverheadBytes is more than a task takes in an answer besides its payload.
const taskOverheadBytes = 1280

// maxPollTasks returns how many tasks a poll may ask for, so that the answer can carry them
// whichever they are: a task that has been assigned and does not arrive loses some of its
// time. Either each of them may have the largest payload, or all that its queues have fits.
func (l *leadership) maxPollTasks(p Poll) int {
	fit := p.MaxBytes / (taskOverheadBytes + p.MaxPayload)
	if p.MaxBytes == 0 || p.Max <= fit {
		return p.Max
	}
	l.e.state.mu.RLock()
	defer l.e.state.mu.RUnlock()
	payloads := int64(p.MaxPayload) // the target of a broadcast may be in another queue
	for _, w := range p.Queues {
		if q := l.e.state.machine.Queue(w.Queue); q != nil {
			payloads += q.LiveBytes
		}
	}
	return min(p.Max, max(fit, int(int64(p.MaxBytes)-payloads)/taskOverheadBytes, 1))
}

// emptyPollResult answers without tasks. It says that nothing is left only after a majority
// has confirmed it.
func (l *leadership) emptyPollResult(ctx context.Context, w *pendingPoll, batch *batchWatch) (PollResult, Position, error) {
	l.mu.Lock()
	r := PollResult{TTL: w.ttl, NoMoreTasks: w.consumer.hasExhaustedQueues()}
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

// pollApplied follows the apply of a poll and releases what was planned for it. A newer
// poll that has replaced it checks whether it got tasks, since no caller gets that answer.
func (l *leadership) pollApplied(w *pendingPoll) {
	l.dropPlan(&w.consumer)
	if w.session.proposedPoll == w {
		w.session.proposedPoll = nil
	}
	if current := w.session.poll; current != nil && current != w {
		current.recheck = true
		current.wake.Notify()
	}
}

// failPoll ends a poll with an error.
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

// removePoll removes a poll whose request returns.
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

// Heartbeat is a unary heartbeat: it returns which of the held fences are void.
func (e *Engine) Heartbeat(ctx context.Context, worker, boot string, held []uint64) ([]Abort, time.Duration, error) {
	l, err := e.activeLeadership()
	if err != nil {
		return nil, 0, err
	}
	e.state.mu.RLock()
	defer e.state.mu.RUnlock()
	if err := TokenFromContext(ctx).checkWorkerOwner(e.state.machine, worker); err != nil {
		return nil, 0, err
	}
	rec := e.state.machine.SessionOf(worker)
	switch {
	case rec == nil || rec.Ending != fsm.CauseNone:
		return nil, 0, &RejectedError{Outcome: fsm.NoSession}
	case rec.Boot != boot:
		return nil, 0, &RejectedError{Outcome: fsm.BootReplaced}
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
		return nil, 0, &RejectedError{Outcome: fsm.NoSession}
	}
	l.keepAlive(s)
	if s.pull && !s.sendsHeartbeats {
		s.sendsHeartbeats = true
		l.firstHeartbeats = append(l.firstHeartbeats, s)
		l.workReady.Notify()
	}
	e.counters.heartbeats.Add(1)
	return aborts, s.ttl, nil
}

// keepWorkerAlive counts a worker's unary report as a sign of life.
func (l *leadership) keepWorkerAlive(ctx context.Context, worker, boot string) {
	token := TokenFromContext(ctx).Number
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.sessionsByWorker[worker]; s != nil && s.boot == boot && (token == 0 || token == s.token) {
		l.keepAlive(s)
	}
}
