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

// Task is one task's record. Times are Unix nanoseconds of the table's clock.
type Task struct {
	ID         uint64
	Generation uint32
	State      string

	Queue              string
	Kind               string
	Payload            string
	Program            string // of the kind "command"; "": it is not known
	Priority           int32
	Timeout            int64
	MaxAttempts        uint32
	BackoffBase        int64
	BackoffMax         int64
	Retain             int64
	usesQueueRetention bool // as a dead letter it is kept as long as its queue says
	Require            []*fsmpb.Label
	Key                string
	RequestID          string
	Unique             string
	Waiting            bool   // for parents
	ReplacedBy         uint64 // the newer task of its unique key
	ContentType        string
	UntilStart         bool // it is free again when the task has started
	Batch              uint64
	Follows            uint64 // the task, or the batch, with whose end it was submitted
	FollowsBatch       uint64
	Schedule           string
	Maker              uint64 // the token with which it was submitted; 0: none
	FireTime           int64  // its nominal time; 0: triggered

	Of                     uint64 // the broadcast that it is a target of,
	For                    string // and the worker for which
	Until                  int64  // the deadline of both; 0: not opened yet
	Targets, Acked, Failed int    // of a broadcast, recounted

	Submitted, Eligible, Expires, Finished int64
	LimitAt                                int64  // when its deadline passes
	Attempts, Failures, Crashes, Solo      uint32 // Solo: crashes while alone

	// The attempt that holds it, or the last one while it may still be redeemed.
	Fence        uint64
	Session      uint64
	Worker, Boot string
	Started      int64
	Deadline     int64
	Alone        bool
	GPUs         []uint32 // stay after the attempt
	Redeemable   bool
	SelfFence    bool
	Stop         string // why it is stopping

	Result []byte
	Error  string
	Reason string
	Steps  string // what it has recorded, and waits for, in words

	onSuccess, onDead []*fsmpb.TaskSpec
	labels            []*fsmpb.Label
	needs             resources
	broadcast         *broadcast      // nil: it is none
	spec              *fsmpb.TaskSpec // of a task that has no record yet; see Machine.createRecords

	afterRun       bool // a parent that did not succeed does not cancel it
	parents        []uint64
	pendingParents map[uint64]bool // parents that have not ended
	hasDependents  bool            // some task waits for it, or did

	steps     []step
	waits     []*wait // that are open
	suspended bool
	wakeAt    int64
	round     uint32
	heldBack  bool        // it is a called task that waits for room in its group, or a schedule's that waits for its turn
	isChild   bool        // a workflow has called it, from level 4 on
	received  [][2]string // the names and request ids of the signals that earlier rounds received

	readsInputs         bool  // retention keeps its parents, or what it follows
	submittingFollowUps bool  // it has finished, and its follow-ups are about to be submitted
	timeLimit           int64 // of the time of a generation

	batchInputs [2]uint64 // the first id of the batch that it follows, and the one after its last

	pastAttempts []pastAttempt
	started      bool // in this generation: past its expires_in

	nested bool // its caller has its queue and key

	// From level 5 on.
	Revision        uint32
	Deferred        bool // it says that it waits for room
	deferral        *deferral
	depth           int
	fanOut          string
	handler         keptHandler
	avoidedSessions []uint64 // sessions in which it has failed, perhaps because of them
	cancelSignal    string   // the signal that it gets instead of a cancellation by its caller
	fanOutLimit     int      // the limit of its fan-out

	PayloadBlob, ResultBlob string
	Attachments             []string

	// For the promises.
	nestingKnown bool // it was called, retried or moved at level 5
	version      int  // the number of the debounced submit that it stands for; 0: none
	displaced    bool // it was retried, or moved to another queue or key, so its id does not tell its turn
}

// pastAttempt is an attempt of the past.
type pastAttempt struct {
	fence        uint64
	worker, boot string
	cause        string
	verb         string // what its worker asked for; "": it was not asked
	digest       uint64
	at           int64
}

// Terminal reports whether the task's generation has ended.
func (t *Task) Terminal() bool {
	return t.State == Succeeded || t.State == Dead || t.State == Cancelled
}

func (t *Task) isHeld() bool {
	return (t.State == Running || t.State == Stopping) && t.broadcast == nil
}

// isCancelling reports whether the task was cancelled while it ran, and its worker has not stopped yet.
func (t *Task) isCancelling() bool { return t.State == Stopping && t.Stop == "cancelled" }

func (t *Task) isWaiting() bool { return t.State == Scheduled || t.State == Ready }

// isWorkflow reports whether a handler of the task has recorded steps, or waits for one.
func (t *Task) isWorkflow() bool { return t.hasSteps() || len(t.waits) > 0 }

func (t *Task) hasSteps() bool {
	return slices.ContainsFunc(t.steps, func(s step) bool { return s.kind != stepSignal })
}

func byFence(a, b *Task) int { return cmp.Compare(a.Fence, b.Fence) }
func byID(a, b *Task) int    { return cmp.Compare(a.ID, b.ID) }

// endAttempt notes how the present attempt ended. One that ended before, by the loss of
// its session, and is now redeemed has one note.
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

// clearAttempt forgets the attempt: its fence is worth nothing any more.
func (t *Task) clearAttempt() {
	t.Fence, t.Session, t.Worker, t.Boot = 0, 0, "", ""
	t.Started, t.Deadline, t.Alone, t.Redeemable, t.Stop = 0, 0, false, false, ""
	t.SelfFence = false
}

// finish ends the task's generation.
func (m *Machine) finish(t *Task, state, reason string) {
	m.touch(t)
	t.clearAttempt()
	t.State, t.Reason, t.Finished, t.pendingParents = state, reason, m.now, nil
	t.deferral = nil
	m.expireTaskRequest(t)
	m.scheduleNotification(t)
	m.finishSteps(t)
	m.recordFinishedRun(t)
	if broadcastTask := m.tasks[t.Of]; broadcastTask != nil {
		m.finishBroadcastIfDecided(broadcastTask)
	}
	var followUps []*fsmpb.TaskSpec // submitted in the same entry, once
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
	m.recordGrowth(t, followUps)
	t.submittingFollowUps = before
	m.finishBatchIfDone(m.batches[t.Batch])
}

// dropRecord removes the record of a task that has ended.
func (m *Machine) dropRecord(t *Task) {
	m.recordRemovedState(t.ID, t.State)
	m.touch(t)
	m.remove(t.ID)
	if t.deferral != nil {
		m.scheduleReview(t.ID, t.Follows)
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

// requeueAt sends the task back to wait until a time, with a new place in the queue.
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

// backoff is the wait after the k-th failure: base·2^(k−1), at most limit, ±20 %
// by a hash of task and k (S10).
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
