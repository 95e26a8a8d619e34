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

	ctx           context.Context // for calls to the other masters
	cancel        context.CancelFunc
	closed        chan struct{}
	open          atomic.Bool // false once closed is closed; cheaper to check
	streamsClosed chan struct{}

	inbox              *inbox
	readRounds         *readRounds
	live               *liveStore
	startedAt          time.Duration    // monotonic
	loadedAt           int64            // table time of the last entry before it
	workReady          notify.Wakeup    // the proposer may have something to do
	nextDueChanged     notify.Wakeup    // nextDue has changed
	pushesChanged      notify.Wakeup    // the list of push workers changed
	clockCheckRequests chan struct{}    // unbuffered; see awaitClock
	skipRequests       chan skipRequest // unbuffered

	mu sync.Mutex // locked after State.mu
	dispatcher
	sessionTracker
	entryBuilder
	scheduler
	admissionState
	lingerState
	nextDue         int64         // table time of the next Tick, 0: none
	spareBefore     int64         // Ticks ignore timeouts due before this table time for now; 0: none
	sparedUntil     time.Duration // alive time until which it does so after a step of the clock
	tickRetryAt     time.Duration // monotonic time from which Ticks are proposed again after a failure
	closeCause      error         // why it was closed; nil: another master may lead
	didCloseStreams bool          // all streams have been ended
	timeDiffers     bool          // the table's time differs from the masters' clocks; only watchClock uses it
}

func newLeadership(e *Engine, term uint64) *leadership {
	l := &leadership{
		e: e, term: term,
		closed: make(chan struct{}), streamsClosed: make(chan struct{}),
		inbox: newInbox(e.cfg.QueueDepth), readRounds: newReadRounds(), live: newLiveStore(), startedAt: e.mono(),
		workReady: notify.NewWakeup(), nextDueChanged: notify.NewWakeup(), pushesChanged: notify.NewWakeup(), clockCheckRequests: make(chan struct{}),
		skipRequests: make(chan skipRequest),
	}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	l.dispatcher.init()
	l.sessionTracker.init()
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
	l.observeState(m)
	l.nextDue = m.NextDueSparing(l.spareBefore)
}

// reload reads a table that was replaced: every stream must attach again. Called with
// State.mu held.
func (l *leadership) reload(m *fsm.Machine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.sessionsByID {
		if s.stream != nil {
			l.closeStream(s.stream, ErrUncertain)
		}
		if s.poll != nil {
			l.failPoll(s.poll, ErrUncertain)
		}
	}
	l.loadSessions(m)
	l.observeState(m)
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
		l.failPolls(l.closingError(to))
	}
	if to.Name != "" || cause != nil {
		l.closeStreams(to, cause)
	}
}

// redirectStreams tells the streams of a closed leadership where the leader is now.
func (l *leadership) redirectStreams(to Leader) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.open.Load() {
		l.closeStreams(to, nil)
	}
}

// closeStreams ends all streams, once. Called with l.mu held.
func (l *leadership) closeStreams(to Leader, cause error) {
	if l.didCloseStreams {
		return
	}
	l.didCloseStreams = true
	close(l.streamsClosed)
	for _, s := range l.sessionsByID {
		switch {
		case s.stream == nil:
		case cause != nil:
			l.closeStream(s.stream, cause)
		default:
			s.stream.outbox.moved = &to
			l.closeStream(s.stream, &NotLeaderError{Leader: to})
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
	l.cheapTransitions += max(len(a.Events)-m.TaskAccesses(), 0)
	l.updateFeatureLevel(m.FeatureLevel())
	l.observeState(m) // before the answers: a caller's next submit must meet a token's new rate
	for i := range a.Events {
		l.handleEvent(m, &a.Events[i])
	}
	if l.open.Load() { // after closing, the next leader counts them
		l.e.latencies.recordEntry(a, l.e.clock.Now())
		if l.e.traceEvents.events != nil {
			l.e.queueTraceEvents(a)
		}
	}
	if f := l.findInflight(a); f != nil {
		arrived := l.inbox.arrived.Load() // callers may return as soon as they are answered
		l.deliverResults(m, f, a)
		l.recordResponses(f, arrived)
		l.settleEntry(f)
	}
	l.updatePlans(m)
	if next := m.NextDueSparing(l.spareBefore); next != l.nextDue {
		l.nextDue = next
		l.nextDueChanged.Notify()
	}
	l.flushStreams()
	if l.hasWork() || l.chunks.hasWaiting() {
		l.workReady.Notify()
	}
}

// handleEvent follows one change in the table.
func (l *leadership) handleEvent(m *fsm.Machine, ev *fsm.Event) {
	if ev.Task != nil {
		l.markQueueChanged(ev.Options.Queue)
		l.live.notifyChanged(ev.ID)
		if !ev.Ordinary && isTarget(ev.Task) {
			l.recheckWorker(ev.Task.Extras.Target.Worker)
		}
	}
	switch ev.Kind {
	case fsm.TaskAssigned:
		if s := l.sessionsByID[ev.Session]; s != nil && s.stream != nil {
			l.sendAssignment(s.stream, ev.Task)
		}
	case fsm.TaskStopping:
		if s := l.sessionsByID[ev.Session]; s != nil && s.stream != nil {
			l.sendAbort(s.stream, Abort{Task: ev.Task.ID, Fence: ev.Fence, Cause: ev.Cause})
		}
	case fsm.TaskReady, fsm.TaskScheduled, fsm.TaskFinished, fsm.AttemptVoid:
		if ev.Fence == 0 {
			break
		}
		switch s := l.sessionsByID[ev.Session]; {
		case s == nil:
		case s.stream != nil:
			l.removeAttempt(s.stream, ev.Fence)
			if ev.Cause == fsm.CauseCannot {
				l.resubscribe(m, &s.stream.consumer)
			}
		case s.poll != nil: // its slot is free for its other queues as well
			l.recheckConsumer(&s.poll.consumer)
		}
	case fsm.TaskUpdated: // it may have left that queue
		l.markQueueChanged(ev.Name)
	case fsm.SessionAwaited:
		l.recheckSession(l.sessionsByID[ev.Session])
	case fsm.SessionOpened:
		if rec := m.Session(ev.Session); rec != nil {
			l.trackSession(rec)
		}
	case fsm.SessionClosed:
		l.live.setSteps(ev.Name, workerSteps{})
		l.untrackSession(ev.Session, ev.Cause)
	case fsm.ScheduleChanged:
		l.schedulesChanged.Notify()
	case fsm.QueueChanged, fsm.QueueOpened:
		l.markQueueChanged(ev.Name)
		l.recheckAllWorkers()
	case fsm.TokenSet: // its workers may get targets that waited for a right
		l.recheckAllWorkers()
	case fsm.PushChanged:
		l.pushesChanged.Notify()
	case fsm.WorkerChanged:
		l.handleWorkerChanged(m, ev.Session)
	}
}
