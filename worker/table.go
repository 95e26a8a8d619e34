package worker

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxPendingReportBytes bounds the results that wait for their outcome, in bytes. A result
// that does not fit is dropped and its task handed back, to run again.
const maxPendingReportBytes = 64 << 20

type attemptStage uint8

const (
	stageQueued   attemptStage = iota // waits for a slot
	stageRunning                      // its handler runs
	stageFinished                     // its report waits for the outcome
)

// attempt is one assignment without a seen outcome.
type attempt struct {
	task    Task
	ctx     taskContext
	timeout time.Duration // 0: none

	payloadBlob         string // see load
	revision            uint32 // of the payload
	stage               attemptStage
	noKeep              bool        // its handler must not outlive it
	timeoutIsFinal      bool        // its timeout is the task's deadline
	lentToKept          bool        // to a keptHandler
	traced              bool        // ctx names a trace
	selfFence           bool        // it ends when the self-fence lease does
	completeOutput      bool        // none of its output may be dropped
	stuckCheckScheduled bool        // its fence is void: see watch
	stuck               atomic.Bool // it is in attemptTable.stuck
	report
	success  taskraftv1.Completion // the report of most: one piece of memory with the rest
	attachMu sync.Mutex            // guards its attachments while the handler runs

	history     atomic.Pointer[history] // nil: none is recorded, and the handler has asked for none
	buffer      *outputBuffer
	out         atomic.Pointer[attemptOutput] // nil: no output and no progress so far
	outputEnded atomic.Bool                   // later output is dropped
	progressed  atomic.Bool                   // a step or a wait has reset the task's failures
	errorLogged atomic.Bool                   // the middleware Log has logged the handler's error
}

// attemptTable holds the attempts by fence and runs them.
type attemptTable struct {
	run     func(*attempt) report
	base    context.Context // parent of the handlers' contexts
	worker  string
	cluster string
	log     *slog.Logger
	output  *outputBuffer
	lease   selfFenceLease
	snoozes snoozeCounter

	progressWarning sync.Once

	mu          sync.Mutex
	held        map[uint64]*attempt
	heldHash    uint64     // XOR of splitmix64 of the held fences
	reportBytes int        // bytes of the reports held
	active      int        // queued or running
	outbox      []*attempt // finished, not sent on the present stream
	pushMode    bool       // the masters call for reports: there is no stream and no outbox
	draining    bool
	changed     chan struct{} // closed at the next change; nil when no goroutine waits

	pool          slotPool
	broadcastPool slotPool // one slot, for broadcasts: a busy worker gets them, too
	closed        bool
	wg            sync.WaitGroup

	slotDeadlines   map[*attempt]time.Time // until when those that found no slot wait for one
	slotWaitTimer   *time.Timer            // calls releaseExpiredWaiters
	slotWaitTimerAt time.Time              // when; zero: it does not run

	paused      bool         // see pause
	nextPause   atomic.Int64 // its length in ns; 0: the worker is well
	resumeTimer *time.Timer

	stuck        []stuckSlot
	stuckChanges uint64

	balancer    *slotBalancer // with the tables of other clusters; nil: all slots are the table's own
	unusedSlots int           // slots that no task has had since the last look at them
	owedSlots   int           // slots to be given up when handlers end

	cannotRun      map[uint64]struct{} // tasks that were handed back with CANNOT_RUN
	reasonsIgnored bool                // the masters assign them again
	repairs        repairChecks

	ready chan struct{} // holds a token when there is something to send
}

func newAttemptTable(base context.Context, worker string, slots int, run func(*attempt) report) *attemptTable {
	t := &attemptTable{
		run: run, base: base, worker: worker, log: slog.Default(), output: newOutputBuffer(slots),
		held: map[uint64]*attempt{}, pool: slotPool{slots: slots}, broadcastPool: slotPool{slots: 1}, ready: make(chan struct{}, 1),
	}
	t.pool.wake.L, t.broadcastPool.wake.L, t.lease.expire = &t.mu, &t.mu, t.selfFenceAll
	return t
}

// applyMessage acts on one message, all at once: a heartbeat describes what is held after
// some message, and the master compares it with what was held after that one. It
// appends to settled.
func (t *attemptTable) applyMessage(m *taskraftv1.MasterMessage, settled []Settled) []Settled {
	t.mu.Lock()
	defer t.mu.Unlock()
	if outcomes := m.GetOutcomes(); len(outcomes) > 0 {
		settled = t.applyOutcomes(outcomes, settled)
	}
	if assignments := m.GetAssignments(); len(assignments) > 0 {
		t.assign(assignments)
	}
	return settled
}

// assign takes assignments in. Fences that are known are ignored: masters send
// them again when a reply may have been lost. Called with mu held.
func (t *attemptTable) assign(in []*taskraftv1.Assignment) {
	now := time.Now()
	for _, as := range in {
		if t.held[as.GetFence()] != nil {
			continue
		}
		a := t.newAttempt(as, now)
		t.held[a.task.Fence] = a
		t.heldHash ^= splitmix64(a.task.Fence)
		t.active++
		if t.draining {
			t.finish(a, releaseReport(&a.task))
			continue
		}
		if t.cannotRun != nil {
			t.detectIgnoredReasons(a.task.ID)
		}
		if a.task.Broadcast != 0 {
			t.enqueue(&t.broadcastPool, a, now)
			t.wakeOne(&t.broadcastPool)
			continue
		}
		t.enqueue(&t.pool, a, now)
	}
	t.wakeOne(&t.pool)
}

// newAttempt returns the attempt of an assignment, whose payload and steps it takes over.
func (t *attemptTable) newAttempt(as *taskraftv1.Assignment, now time.Time) *attempt {
	a := &attempt{buffer: t.output, selfFence: as.GetSelfFence(), completeOutput: as.GetCompleteOutput(), revision: as.GetRevision(), task: Task{
		ID: as.GetTask(), Fence: as.GetFence(), Attempt: int(as.GetAttempt()), Worker: t.worker,
		Queue: as.GetQueue(), Kind: as.GetKind(), Payload: as.GetPayload(), ContentType: as.GetContentType(),
		SubmitTime: as.GetSubmitTime().AsTime(), Broadcast: as.GetBroadcast(), Cluster: t.cluster,
		Labels: as.GetLabels(), Failures: int(as.GetFailures()), MaxAttempts: int(as.GetMaxAttempts()),
	}}
	a.payloadBlob = as.GetPayloadBlob()
	a.noKeep = as.GetNoKeep()
	a.timeoutIsFinal = as.GetTimeoutIsFinal()
	if as.GetSchedule() != "" {
		a.task.Schedule = as.GetSchedule()
		if at := as.GetFireTime(); at != nil {
			a.task.FireTime = at.AsTime()
		}
	}
	for _, n := range as.GetGpus() {
		a.task.GPUs = append(a.task.GPUs, int(n))
	}
	if len(as.GetSteps())+len(as.GetWaits())+len(as.GetPublished()) > 0 || as.GetRound() > 0 || as.GetResumes() != 0 {
		a.history.Store(&history{
			steps: as.GetSteps(), waits: as.GetWaits(), round: as.GetRound(), resumedFence: as.GetResumes(),
			keepAdvice: as.GetKeep().AsDuration(), secondRun: as.GetSecondRun(), publishState: newPublishState(as.GetPublished()),
		})
		as.Steps, as.Waits = nil, nil
	}
	if as.GetTimeout() != nil {
		a.timeout = as.GetTimeout().AsDuration()
		a.task.Deadline = now.Add(a.timeout)
	}
	a.ctx.base, a.ctx.attempt, a.ctx.timeout.deadline = t.base, a, a.task.Deadline
	if as.GetTraceparent() != "" {
		a.ctx.base, a.traced = withTrace(t.base, as)
	}
	as.Payload = nil // only the attempt holds on to it
	return a
}

// finish notes the report of an attempt and puts it up for sending. Called with
// mu held.
func (t *attemptTable) finish(a *attempt, r report) {
	if n := r.size(); t.reportBytes+n > maxPendingReportBytes && r.release == nil {
		r = releaseReport(&a.task)
	}
	a.outputEnded.Store(true)
	if o := a.out.Load(); o != nil {
		t.output.endOutput(o)
	}
	if len(t.slotDeadlines) > 0 {
		delete(t.slotDeadlines, a)
	}
	a.stage, a.report = stageFinished, r
	t.reportBytes += r.size()
	t.active--
	if !t.pushMode {
		t.outbox = append(t.outbox, a)
		t.wakeSender()
	}
	t.notifyWaiters()
}

// applyOutcomes takes outcomes in and appends what they settle. Called with mu held.
func (t *attemptTable) applyOutcomes(in []*taskraftv1.OutcomeReply, settled []Settled) []Settled {
	for _, o := range in {
		a := t.held[o.GetFence()]
		if a == nil || a.stage != stageFinished {
			continue
		}
		delete(t.held, a.task.Fence)
		t.heldHash ^= splitmix64(a.task.Fence)
		t.reportBytes -= a.size()
		if o := a.out.Load(); o != nil {
			t.output.retain(o)
		}
		settled = append(settled, Settled{
			Task: a.task.ID, Fence: a.task.Fence, Attempt: a.task.Attempt,
			Queue: a.task.Queue, Kind: a.task.Kind, Verb: a.verb(), Outcome: o.GetOutcome(),
		})
	}
	t.notifyWaiters()
	return settled
}

// abort stops the execution whose fence is void. If its handler runs, its context
// is cancelled, and its report, whatever it is, confirms the end; if it has not
// begun, it is handed back, which confirms as well.
func (t *attemptTable) abort(fence uint64, cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.held[fence]
	if a == nil {
		return
	}
	switch a.stage {
	case stageQueued:
		t.removeFromQueue(a)
		t.finish(a, releaseReport(&a.task))
	case stageRunning:
		a.ctx.cancelWith(cause)
		t.watchForStuck(a)
	}
}

// selfFenceAll stops the attempts that fence themselves, as abort does.
func (t *attemptTable) selfFenceAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.held {
		switch {
		case !a.selfFence:
		case a.stage == stageQueued:
			t.removeFromQueue(a)
			t.finish(a, releaseReport(&a.task))
		case a.stage == stageRunning:
			a.ctx.cancelWith(ErrSelfFenced)
		}
	}
}

func (t *attemptTable) removeFromQueue(a *attempt) {
	for _, p := range []*slotPool{&t.pool, &t.broadcastPool} {
		if i := slices.Index(p.queue, a); i >= 0 {
			p.queue = slices.Delete(p.queue, i, i+1)
		}
	}
}

// prepareAttach lists what to attach with, and puts every finished attempt up for
// sending again: outcomes that were under way on an older stream are lost.
func (t *attemptTable) prepareAttach() []uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.output.resendAll()
	t.cannotRun, t.reasonsIgnored = nil, false // an attach ends what the masters have noted
	t.clearRepairChecks()
	fences := make([]uint64, 0, len(t.held))
	clear(t.outbox)
	t.outbox = t.outbox[:0]
	for fence, a := range t.held {
		fences = append(fences, fence)
		if a.stage == stageFinished && !t.pushMode {
			t.outbox = append(t.outbox, a)
		}
	}
	slices.Sort(fences)
	slices.SortFunc(t.outbox, func(a, b *attempt) int { return cmp.Compare(a.task.Fence, b.task.Fence) })
	if len(t.outbox) > 0 {
		t.wakeSender()
	}
	return fences
}

// swapOutbox returns what is to be sent; spare becomes the next outbox.
func (t *attemptTable) swapOutbox(spare []*attempt) []*attempt {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := t.outbox
	t.outbox = spare[:0]
	return out
}

func (t *attemptTable) heldSummary() (count int, hash uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.held), t.heldHash
}

// failLargestReport replaces the report with the largest result by a failure that gives
// the reason: the master refuses something, and result size is the limit in which
// masters may differ.
func (t *attemptTable) failLargestReport(cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var largest *attempt
	for _, a := range t.held {
		if a.stage == stageFinished && (largest == nil || a.size() > largest.size()) {
			largest = a
		}
	}
	if largest == nil {
		return
	}
	t.reportBytes -= largest.size()
	largest.report = report{fail: &taskraftv1.Failure{
		Task: largest.task.ID, Fence: largest.task.Fence, Permanent: true,
		Error: truncateUTF8("the master refused the report: "+cause.Error(), maxErrorBytes),
	}}
	t.reportBytes += largest.size()
}

// splitmix64 spreads fences so that the XOR of a set tells it from others.
func splitmix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
