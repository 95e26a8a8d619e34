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
	Waiting            bool   // the task waits for its parents, or is held back
	ReplacedBy         uint64 // the newer task with the same unique key
	ContentType        string
	UntilStart         bool // the unique key is released when the task starts
	Batch              uint64
	Follows            uint64 // the task or batch that this task is a follow-up or child of
	FollowsBatch       uint64
	Schedule           string
	Maker              uint64 // the token that submitted the task; 0: none
	FireTime           int64  // the nominal fire time; 0: triggered manually

	Of                     uint64 // for a target, its broadcast
	For                    string // for a target, its worker
	Until                  int64  // the deadline of a broadcast or target; 0: not opened yet
	Targets, Acked, Failed int    // a broadcast's counts of targets

	Submitted, Eligible, Expires, Finished int64
	LimitAt                                int64  // when the task's deadline passes
	Attempts, Failures, Crashes, Solo      uint32 // Solo counts the crashes while running alone

	// The attempt that holds the task, or the last attempt while it is redeemable.
	Fence        uint64
	Session      uint64
	Worker, Boot string
	Started      int64
	Deadline     int64
	Alone        bool
	GPUs         []uint32 // not cleared when the attempt ends
	Redeemable   bool
	SelfFence    bool
	Stop         string // why the task is stopping

	Result []byte
	Error  string
	Reason string
	Steps  string // a description of the recorded steps and open waits

	onSuccess, onDead []*fsmpb.TaskSpec
	labels            []*fsmpb.Label
	needs             resources
	broadcast         *broadcast      // nil unless the task is a broadcast
	spec              *fsmpb.TaskSpec // set while a batch's task has no record yet; see Machine.createRecords

	runsIfParentFails bool // the task runs even if a parent does not succeed
	parents           []uint64
	pendingParents    map[uint64]bool // the unfinished parents
	hasDependents     bool            // another task depends, or depended, on this one

	steps     []step
	waits     []*wait // the open waits
	suspended bool
	wakeAt    int64
	round     uint32
	heldBack  bool        // the task waits because of its fan-out's limit or its schedule's overlap policy
	isChild   bool        // from level 4 on, a workflow started the task
	received  [][2]string // the names and request ids of the signals that earlier rounds received

	readsInputs         bool  // retention keeps the task's parents, and the task or batch that it follows
	submittingFollowUps bool  // the task has finished, and its follow-ups are about to be submitted
	timeLimit           int64 // the maximum duration of a generation

	followedBatchIDRange [2]uint64 // the half-open range of ids of the batch that the task follows

	pastAttempts []pastAttempt
	started      bool // the task has started in this generation, so expires_in no longer applies

	nested bool // the task runs within the turn of an ancestor with the same queue and key

	// The next fields are used from level 5 on.
	Revision        uint32
	Deferred        bool // the task is shown as waiting for capacity
	deferral        *deferral
	depth           int
	fanOut          string
	handler         suspendedHandler
	avoidedSessions []uint64 // sessions in which the task failed, and which may have caused that
	cancelSignal    string   // the signal that the task gets instead of being cancelled by its parent
	fanOutLimit     int      // the concurrency limit of the task's fan-out

	PayloadBlob, ResultBlob string
	Attachments             []string

	// The remaining fields serve only the checks in invariants.go.
	nestingKnown bool // updateNesting has set nested, after a call, retry or move from level 5 on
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

// Terminal reports whether the task's generation has finished.
func (t *Task) Terminal() bool {
	return t.State == Succeeded || t.State == Dead || t.State == Cancelled
}

// isHeld reports whether a worker holds the task.
func (t *Task) isHeld() bool {
	return (t.State == Running || t.State == Stopping) && t.broadcast == nil
}

// isCancelling reports whether the task was cancelled while it ran, and its worker has not stopped
// yet.
func (t *Task) isCancelling() bool { return t.State == Stopping && t.Stop == "cancelled" }

func (t *Task) isWaiting() bool { return t.State == Scheduled || t.State == Ready }

// isWorkflow reports whether a handler of the task has recorded steps, or waits for one.
func (t *Task) isWorkflow() bool { return t.hasSteps() || len(t.waits) > 0 }

func (t *Task) hasSteps() bool {
	return slices.ContainsFunc(t.steps, func(s step) bool { return s.kind != stepKindSignal })
}

func byFence(a, b *Task) int { return cmp.Compare(a.Fence, b.Fence) }
func byID(a, b *Task) int    { return cmp.Compare(a.ID, b.ID) }

// endAttempt records how the current attempt ended. If the attempt was lost with its session and is
// now redeemed, the new record replaces the earlier one.
func (t *Task) endAttempt(now int64, cause, verb string, digest uint64) {
	if cause != "parked" && cause != "completed" {
		t.republishOnReplay(func(s step) bool { return s.fence == t.Fence })
	}
	t.pastAttempts = slices.DeleteFunc(t.pastAttempts, func(e pastAttempt) bool { return e.fence == t.Fence })
	t.pastAttempts = append(t.pastAttempts, pastAttempt{t.Fence, t.Worker, t.Boot, cause, verb, digest, now})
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
	m.expireTaskRequest(t)
	m.scheduleNotification(t)
	m.finishSteps(t)
	m.recordFinishedRun(t)
	if broadcastTask := m.tasks[t.Of]; broadcastTask != nil {
		m.finishBroadcastIfDecided(broadcastTask)
	}
	var followUps []*fsmpb.TaskSpec // submitted only once, in the same entry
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
