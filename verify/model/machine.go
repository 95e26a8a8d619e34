package model

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// ErrUnmodelled is returned for an entry that uses something the model does not cover.
var ErrUnmodelled = errors.New("not modelled")

const (
	second = int64(1_000_000_000)
	minute = 60 * second
	hour   = 60 * minute

	stopGracePeriod          = 10 * second
	defaultIdempotencyWindow = 24 * hour
	clientRetention          = hour
	workerRetention          = 24 * hour
	maxPastAttempts          = 16
	crashesBeforeSolo        = 2
	poisonCrashes            = 3
	defaultTTL               = 10 * second
	maxClientCalls           = 1024
)

// Machine is the model of the state machine. It is not safe for concurrent use.
type Machine struct {
	index uint64
	now   int64

	lastTask, lastFence, lastSession, lastVersion, lastBatch, lastSweep, lastToken uint64

	tasks    map[uint64]*Task
	all      taskList // the same tasks as a slice, which is much faster to scan than a map
	live     taskList // the tasks that are unfinished, dead or broadcasts, or that this entry has changed
	queues   map[string]*queue
	sessions map[uint64]*session
	workers  map[string]*Worker
	requests map[scopedKey]*requestRecord
	clients  map[string]*clientCalls

	limitingSessions []*session          // the sessions that announce limits for kinds
	kindBuckets      map[queueKind]int64 // when the bucket is full again, after the last start in that queue
	hasEndCallbacks  bool                // some task has had callbacks for every ending

	schedules       map[string]*Schedule
	tokens          map[string]*Token // by name
	retiredSecrets  map[string]int64  // when each token secret was retired, by secret id
	issuers         map[string]*fsmpb.Issuer
	batches         map[uint64]*Batch
	sweeps          []*Sweep          // oldest first
	finishedParents map[uint64]string // the final states of tasks whose dependents still have to be notified
	bulkOps         []*bulkOperation
	// retriedParents holds the retried tasks whose cancelled dependents still have to be retried.
	// The value is the id of the last dependent that was processed.
	retriedParents map[uint64]uint64

	// pendingReconciles holds the child tasks that still have to be compared with their parents.
	// The value is the parent that resumes the child, or 0.
	pendingReconciles map[uint64]uint64
	inShortage        bool // the leader is low on disk or memory
	// nextAdmission is the earliest time at which more of the tasks that wait for capacity are
	// resumed.
	nextAdmission int64

	// headroom is the number of bytes by which a queue may grow while the leader is low on disk or
	// memory.
	headroom      int
	backlogLimits map[string]int
	// stoppedForOverfilling maps each queue that may start no tasks to the queues that its
	// follow-up tasks have overfilled.
	stoppedForOverfilling map[string][]string

	// throttles holds, by name, the queues that start only one new task at a time for lack of
	// capacity.
	throttles     map[string]*startThrottle
	storageLimits map[string]int
	diskExhausted bool

	archiving bool

	blobs      []*Blob // oldest first
	lastUpload uint64
	blobLimit  int64 // 0: the default

	archive archive
	history invariantHistory // past starts and removals, for the checks in invariants.go

	// upgradedAt is when the cluster reached feature level 6. It is 0 if there were no tasks then.
	upgradedAt int64

	level              uint32
	locked             bool
	clusterRecordLimit int               // the limit on records over all queues; 0: the default
	members            map[string]member // by name

	// The remaining fields describe the entry being applied.
	touched map[uint64]bool
	caller  *Token // the token of the current command; nil: it has none
	// claimedBlobs lists the blobs that the current command has needed. Their deadlines are cleared
	// when the command ends, even if retention has extended them in the meantime.
	claimedBlobs []string
	// submitUntil is the deadline by which the latest submit command had to be applied, or 0.
	submitUntil    int64
	pendingActions []pendingAction
	finishedRuns   []finishedRun
	// recordNeeds tells how strongly other tasks or batches need each task's record. batchNeeds
	// tells the same for all the tasks of each batch. computeRecordNeeds sets both.
	recordNeeds, batchNeeds map[uint64]recordNeed
	commandIndex            int // index of the command being applied
	// budgetUsed counts the task changes that the entry has made towards its limit of
	// maxTransitions. Only changes that could have been left to a later entry count.
	budgetUsed      int
	budgetExhausted bool // the entry leaves its remaining work to the next entry
	// reconcilesLeft is how many more child tasks the entry may compare with their parents.
	// fanOutChangesLeft is how many more it may admit to or hold back from fan-outs. FollowCascades
	// sets both.
	reconcilesLeft, fanOutChangesLeft int
	hadPendingWork                    bool // earlier entries have left pending work
	observedChanges                   func(command int, task uint64) (Change, bool)
}

// New returns an empty state machine.
func New() *Machine {
	return &Machine{
		reconcilesLeft: math.MaxInt, fanOutChangesLeft: math.MaxInt,
		level: 1, members: make(map[string]member),
		tasks:       make(map[uint64]*Task),
		queues:      make(map[string]*queue),
		sessions:    make(map[uint64]*session),
		workers:     make(map[string]*Worker),
		requests:    make(map[scopedKey]*requestRecord),
		clients:     make(map[string]*clientCalls),
		history:     invariantHistory{failed: make(map[uint64]bool), droppedBatches: make(map[uint64]bool), keyStarts: make(map[orderKey]keyStart), versions: make(map[scopedKey]int)},
		archive:     archive{records: make(map[uint64]*Task), loaded: make(map[archivedID]bool), callers: make(map[uint64]*Task)},
		touched:     make(map[uint64]bool),
		recordNeeds: make(map[uint64]recordNeed), batchNeeds: make(map[uint64]recordNeed),

		kindBuckets:       make(map[queueKind]int64),
		schedules:         make(map[string]*Schedule),
		batches:           make(map[uint64]*Batch),
		tokens:            make(map[string]*Token),
		issuers:           make(map[string]*fsmpb.Issuer),
		retiredSecrets:    make(map[string]int64),
		finishedParents:   make(map[uint64]string),
		pendingReconciles: make(map[uint64]uint64),
		backlogLimits:     make(map[string]int),
		throttles:         make(map[string]*startThrottle), storageLimits: make(map[string]int),
		stoppedForOverfilling: make(map[string][]string),
		retriedParents:        make(map[uint64]uint64),
	}
}

// Grant is a task and the fencing token with which a session holds it.
type Grant struct {
	Task  uint64 `json:"task"`
	Fence uint64 `json:"fence"`
}

// Result is the result of one command. It uses the names of the API.
type Result struct {
	Outcome  string   `json:"outcome"`
	Outcomes []string `json:"outcomes,omitempty"` // per item
	// IDs holds the ids in the response, such as those of a submit's tasks.
	IDs []uint64 `json:"ids,omitempty"`
	// Got lists the attempts that an assignment, a poll or an attach hands to the worker.
	Got     []Grant  `json:"got,omitempty"`
	Aborts  []uint64 `json:"aborts,omitempty"` // attach: the listed fencing tokens that are invalid
	Session uint64   `json:"session,omitempty"`
	Batch   uint64   `json:"batch,omitempty"`
	Count   uint64   `json:"count,omitempty"` // tasks of a batch, sweep or bulk retry
}

// Applied is the expected effect of one entry.
type Applied struct {
	Index     uint64
	Now       int64
	NotLeader bool // a leader of another term wrote the entry, so it had no effect
	Commands  []*fsmpb.Command
	Results   []Result
	Touched   []uint64 // the ids of the tasks that may have changed
	Left      []string // descriptions of the work that remains for later ticks
}

// HeaderSize is the length of an entry's frozen header. It has one byte for the format, two for the
// feature level, eight for the term and eight for the time, all big-endian.
const HeaderSize = 19

// Decode decodes an entry.
func Decode(entry []byte) (term uint64, now int64, commands []*fsmpb.Command, err error) {
	if len(entry) < HeaderSize || entry[0] != 1 {
		return 0, 0, nil, fmt.Errorf("decode entry: no header of format 1 in %d bytes", len(entry))
	}
	var body fsmpb.Commands
	if err := proto.Unmarshal(entry[HeaderSize:], &body); err != nil {
		return 0, 0, nil, fmt.Errorf("decode entry: %w", err)
	}
	return binary.BigEndian.Uint64(entry[3:]), int64(binary.BigEndian.Uint64(entry[11:])), body.GetCommands(), nil
}

// Apply applies the entry at an index of the log. After an error, which may be ErrUnmodelled or a
// *Violation, the Machine must not be used again.
func (m *Machine) Apply(index, term uint64, entry []byte) (done *Applied, err error) {
	if index <= m.index {
		return nil, fmt.Errorf("entry %d after entry %d (C2)", index, m.index)
	}
	entryTerm, now, commands, err := Decode(entry)
	if err != nil {
		return nil, err
	}
	m.index = index
	done = &Applied{Index: index, Now: m.now, Commands: commands}
	if entryTerm != term {
		done.NotLeader = true
		return done, nil
	}
	defer func() {
		switch p := recover().(type) {
		case nil:
		case unmodelled:
			done = nil
			err = fmt.Errorf("entry %d: %s: %w", index, string(p), ErrUnmodelled)
		case *Violation:
			done, err = nil, fmt.Errorf("entry %d: %w", index, p)
		default:
			panic(p)
		}
	}()
	m.now = max(m.now, now)
	clear(m.touched)
	m.budgetUsed, m.budgetExhausted = 0, false
	for i, c := range commands {
		m.commandIndex = i
		done.Results = append(done.Results, m.applyOnce(c))
		m.propagate()
		m.clearDeadlines(m.claimedBlobs...)
		m.claimedBlobs = nil
		m.collectBlobs()
	}
	m.advanceBroadcasts()
	m.propagate()
	m.pruneLive()
	m.updateIdleTimes()
	m.checkResources()
	m.checkUniqueKeys()
	m.checkHeldBackScheduleTasks()
	m.checkCallers()
	m.FollowCascades(math.MaxInt, math.MaxInt)
	done.Left = m.describePendingWork()
	m.hadPendingWork = len(done.Left) > 0
	done.Now, done.Touched = m.now, slices.Sorted(maps.Keys(m.touched))
	return done, nil
}

// propagate applies the consequences of finished tasks to their children, parents, dependents,
// schedules and callbacks.
func (m *Machine) propagate() {
	for again := true; again; again = len(m.pendingActions) > 0 || (m.fanOutChangesLeft > 0 && m.nextChildToAdmitOrHold() != nil) {
		m.runPendingActions()
		m.rebalanceFanOuts()
		m.notifyDependents()
		m.notifySchedules()
		m.submitOwedCallbacks()
	}
}

// unmodelled is the panic value for input that the model does not cover. Apply converts it to
// ErrUnmodelled.
type unmodelled string

func (m *Machine) applyCommand(c *fsmpb.Command) Result {
	switch k := c.GetKind().(type) {
	case *fsmpb.Command_Submit:
		return m.submit(k.Submit)
	case *fsmpb.Command_Assign:
		return m.assign(k.Assign)
	case *fsmpb.Command_Complete:
		return m.complete(k.Complete)
	case *fsmpb.Command_Fail:
		return m.fail(k.Fail)
	case *fsmpb.Command_Checkpoint:
		return m.checkpoint(k.Checkpoint)
	case *fsmpb.Command_Kill:
		return m.kill(k.Kill)
	case *fsmpb.Command_Signal:
		return m.signal(k.Signal, false)
	case *fsmpb.Command_Release:
		return m.release(k.Release)
	case *fsmpb.Command_Cancel:
		return m.cancel(k.Cancel)
	case *fsmpb.Command_Retry:
		return m.retry(k.Retry)
	case *fsmpb.Command_Update:
		return m.updateTasks(k.Update)
	case *fsmpb.Command_Sweep:
		return m.sweep(k.Sweep)
	case *fsmpb.Command_RetryDead:
		return m.retryDead(k.RetryDead)
	case *fsmpb.Command_DrainWorker:
		return m.drainWorker(k.DrainWorker)
	case *fsmpb.Command_RemoveWorker:
		return m.removeWorker(k.RemoveWorker)
	case *fsmpb.Command_Delete:
		return m.deleteTasks(k.Delete)
	case *fsmpb.Command_ForgetRequests:
		return m.forgetRequests(k.ForgetRequests)
	case *fsmpb.Command_OpenSession:
		return m.openSession(k.OpenSession)
	case *fsmpb.Command_UpdateSession:
		return m.updateSession(k.UpdateSession)
	case *fsmpb.Command_CloseSession:
		if s := m.sessions[k.CloseSession.GetSession()]; s != nil && m.isOtherTokensWorker(s.worker) {
			return Result{Outcome: "OTHER_TOKEN"}
		}
		return m.closeSession(k.CloseSession.GetSession(), "closed")
	case *fsmpb.Command_ExpireSession:
		return m.closeSession(k.ExpireSession.GetSession(), "expired")
	case *fsmpb.Command_Tick:
		return m.tick(k.Tick)
	case *fsmpb.Command_SetQueue:
		return m.setQueue(k.SetQueue)
	case *fsmpb.Command_OpenBatch:
		return m.openBatch(k.OpenBatch)
	case *fsmpb.Command_StageBatch:
		return m.stageBatch(k.StageBatch)
	case *fsmpb.Command_CommitBatch:
		return m.commitBatch(k.CommitBatch)
	case *fsmpb.Command_CancelBatch:
		return m.cancelBatch(k.CancelBatch)
	case *fsmpb.Command_SetSchedule:
		return m.setSchedule(k.SetSchedule)
	case *fsmpb.Command_PauseSchedule:
		return m.pauseSchedule(k.PauseSchedule)
	case *fsmpb.Command_DeleteSchedule:
		return m.deleteSchedule(k.DeleteSchedule)
	case *fsmpb.Command_TriggerSchedule:
		return m.triggerSchedule(k.TriggerSchedule)
	case *fsmpb.Command_Fire:
		return m.fire(k.Fire)
	case *fsmpb.Command_DeleteQueue:
		return m.deleteQueue(k.DeleteQueue)
	case *fsmpb.Command_SetMember:
		return m.setMember(k.SetMember)
	case *fsmpb.Command_RemoveMember:
		if m.members[k.RemoveMember.GetName()].id == k.RemoveMember.GetServerId() {
			delete(m.members, k.RemoveMember.GetName())
		}
		return Result{Outcome: "ACCEPTED"}
	case *fsmpb.Command_Finalize:
		return m.finalize(k.Finalize)
	case *fsmpb.Command_SetLock:
		m.locked = k.SetLock.GetLocked()
		return Result{Outcome: "ACCEPTED"}
	case *fsmpb.Command_SetRetention:
		if k.SetRetention.BlobBytes != nil {
			m.blobLimit = int64(k.SetRetention.GetBlobBytes())
		} else {
			m.clusterRecordLimit = int(k.SetRetention.GetCount())
		}
		return Result{Outcome: "ACCEPTED", Count: uint64(m.maxClusterRecords())}
	case *fsmpb.Command_ResumeRestored: // the model is never restored
		return Result{Outcome: "ACCEPTED", IDs: []uint64{0, 0}}
	case *fsmpb.Command_SetArchive:
		m.archiving = k.SetArchive.GetRetain() > 0
		if !m.archiving {
			clear(m.archive.records)
		}
		return Result{Outcome: "ACCEPTED"}
	case *fsmpb.Command_SetToken:
		return m.setToken(k.SetToken)
	case *fsmpb.Command_RemoveToken:
		return m.removeToken(k.RemoveToken)
	case *fsmpb.Command_SetIssuer:
		return m.setIssuer(k.SetIssuer)
	case *fsmpb.Command_RemoveIssuer:
		return m.removeIssuer(k.RemoveIssuer)
	case *fsmpb.Command_Login:
		return m.login(k.Login)
	case *fsmpb.Command_Logout:
		return m.logout(k.Logout)
	case *fsmpb.Command_OpenBlob:
		return m.openBlob(k.OpenBlob)
	case *fsmpb.Command_WriteBlob:
		return Result{Outcome: m.writeBlob(k.WriteBlob.GetUpload(), k.WriteBlob)}
	case *fsmpb.Command_ReleaseAttachments:
		return m.releaseAttachments(k.ReleaseAttachments)
	case *fsmpb.Command_SaveProgress:
		return m.saveProgress(k.SaveProgress)
	default:
		panic(unmodelled(fmt.Sprintf("command %T", k)))
	}
}

// Task returns a copy of a task's record. If there is none, known reports whether that id ever
// existed.
func (m *Machine) Task(id uint64) (t Task, known bool) {
	if r := m.tasks[id]; r != nil {
		t = *r
		t.Steps, t.Deferred = r.describeSteps(), r.deferral != nil && (r.suspended || r.Terminal())
		t.Waiting = len(r.pendingParents) > 0 || r.heldBack
		if r.spec != nil {
			t = m.preview(r)
		}
		if t.broadcast != nil {
			t.Targets, t.Acked, t.Failed = m.countTargets(r)
		}
		return t, true
	}
	return Task{}, id > 0 && id <= m.lastTask
}

// Tasks returns the ids of all tasks with a record, ascending.
func (m *Machine) Tasks() []uint64 { return idsOf(m.all) }

// Queues returns the names of all queues.
func (m *Machine) Queues() []string { return slices.Sorted(maps.Keys(m.queues)) }

// Schedules returns the names of all schedules.
func (m *Machine) Schedules() []string { return slices.Sorted(maps.Keys(m.schedules)) }

// Schedule returns a copy of a schedule's record, which must exist.
func (m *Machine) Schedule(name string) Schedule { return *m.schedules[name] }

// Batches returns the ids of all batches, ascending.
func (m *Machine) Batches() []uint64 { return slices.Sorted(maps.Keys(m.batches)) }

// Batch returns a copy of a batch's record, which must exist.
func (m *Machine) Batch(id uint64) Batch {
	b := *m.batches[id]
	b.Counts, b.HoldsResults = m.countBatchTasks(&b), b.holdsResults()
	return b
}

// Sweeps returns copies of all retained sweeps, oldest first.
func (m *Machine) Sweeps() (all []Sweep) {
	for _, s := range m.sweeps {
		all = append(all, *s)
	}
	return all
}

// Tokens returns the names of all tokens.
func (m *Machine) Tokens() []string { return slices.Sorted(maps.Keys(m.tokens)) }

// Token returns a copy of a token, which must exist.
func (m *Machine) Token(name string) Token { return *m.tokens[name] }

// Workers returns the names of all known workers.
func (m *Machine) Workers() []string { return slices.Sorted(maps.Keys(m.workers)) }

// Worker returns a copy of a worker's record, which must exist.
func (m *Machine) Worker(name string) Worker { return *m.workers[name] }

// Counts counts a queue's tasks by state, with a full scan (S16).
func (m *Machine) Counts(name string) map[string]int64 {
	counts := make(map[string]int64)
	for _, t := range m.all {
		if t.Queue == name {
			counts[t.State]++
		}
	}
	return counts
}

// Now returns the state machine's time.
func (m *Machine) Now() int64 { return m.now }
