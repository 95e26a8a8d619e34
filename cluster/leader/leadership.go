package leader

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

// leadership holds the state of one term of this master as the leader: the proposer, the
// dispatcher, the sessions and the read rounds. It opens after the first entry of the term has been
// applied. Once closed, it never reopens.
type leadership struct {
	e    *Engine
	term uint64

	ctx           context.Context // for calls to the other masters
	cancel        context.CancelFunc
	closed        chan struct{}
	open          atomic.Bool // false once the closed channel is closed, and cheaper to check
	streamsClosed chan struct{}

	inbox              *inbox
	readRounds         *readRounds
	live               *liveStore
	startedAt          time.Duration // monotonic time
	loadedAt           int64         // the state machine's time when the leadership was loaded
	workReady          notify.Wakeup // wakes the proposer
	nextDueChanged     notify.Wakeup // wakes the timer loop
	pushWorkersChanged notify.Wakeup // the list of push workers has changed
	// clockCheckRequests asks watchClock to compare the masters' clocks now. It is unbuffered, so
	// awaitClock blocks until watchClock takes the request.
	clockCheckRequests chan struct{}
	skipRequests       chan skipRequest // unbuffered

	mu sync.Mutex // acquired after State.mu
	dispatcher
	sessionTracker
	entryBuilder
	scheduler
	admissionState
	lingerState
	// pushLinks has the link of each push address. The map is replaced, and never modified.
	pushLinks map[string]*pushLink
	nextDue   int64 // cluster time of the next Tick, or 0 for none
	// postponeTimeoutsUpTo is a cluster time. Attempts whose deadlines are at or before it do not
	// time out yet. It is 0 outside such a grace period.
	postponeTimeoutsUpTo int64
	// timeoutGraceEnd is when the grace period for timeouts ends after a forward jump of cluster
	// time. It is measured on the clock of sessionNow.
	timeoutGraceEnd time.Duration
	tickRetryAt     time.Duration // monotonic time at which Ticks resume after a failed entry
	closeCause      error         // the reason for closing, or nil if leadership was lost
	didCloseStreams bool
	// loggedTimeOffset is set from the warning that cluster time differs from the masters' clocks
	// until they agree again. Only watchClock uses it.
	loggedTimeOffset bool
}

func newLeadership(e *Engine, term uint64) *leadership {
	l := &leadership{
		e: e, term: term,
		closed: make(chan struct{}), streamsClosed: make(chan struct{}),
		inbox: newInbox(e.cfg.QueueDepth), readRounds: newReadRounds(), live: newLiveStore(), startedAt: e.mono(),
		workReady: notify.NewWakeup(), nextDueChanged: notify.NewWakeup(), pushWorkersChanged: notify.NewWakeup(), clockCheckRequests: make(chan struct{}),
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

// start begins serving requests for this term, and starts the goroutines that run until the term
// ends.
func (l *leadership) start() {
	l.open.Store(true)
	l.e.wg.Go(l.proposeEntries)
	l.e.wg.Go(l.awaitEntries)
	l.e.wg.Go(l.confirmReads)
	l.e.wg.Go(l.runTimers)
	l.e.wg.Go(l.watchClock)
	l.e.wg.Go(l.fireSchedules)
	l.e.wg.Go(l.saveLastProgress)
	if l.e.cfg.PushDialer != nil {
		l.e.wg.Go(l.runPushLinks)
	}
}

// load initializes the leadership from the state machine. It must be called before start, with
// State.mu held.
func (l *leadership) load(m *fsm.Machine) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loadSessions(m)
	l.e.loadStopGraces(m)
	_, _, l.loadedAt = m.Position()
	l.postponeTimeoutsUpTo = l.loadedAt
	l.observeState(m)
	l.nextDue = m.NextDueSparing(l.postponeTimeoutsUpTo)
}

// reload reinitializes the leadership after the state machine has been replaced. It closes all
// streams and polls, so that the workers attach again. The caller must hold State.mu.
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
	l.e.loadStopGraces(m)
	l.observeState(m)
	l.nextDue = m.NextDueSparing(l.postponeTimeoutsUpTo)
	l.nextDueChanged.Notify()
	l.schedulesChanged.Notify()
	l.pushWorkersChanged.Notify()
}

// close stops serving, and fails the queued proposals and the polls. If the new leader or a cause
// is given, it also closes the streams. Otherwise redirectStreams or the timer loop closes them
// later.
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

// redirectStreams closes the workers' streams with a redirect to the new leader. It does nothing
// while this master is still serving the term.
func (l *leadership) redirectStreams(to Leader) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.open.Load() {
		l.closeStreams(to, nil)
	}
}

// closeStreams closes all streams with cause, or with a redirect if cause is nil. Only the first
// call has an effect. The caller must hold l.mu.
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
			s.stream.outbox.newLeader = &to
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

// applied updates the leader's sessions, dispatcher and timers for an entry that was just applied,
// and delivers the entry's results. It is called in log order. The caller must hold State.mu for
// writing.
func (l *leadership) applied(m *fsm.Machine, a *fsm.Applied) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.applyCount++
	l.transitionsWithoutReads += max(len(a.Events)-m.TaskAccesses(), 0)
	l.updateFeatureLevel(m.FeatureLevel())
	// Do this before the entry's results are delivered, so that a caller's next submit sees a
	// token's new rate limit.
	l.observeState(m)
	for i := range a.Events {
		l.handleEvent(m, &a.Events[i])
	}
	// Record the events only while this master serves the term. After that, the next leader records
	// them.
	if l.open.Load() {
		l.e.latencies.recordEntry(a, l.e.clock.Now())
		if l.e.traceEvents.events != nil {
			l.e.queueTraceEvents(a)
		}
	}
	if f := l.findInflight(a); f != nil {
		// Read the count of arrived proposals before delivering the results, because callers may
		// submit again as soon as they have them.
		arrived := l.inbox.arrived.Load()
		l.deliverResults(m, f, a)
		l.recordResponses(f, arrived)
		l.settleEntry(f)
	}
	l.updatePlans(m)
	if next := m.NextDueSparing(l.postponeTimeoutsUpTo); next != l.nextDue {
		l.nextDue = next
		l.nextDueChanged.Notify()
	}
	l.flushStreams()
	if l.hasWork() || l.chunks.hasWaiting() {
		l.workReady.Notify()
	}
}

// handleEvent updates the sessions and the dispatcher for one event of an applied entry.
func (l *leadership) handleEvent(m *fsm.Machine, ev *fsm.Event) {
	if ev.Task != nil {
		l.markQueueChanged(ev.Options.Queue)
		l.live.notifyChanged(ev.ID)
		if !ev.Ordinary && isBroadcastTask(ev.Task) {
			l.recheckWorker(ev.Task.Extras.Target.Worker)
		}
	}
	switch ev.Kind {
	case fsm.TaskAssigned:
		if s := l.sessionsByID[ev.Session]; s != nil && s.stream != nil {
			l.sendAssignment(s.stream, ev.Task)
		}
	case fsm.TaskStopping:
		s := l.sessionsByID[ev.Session]
		if s != nil && s.stream != nil {
			l.sendAbort(s.stream, Abort{Task: ev.Task.ID, Fence: ev.Fence, Cause: ev.Cause})
		}
		if s != nil && ev.Cause == fsm.CauseTimedOut {
			l.noteTimeout(s, ev.Task)
		}
	case fsm.TaskReady, fsm.TaskScheduled, fsm.TaskFinished, fsm.AttemptVoid:
		if ev.Fence == 0 {
			break
		}
		l.live.queueLastProgress(m, ev.Task)
		switch s := l.sessionsByID[ev.Session]; {
		case s == nil:
		case s.stream != nil:
			l.removeAttempt(s.stream, ev.Fence)
			if ev.Cause == fsm.CauseCannot {
				l.resubscribe(m, &s.stream.consumer)
			}
		// The attempt has freed a slot, which a task from any of the poll's queues could use.
		case s.poll != nil:
			l.recheckConsumer(&s.poll.consumer)
		}
	// The update may have moved the task out of its previous queue, which is ev.Name.
	case fsm.TaskUpdated:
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
	case fsm.ScheduleChanged, fsm.ScheduleWoken:
		l.schedulesChanged.Notify()
	case fsm.QueueChanged, fsm.QueueOpened:
		l.e.updateStopGrace(m, ev.Name)
		l.markQueueChanged(ev.Name)
		l.recheckAllWorkers()
	case fsm.QueueRemoved:
		l.e.updateStopGrace(m, ev.Name)
	// The token's workers may now be permitted to run broadcast tasks that are waiting for them.
	case fsm.TokenSet:
		l.recheckAllWorkers()
	case fsm.PushChanged:
		l.pushWorkersChanged.Notify()
	case fsm.WorkerChanged:
		l.handleWorkerChanged(m, ev.Session)
	}
}
