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

// ErrUnmodelled is returned for an entry with something that the model does not cover.
var ErrUnmodelled = errors.New("not modelled")

const (
	second = int64(1_000_000_000)
	minute = 60 * second
	hour   = 60 * minute

	stopGrace      = 10 * second
	keepRequest    = 24 * hour
	keepClient     = hour
	keepWorker     = 24 * hour
	keepEnded      = 16
	soloAfter      = 2
	poisonCrashes  = 3
	defaultTTL     = 10 * second
	maxClientCalls = 1024
)

// Machine is the whole model. It is not safe for concurrent use.
type Machine struct {
	index uint64
	now   int64

	lastTask, lastFence, lastSession, lastVersion, lastBatch, lastSweep, lastToken uint64

	tasks    map[uint64]*Task
	all      byIDs // the same tasks: scanning a slice is much faster than scanning a map
	live     byIDs // those that are unfinished, dead or broadcasts, or that this entry has changed
	queues   map[string]*queue
	sessions map[uint64]*session
	workers  map[string]*Worker
	requests map[string]*request
	clients  map[string]*clientCalls

	schedules  map[string]*Schedule
	tokens     map[string]*Token // by name
	endedLines map[string]int64  // lines of tokens that are taken no more → since when
	issuers    map[string]*fsmpb.Issuer
	batches    map[uint64]*Batch
	sweeps     []*Sweep          // oldest first
	notifying  map[uint64]string // ended tasks whose children are to be notified → how they ended
	bulkOps    []*bulkOperation
	retried    map[uint64]uint64 // retried tasks → the last of their dependents that was looked at

	reviews   map[uint64]uint64 // children to review → the caller that resumes them, or 0
	short     bool              // the leader is low on disk or memory
	nextOffer int64             // of room

	headroom  int // see growth.go
	mayGrowTo map[string]int
	overfed   map[string][]string // held queue → the queues that it has fed too much

	paces     map[string]*pace // see pace.go
	mayStore  map[string]int
	exhausted bool

	archiving bool

	blobs      []*Blob // oldest first
	lastUpload uint64
	blobLimit  int64 // 0: the default

	archive archive
	past    past // see promises.go

	upgradedAt int64 // when level 6 began; 0: there was no task then

	level     uint32
	locked    bool
	retainAll int               // records over all queues; 0: the default
	members   map[string]member // by name

	// The entry being applied.
	touched                 map[uint64]bool
	caller                  *Token // of the command being applied; nil: he has none
	until                   int64  // of the latest submit
	later                   []chore
	finishedRuns            []finishedRun
	needed, neededBatches   map[uint64]demand // see findNeeds
	command                 int               // index of the command being applied
	turns                   int               // changes of tasks that it could have left to the next entry
	cut                     bool              // it has left the rest to the next entry
	reviewsLeft, placesLeft int               // see FollowCascades
	unfinishedBefore        bool              // earlier entries have left something
	changes                 func(command int, task uint64) (Change, bool)
}

// New returns the empty table.
func New() *Machine {
	return &Machine{
		reviewsLeft: math.MaxInt, placesLeft: math.MaxInt,
		level: 1, members: make(map[string]member),
		tasks:    make(map[uint64]*Task),
		queues:   make(map[string]*queue),
		sessions: make(map[uint64]*session),
		workers:  make(map[string]*Worker),
		requests: make(map[string]*request),
		clients:  make(map[string]*clientCalls),
		past:     past{failed: make(map[uint64]bool), droppedBatches: make(map[uint64]bool), turns: make(map[line]turn), versions: make(map[string]int)},
		archive:  archive{records: make(map[uint64]*Task), loaded: make(map[archived]bool), callers: make(map[uint64]*Task)},
		touched:  make(map[uint64]bool),
		needed:   make(map[uint64]demand), neededBatches: make(map[uint64]demand),

		schedules:  make(map[string]*Schedule),
		batches:    make(map[uint64]*Batch),
		tokens:     make(map[string]*Token),
		issuers:    make(map[string]*fsmpb.Issuer),
		endedLines: make(map[string]int64),
		notifying:  make(map[uint64]string),
		reviews:    make(map[uint64]uint64),
		mayGrowTo:  make(map[string]int),
		paces:      make(map[string]*pace), mayStore: make(map[string]int),
		overfed: make(map[string][]string),
		retried: make(map[uint64]uint64),
	}
}

// Grant is a task that a session has under a fence.
type Grant struct {
	Task  uint64 `json:"task"`
	Fence uint64 `json:"fence"`
}

// Result is the answer to one command, with the names of the API.
type Result struct {
	Outcome  string   `json:"outcome"`
	Outcomes []string `json:"outcomes,omitempty"` // per item
	IDs      []uint64 `json:"ids,omitempty"`      // submit
	Got      []Grant  `json:"got,omitempty"`      // assign, poll, attach
	Aborts   []uint64 `json:"aborts,omitempty"`   // attach: listed fences that are void
	Session  uint64   `json:"session,omitempty"`
	Batch    uint64   `json:"batch,omitempty"`
	Count    uint64   `json:"count,omitempty"` // tasks of a batch, sweep or bulk retry
}

// Applied is what one entry must have done.
type Applied struct {
	Index     uint64
	Now       int64
	NotLeader bool // written by a leader of another term: nothing happened
	Commands  []*fsmpb.Command
	Results   []Result
	Touched   []uint64 // ids of the tasks that are, or may be, different now
	Left      []string // what it leaves to following ticks
}

// HeaderSize is the length of the frozen header of an entry: one byte format, two
// of feature level, eight of term, eight of time, big-endian.
const HeaderSize = 19

// Decode reads an entry.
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

// Apply carries out the entry at an index of the log. After an error, which may be
// ErrUnmodelled or a *Breach, the table is of no more use.
func (m *Machine) Apply(index, term uint64, entry []byte) (done *Applied, err error) {
	if index <= m.index {
		return nil, fmt.Errorf("entry %d after entry %d (C2)", index, m.index)
	}
	written, now, commands, err := Decode(entry)
	if err != nil {
		return nil, err
	}
	m.index = index
	done = &Applied{Index: index, Now: m.now, Commands: commands}
	if written != term {
		done.NotLeader = true
		return done, nil
	}
	defer func() {
		switch p := recover().(type) {
		case nil:
		case unmodelled:
			done, err = nil, fmt.Errorf("entry %d: %s: %w", index, string(p), ErrUnmodelled)
		case *Violation:
			done, err = nil, fmt.Errorf("entry %d: %w", index, p)
		default:
			panic(p)
		}
	}()
	m.now = max(m.now, now)
	clear(m.touched)
	m.turns, m.cut = 0, false
	for i, c := range commands {
		m.command = i
		done.Results = append(done.Results, m.answer(c))
		m.passOn()
		m.collectBlobs()
	}
	m.advanceBroadcasts()
	m.passOn()
	m.pruneLive()
	m.noteIdle()
	m.checkAmounts()
	m.checkUniqueKeys()
	m.checkHeldRuns()
	m.checkCallers()
	m.FollowCascades(math.MaxInt, math.MaxInt)
	done.Left = m.remaining()
	m.unfinishedBefore = len(done.Left) > 0
	done.Now, done.Touched = m.now, slices.Sorted(maps.Keys(m.touched))
	return done, nil
}

// passOn passes the ends of tasks on to called tasks, callers and dependents.
func (m *Machine) passOn() {
	for again := true; again; again = len(m.later) > 0 || m.placesLeft > 0 && m.misplaced() != nil {
		m.doChores()
		m.sharePlaces()
		m.notifyChildren()
		m.tellSchedules()
	}
}

// unmodelled is panicked with for what the model does not cover.
type unmodelled string

func (m *Machine) do(c *fsmpb.Command) Result {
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
		return m.signal(k.Signal)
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
		return m.open(k.OpenSession)
	case *fsmpb.Command_UpdateSession:
		return m.update(k.UpdateSession)
	case *fsmpb.Command_CloseSession:
		if s := m.sessions[k.CloseSession.GetSession()]; s != nil && m.foreign(s.worker) {
			return Result{Outcome: "OTHER_TOKEN"}
		}
		return m.end(k.CloseSession.GetSession(), "closed")
	case *fsmpb.Command_ExpireSession:
		return m.end(k.ExpireSession.GetSession(), "expired")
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
			m.retainAll = int(k.SetRetention.GetCount())
		}
		return Result{Outcome: "ACCEPTED", Count: uint64(m.mostRecords())}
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
	default:
		panic(unmodelled(fmt.Sprintf("command %T", k)))
	}
}

// Task returns a copy of a task's record. If there is none, known reports whether that id ever
// existed.
func (m *Machine) Task(id uint64) (t Task, known bool) {
	if r := m.tasks[id]; r != nil {
		t = *r
		t.Steps, t.Deferred = r.describeSteps(), r.deferral != nil && (r.parked || r.Terminal())
		if t.Waiting = len(r.pending) > 0 || r.heldBack; r.spec != nil {
			t = m.preview(r)
		}
		if t.broadcast != nil {
			t.Targets, t.Acked, t.Failed = m.answers(r)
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

// Schedule returns a copy of a schedule's record, which must be there.
func (m *Machine) Schedule(name string) Schedule { return *m.schedules[name] }

// Batches returns the ids of all batches, ascending.
func (m *Machine) Batches() []uint64 { return slices.Sorted(maps.Keys(m.batches)) }

// Batch returns a copy of a batch's record, which must be there.
func (m *Machine) Batch(id uint64) Batch {
	b := *m.batches[id]
	b.Counts, b.HoldsResults = m.count(&b), b.holdsResults()
	return b
}

// Sweeps returns copies of all sweeps that are remembered, oldest first.
func (m *Machine) Sweeps() (all []Sweep) {
	for _, s := range m.sweeps {
		all = append(all, *s)
	}
	return all
}

// Tokens returns the names of all tokens.
func (m *Machine) Tokens() []string { return slices.Sorted(maps.Keys(m.tokens)) }

// Token returns a copy of a token, which must be there.
func (m *Machine) Token(name string) Token { return *m.tokens[name] }

// Workers returns the names of all workers that are remembered.
func (m *Machine) Workers() []string { return slices.Sorted(maps.Keys(m.workers)) }

// Worker returns a copy of a worker's record, which must be there.
func (m *Machine) Worker(name string) Worker { return *m.workers[name] }

// Counts recounts a queue's tasks by state (S16).
func (m *Machine) Counts(name string) map[string]int64 {
	counts := make(map[string]int64)
	for _, t := range m.all {
		if t.Queue == name {
			counts[t.State]++
		}
	}
	return counts
}

// Now returns the table's time.
func (m *Machine) Now() int64 { return m.now }
