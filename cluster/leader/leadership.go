package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

// leadership is this master's time as the leader in one term: proposer, dispatcher,
// sessions and read rounds. It starts when the first entry of its term has been applied
// and never opens again once closed.
type leadership struct {
	e    *Engine
	term uint64

	ctx          context.Context // for calls to the other masters
	cancel       context.CancelFunc
	closed       chan struct{}
	open         atomic.Bool // false once closed is closed; cheaper to check
	streamsEnded chan struct{}

	inbox          *inbox
	rounds         *rounds
	live           *live
	startedAt      time.Duration // monotonic
	loadedAt       int64         // table time of the last entry before it
	work           notify.Wakeup // the proposer may have something to do
	nextDueChanged notify.Wakeup // nextDue has changed
	pushesChanged  notify.Wakeup // the list of push workers changed
	clockWanted    chan struct{} // unbuffered; see awaitClock
	timeSkips      chan timeSkip // unbuffered

	mu sync.Mutex // locked after State.mu
	dispatch
	sessions
	entryBuilder
	scheduler
	admission
	linger
	nextDue     int64         // table time of the next Tick, 0: none
	spareBefore int64         // Ticks ignore timeouts due before this table time for now; 0: none
	sparedUntil time.Duration // alive time until which it does so after a step of the clock
	ticksFrom   time.Duration // monotonic time from which Ticks are proposed again after a failure
	closeCause  error         // why it was closed; nil: another master may lead
	ended       bool          // all streams have been ended
	timeWrong   bool          // the table's time differs from the masters' clocks; only watchClock uses it
}

func newLeadership(e *Engine, term uint64) *leadership {
	l := &leadership{
		e: e, term: term,
		closed: make(chan struct{}), streamsEnded: make(chan struct{}),
		inbox: newInbox(e.cfg.QueueDepth), rounds: newRounds(), live: newLive(), startedAt: e.mono(),
		work: notify.NewWakeup(), nextDueChanged: notify.NewWakeup(), pushesChanged: notify.NewWakeup(), clockWanted: make(chan struct{}),
		timeSkips: make(chan timeSkip),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.dispatch.init()
	l.sessions.init()
	l.entryBuilder.init()
	l.chunks.inbox = newInbox(e.cfg.QueueDepth)
	l.scheduler.init()
	return l
}

// start opens the gate and runs the leadership's goroutines; each ends with it.
func (l *leadership) start() {
	l.open.Store(true)
	l.e.wg.Go(l.proposeEntries)
	l.e.wg.Go(l.awaitEntries)
	l.e.wg.Go(l.confirmReads)
	l.e.wg.Go(l.runTimers)
	l.e.wg.Go(l.watchClock)
	l.e.wg.Go(l.fireSchedules)
	if l.e.cfg.PushDialer != nil {
		l.e.wg.Go(l.runPushLinks)
	}
}

// load reads the table's present state. Called with State.mu held, before start.
func (l *leadership) load(m *fsm.Machine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loadSessions(m)
	_, _, l.loadedAt = m.Position()
	l.spareBefore = l.loadedAt
	l.observe(m)
	l.nextDue = m.NextDueSparing(l.spareBefore)
}

// reload reads a table that was replaced: every stream must attach again. Called with
// State.mu held.
func (l *leadership) reload(m *fsm.Machine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.byID {
		if s.stream != nil {
			l.endStream(s.stream, ErrUncertain)
		}
		if s.poll != nil {
			l.endPoll(s.poll, ErrUncertain)
		}
	}
	l.loadSessions(m)
	l.observe(m)
	l.nextDue = m.NextDueSparing(l.spareBefore)
	l.nextDueChanged.Notify()
	l.schedulesChanged.Notify()
	l.pushesChanged.Notify()
}

// close shuts the gate and fails waiting proposals. With a leader or a cause it ends the
// streams at once; otherwise redirectStreams or the timer loop does.
func (l *leadership) close(to Leader, cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open.CompareAndSwap(true, false) {
		l.closeCause = cause
		close(l.closed)
		l.cancel()
		l.failQueued(l.closingError(to))
		l.endPolls(l.closingError(to))
	}
	if to.Name != "" || cause != nil {
		l.endStreams(to, cause)
	}
}

// redirectStreams tells the streams of a closed leadership where the leader is now.
func (l *leadership) redirectStreams(to Leader) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.open.Load() {
		l.endStreams(to, nil)
	}
}

// endStreams ends all streams, once. Called with l.mu held.
func (l *leadership) endStreams(to Leader, cause error) {
	if l.ended {
		return
	}
	l.ended = true
	close(l.streamsEnded)
	for _, s := range l.byID {
		switch {
		case s.stream == nil:
		case cause != nil:
			l.endStream(s.stream, cause)
		default:
			s.stream.outbox.moved = &to
			l.endStream(s.stream, &NotLeaderError{Leader: to})
		}
	}
}

func (l *leadership) closingError(to Leader) error {
	if l.closeCause != nil {
		return l.closeCause
	}
	return &NotLeaderError{Leader: to}
}

// applied updates the leadership after each entry, in log order. Called with State.mu held
// for writing.
func (l *leadership) applied(m *fsm.Machine, a *fsm.Applied) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applySeq++
	l.unread += max(len(a.Events)-m.TaskAccesses(), 0)
	l.followLevel(m.FeatureLevel())
	l.observe(m) // before the answers: a caller's next submit must meet a token's new rate
	for i := range a.Events {
		l.noteEvent(m, &a.Events[i])
	}
	if l.open.Load() { // after closing, the next leader counts them
		l.e.latencies.applied(a, l.e.clock.Now())
		if l.e.traceEvents.waiting != nil {
			l.e.queueTraceEvents(a)
		}
	}
	if f := l.findInflight(a); f != nil {
		arrived := l.inbox.arrived.Load() // callers may return as soon as they are answered
		l.answerCommands(m, f, a)
		l.noteAnswered(f, arrived)
		l.settleEntry(f)
	}
	l.refresh(m)
	if next := m.NextDueSparing(l.spareBefore); next != l.nextDue {
		l.nextDue = next
		l.nextDueChanged.Notify()
	}
	l.flushStreams()
	if l.hasWork() || l.chunks.waiting() {
		l.work.Notify()
	}
}

// noteEvent follows one change in the table.
func (l *leadership) noteEvent(m *fsm.Machine, ev *fsm.Event) {
	if ev.Task != nil {
		l.queueChanged(ev.Options.Queue)
		l.live.changed(ev.ID)
		if !ev.Ordinary && isTarget(ev.Task) {
			l.recheckWorker(ev.Task.Extras.Target.Worker)
		}
	}
	switch ev.Kind {
	case fsm.TaskAssigned:
		if s := l.byID[ev.Session]; s != nil && s.stream != nil {
			l.sendAssignment(s.stream, ev.Task)
		}
	case fsm.TaskStopping:
		if s := l.byID[ev.Session]; s != nil && s.stream != nil {
			l.sendAbort(s.stream, Abort{Task: ev.Task.ID, Fence: ev.Fence, Cause: ev.Cause})
		}
	case fsm.TaskReady, fsm.TaskScheduled, fsm.TaskFinished, fsm.AttemptVoid:
		if ev.Fence == 0 {
			break
		}
		switch s := l.byID[ev.Session]; {
		case s == nil:
		case s.stream != nil:
			l.attemptEnded(s.stream, ev.Fence)
			if ev.Cause == fsm.CauseCannot {
				l.abilityChanged(m, &s.stream.consumer)
			}
		case s.poll != nil: // its slot is free for its other queues as well
			l.recheckConsumer(&s.poll.consumer)
		}
	case fsm.TaskUpdated: // it may have left that queue
		l.queueChanged(ev.Name)
	case fsm.SessionAwaited:
		l.recheckSession(l.byID[ev.Session])
	case fsm.SessionOpened:
		if rec := m.Session(ev.Session); rec != nil {
			l.sessionOpened(rec)
		}
	case fsm.SessionClosed:
		l.live.setSteps(ev.Name, workerSteps{})
		l.sessionClosed(ev.Session, ev.Cause)
	case fsm.ScheduleChanged:
		l.schedulesChanged.Notify()
	case fsm.QueueChanged, fsm.QueueOpened:
		l.queueChanged(ev.Name)
		l.recheckAllWorkers()
	case fsm.TokenSet: // its workers may get targets that waited for a right
		l.recheckAllWorkers()
	case fsm.PushChanged:
		l.pushesChanged.Notify()
	case fsm.WorkerChanged:
		l.workerChanged(m, ev.Session)
	}
}
