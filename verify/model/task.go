package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// The states of a task, as the API names them.
const (
	Scheduled = "SCHEDULED"
	Ready     = "READY"
	Running   = "RUNNING"
	Stopping  = "STOPPING"
	Succeeded = "SUCCEEDED"
	Dead      = "DEAD"
	Cancelled = "CANCELLED"
)

// Task is one task's record. Times are Unix nanoseconds of the state machine's clock.
type Task struct {
	ID         uint64
	Generation uint32
	State      string

	// ProgressFence identifies the attempt whose last progress is stored, or is 0. ProgressDone is
	// the number of items that the attempt had done.
	ProgressFence, ProgressDone uint64

	Queue              string
	Kind               string
	Payload            string
	Program            string // for the kind "command"; "": unknown
	Priority           int32
	Timeout            int64
	MaxAttempts        uint32
	BackoffBase        int64
	BackoffMax         int64
	Retain             int64
	usesQueueRetention bool // the task has no retention period of its own, so its queue's settings apply
	Require            []*fsmpb.Label
	Key                string
	RequestID          string
	Unique             string
	// Waiting is set if the task waits for its parents, for a fan-out's concurrency limit, or for
	// other tasks of its schedule.
	Waiting       bool
	ReplacedBy    uint64 // the newer task with the same unique key
	ContentType   string
	UntilStart    bool // the unique key is released when the task starts
	UntilResolved bool // the task keeps the unique key while it is dead
	// KeyQueue is the queue that the unique key belongs to. It follows the task below feature level 8.
	KeyQueue     string
	HasSuccessor bool   // a later task has taken the unique key, and this task was not retried since
	Saga         string // "", SagaOpen, SagaCancelled or SagaExpired
	Spared       bool   // a saga cancels this child when its attempt has ended
	CutOff       bool   // an attempt of a saga or a child has ended at an unknown point, and its work may be unrecorded
	AfterKill    string // the state in which the task ends, without compensating, after a kill; "": none
	// These are set if the submit has left the option to the task's queue, at feature level 8 or higher.
	FollowsAttempts, FollowsBackoffBase, FollowsBackoffMax bool
	HasDefaultTimeout                                      bool // neither the submit, the queue nor a change has set the timeout
	Batch                                                  uint64
	// Follows is the id of the task that submitted this one as a follow-up or as a child task.
	// FollowsBatch is the id of the batch that submitted it as a follow-up.
	Follows      uint64
	FollowsBatch uint64
	Schedule     string
	Maker        uint64 // the token that submitted the task; 0: none
	FireTime     int64  // the nominal fire time; 0: triggered manually

	// Of is set for the task that a broadcast creates for one worker (a target). It is the id of
	// the broadcast.
	Of uint64
	// For is the worker that must run this task, if the task belongs to a broadcast.
	For string
	// Until is the deadline of a broadcast, or of one of its per-worker tasks. It is 0 until the
	// broadcast has started.
	Until                  int64
	Targets, Acked, Failed int // a broadcast's counts of targets

	Submitted, Eligible, Expires, Finished int64
	LimitAt                                int64  // when the task's deadline passes
	Attempts, Failures, Crashes, Solo      uint32 // Solo counts the crashes while running alone

	// The next fields describe the current attempt. If that is lost with its session, they stay set
	// for as long as its worker can still complete it (see Redeemable).
	Fence        uint64
	Session      uint64
	Worker, Boot string
	Started      int64
	Deadline     int64
	Alone        bool
	GPUs         []uint32 // not cleared when the attempt ends
	Redeemable   bool
	SelfFence    bool
	Unconfirmed  bool   // the attempt has timed out, perhaps without having reached its worker
	Supervised   bool   // the worker reports a handler that hangs
	Stop         string // why the task is stopping

	Result []byte
	Error  string
	Reason string
	// Steps describes the recorded steps, and the timers, signals and child tasks that the task
	// still waits for.
	Steps string

	onSuccess, onDead []*fsmpb.TaskSpec
	followUp          []*fsmpb.TaskSpec // the callbacks for every ending
	owedCallbacks     []*fsmpb.TaskSpec // those that the latest ending has not submitted
	labels            []*fsmpb.Label
	needs             resources
	broadcast         *broadcast      // nil unless the task is a broadcast
	spec              *fsmpb.TaskSpec // set while a batch's task has no record yet; see Machine.createRecords

	runsIfParentFails bool // the task runs even if a parent does not succeed
	parents           []uint64
	pendingParents    map[uint64]bool // the unfinished parents
	hasDependents     bool            // another task depends, or depended, on this one

	steps []step
	// waits holds the timers, signals and child tasks that the task still waits for.
	waits     []*wait
	suspended bool
	wakeAt    int64
	round     uint32
	heldBack  bool // the task waits because of its fan-out's limit or its schedule's overlap policy
	// isChild is set if a workflow started the task, at feature level 4 or higher.
	isChild bool
	// received holds the names and request ids of the signals that the workflow received before it
	// restarted.
	received [][2]string

	// readsInputs is set if retention must keep the task's parents, and the task or batch of which
	// it is a follow-up.
	readsInputs         bool
	submittingFollowUps bool // the task has finished, and its follow-ups are about to be submitted
	// timeLimit is how long the task may take to finish after its submit or a manual retry.
	timeLimit int64

	// followedBatchIDRange is set for a batch's follow-up task. It is the half-open range of the
	// ids of that batch's tasks.
	followedBatchIDRange [2]uint64

	pastAttempts []pastAttempt
	// started is set if the task has started since its submit or last manual retry, so that
	// expires_in no longer applies.
	started bool

	// nested is set if a started ancestor has the same queue and key. In an ordered queue, the task
	// runs as part of that ancestor instead of waiting behind it.
	nested bool

	// The next fields are used from feature level 5 on.
	Revision uint32
	// Deferred is set if reads report that the task waits for capacity in a queue.
	Deferred        bool
	deferral        *deferral
	depth           int
	fanOut          string
	handler         suspendedHandler
	avoidedSessions []uint64 // sessions in which the task failed, and which may have caused that
	cancelSignal    string   // the signal that the task gets instead of being cancelled by its parent
	fanOutLimit     int      // the concurrency limit of the task's fan-out

	PayloadBlob, ResultBlob string
	Attachments             []string

	// nestingKnown is set once updateNesting has computed nested. From feature level 5 on, that
	// happens when a child task is created, retried or moved. This and the remaining fields serve
	// only the checks in invariants.go.
	nestingKnown bool
	version      int  // the number of the task's debounced submit; 0: none
	displaced    bool // the task was retried or changed its queue or key, so its id does not determine its order
}

// pastAttempt is an attempt that has ended.
type pastAttempt struct {
	fence        uint64
	worker, boot string
	cause        string
	verb         string // the kind of report that the worker sent; "": none
	digest       uint64
	at           int64
}

// Terminal reports whether the task has finished. A manual retry can make it unfinished again.
func (t *Task) Terminal() bool {
	return t.State == Succeeded || t.State == Dead || t.State == Cancelled
}

// isHeld reports whether a worker holds the task.
func (t *Task) isHeld() bool {
	return (t.State == Running || t.State == Stopping) && t.broadcast == nil
}

// isCancelling reports whether the task was cancelled, and its worker has yet to stop it or to run its
// compensations.
func (t *Task) isCancelling() bool {
	return (t.State == Stopping && t.Stop == "cancelled") || (t.onlyCompensates() && !t.Terminal())
}

func (t *Task) isWaiting() bool { return t.State == Scheduled || t.State == Ready }

// isWorkflow reports whether a handler of the task has recorded steps, or waits for one.
func (t *Task) isWorkflow() bool { return t.hasSteps() || len(t.waits) > 0 || t.Saga != "" }

func (t *Task) hasSteps() bool {
	return slices.ContainsFunc(t.steps, func(s step) bool { return s.kind != stepKindSignal })
}

func byFence(a, b *Task) int { return cmp.Compare(a.Fence, b.Fence) }
func byID(a, b *Task) int    { return cmp.Compare(a.ID, b.ID) }

// endAttempt records how the current attempt ended. If the attempt was lost with its session and
// its worker now reports it after all, the new record replaces the earlier one.
func (m *Machine) endAttempt(t *Task, cause, verb string, digest uint64) {
	if t.Spared && t.isHeld() {
		m.pendingActions = append(m.pendingActions, pendingAction{"review spared", t.ID})
	}
	if cause != "parked" && cause != "completed" {
		t.republishOnReplay(func(s step) bool { return s.fence == t.Fence })
	}
	t.pastAttempts = slices.DeleteFunc(t.pastAttempts, func(e pastAttempt) bool { return e.fence == t.Fence })
	t.pastAttempts = append(t.pastAttempts, pastAttempt{t.Fence, t.Worker, t.Boot, cause, verb, digest, m.now})
	if len(t.pastAttempts) > maxPastAttempts {
		t.pastAttempts = slices.Clone(t.pastAttempts[len(t.pastAttempts)-maxPastAttempts:])
	}
}

// clearAttempt clears the current attempt, which invalidates its fencing token.
func (t *Task) clearAttempt() {
	t.Fence = 0
	t.Session = 0
	t.Worker = ""
	t.Boot = ""
	t.Started = 0
	t.Deadline = 0
	t.Alone = false
	t.Redeemable = false
	t.Stop = ""
	t.SelfFence = false
	t.Unconfirmed = false
	t.Supervised = false
}

// finish moves the task to a terminal state, which ends its generation.
func (m *Machine) finish(t *Task, state, reason string) {
	m.touch(t)
	t.clearAttempt()
	t.State = state
	t.Reason = reason
	t.Finished = m.now
	t.pendingParents = nil
	t.deferral = nil
	t.owedCallbacks = t.followUp
	m.expireTaskRequest(t)
	m.scheduleNotification(t)
	m.finishSteps(t)
	m.recordFinishedRun(t)
	if broadcastTask := m.tasks[t.Of]; broadcastTask != nil {
		m.finishBroadcastIfDecided(broadcastTask)
	}
	// Follow-up tasks are submitted only once, in the log entry in which the task finishes.
	var followUps []*fsmpb.TaskSpec
	switch state {
	case Succeeded:
		followUps, t.onSuccess = t.onSuccess, nil
	case Dead:
		followUps, t.onDead = t.onDead, nil
	}
	before := t.submittingFollowUps
	t.submittingFollowUps = before || len(followUps) > 0
	m.trimQueue(m.queues[t.Queue], maxTrimsPerFinish)
	m.trimCluster(maxTrimsPerFinish, false)
	m.submitFollowUps(followUps, t.ID, 0, t.Maker)
	m.limitFollowUpGrowth(t, followUps)
	t.submittingFollowUps = before
	m.finishBatchIfDone(m.batches[t.Batch])
}

// dropRecord removes the record of a finished task, and updates the counts of its batch or
// broadcast.
func (m *Machine) dropRecord(t *Task) {
	m.recordRemovedState(t.ID, t.State)
	m.touch(t)
	m.remove(t.ID)
	if t.deferral != nil {
		m.scheduleReconcile(t.ID, t.Follows)
	}
	if b := m.batches[t.Batch]; b != nil {
		b.removedCounts[t.State]++
	}
	if broadcastTask := m.tasks[t.Of]; broadcastTask != nil {
		m.touch(broadcastTask)
		if t.State == Succeeded {
			broadcastTask.broadcast.removedTargets[0]++
		} else {
			broadcastTask.broadcast.removedTargets[1]++
		}
	}
}

// requeueAt returns a task to its queue, with until as its new eligible time.
func (m *Machine) requeueAt(t *Task, until int64) {
	if t.ReplacedBy != 0 && !t.isWorkflow() { // the newer version runs instead
		m.finish(t, Cancelled, "replaced")
		return
	}
	m.touch(t)
	t.clearAttempt()
	t.Eligible = until
	t.State = Scheduled
	if until <= m.now {
		t.State = Ready
	}
}

// backoff returns the delay after the k-th failure. It is base·2^(k−1), capped at limit, with ±20 %
// of jitter from a hash of task and k (S10).
func backoff(task uint64, k uint32, base, limit int64) int64 {
	d := base
	for range k - 1 {
		if d > limit/2 {
			d = limit
			break
		}
		d *= 2
	}
	d = min(d, limit)
	spread := d / 5
	return d - spread + int64(mix(mix(task)+uint64(k))%uint64(2*spread+1))
}

// mix is the splitmix64 mixer.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9
	x = (x ^ (x >> 27)) * 0x94d049bb133111eb
	return x ^ (x >> 31)
}
