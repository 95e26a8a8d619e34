package fsm

import (
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// Queue is a queue's settings and counters; a copy.
type Queue struct {
	Name           string
	Paused         bool
	Settings       *fsmpb.QueueSettings // never nil; do not change
	Counts         [Cancelled + 1]int64 // tasks by State
	BlobBytes      [Cancelled + 1]int64 // of the blobs that they own, for each owner
	BlobCharge     int64                // of the blobs that count towards its share, each once
	TerminalBytes  int64
	LiveBytes      int64 // what the unfinished tasks count towards max_bytes
	SubmittedTotal uint64
	TrimmedTotal   uint64
	TrimmedBy      [TrimDeleted + 1]uint64 // of TrimmedTotal, by TrimReason; before level 2 all count as TrimAge
	DeadEvicted    uint64                  // dead letters that were removed before their time, for lack of room
	DeadEvictedAt  int64                   // when the last one was; 0: never
	Named          bool                    // its counters are shown by name; see UnnamedTotals
	IdleSince      int64                   // since when nothing uses it; 0: something does
	OldestReadyAt  int64                   // EligibleAt of the oldest ready task at the front of the queue; 0: none
	HeldBy         HoldReason              // why none of its tasks starts now
	Wanted         int64                   // slots of workers that it could use now
	BlockedKeys    int64                   // of an ordered queue: keys whose first task has failed,
	DeadKeys       int64                   // and of these the ones whose first task is Dead
	RequestIDs     int                     // that follow its idempotency window

	RetentionPaused bool // by a restore, until the queue is resumed
}

// Unfinished returns how many of the queue's tasks are not terminal.
func (q *Queue) Unfinished() int64 {
	return q.Counts[Scheduled] + q.Counts[Ready] + q.Counts[Running] + q.Counts[Stopping]
}

// Demand is what a queue could start now.
type Demand struct {
	Ready      int   // ready tasks that no limit holds back; some when Room is 0
	Restricted int   // of these, the ones that require labels or amounts
	Room       int   // how many of them may start by the queue's own limits
	Unfinished int64 // without ready tasks that the session cannot run
	// Gains changes whenever there may be more of them than before. Each master counts
	// its own.
	Gains    uint64
	Avoiding bool // some ready tasks avoid sessions, so any change of another session may let them start
}

// queueRecord is a queue's record in the table. The epoch that created it may change it in place;
// see Machine.editQueue.
type queueRecord struct {
	epoch       uint64
	name        string
	paused      bool
	settings    *fsmpb.QueueSettings // never nil; replaced, not changed
	submitted   uint64
	trimmed     uint64
	rateFullAt  int64                      // when the bucket of tokens is full again; see queue_rate.go
	nextTokenAt int64                      // there is no token before this time; 0: there is one
	idleSince   int64                      // see queue_idle.go
	named       bool                       // see queue_named.go
	deleting    bool                       // see queue_delete.go
	trimmedBy   [TrimDeleted + 1]uint64    // of trimmed, except TrimAge
	rounds      []roundState               // by priority, the highest first; see queue_share.go
	keyFullAt   ordered.Map[string, int64] // see queue_keyrate.go

	deadEvicted   uint64 // see Queue.DeadEvicted
	deadEvictedAt int64
	netMoved      int64 // tasks that were moved into the queue, less those that were moved out

	retentionPaused bool // see pauseRetention
}

// queueState is a queue in memory: its record, its settings in a form that is fast to use, and the
// indexes over its tasks, which are rebuilt from the tasks and never copied.
type queueState struct {
	m               *Machine // that it belongs to
	rec             *queueRecord
	maxRunning      int // math.MaxInt: no limit
	defaultKeyLimit int
	maxKeyLimit     int // for keys that carry their own limit
	rate            tokenRate
	keyRate         tokenRate
	ageing          int64
	fairShare       bool                     // concurrency keys take turns
	departedKeys    map[priorityKey]struct{} // keys with a turn, but without waiting tasks

	unrestricted      readyPool             // ready tasks that require no labels and no amounts
	pools             map[string]*readyPool // those that do, by poolKey
	avoidingPools     int
	poolsByLabel      map[string][]*readyPool
	keys              map[string]*concurrencyKey
	eligible          int // ready tasks that may start by the limits per key,
	restricted        int // and of these the ones that require labels or amounts
	surplus           int // how many of the eligible ones are too many for their keys: each lane counts by itself
	throttledKeyCount int // keys whose tasks wait for a token
	gains             uint64

	ordering      Ordering    // see queue_order.go
	failedHeads   index.IDSet // first tasks of keys that have failed
	deadHeadCount int64       // how many of them are Dead

	retained          [numRecordClasses]retentionList
	blobBytes         [Cancelled + 1]int64 // see Queue
	liveBytes         int64                // see Queue.LiveBytes
	counts            [Cancelled + 1]int64
	deferred          int64         // tasks of batches without records yet; see batch_stage.go
	ids               index.IDSet   // of all its tasks
	largeRetainLimit  int64         // its key in retentionState.largeQueues; 0: not there
	runningBroadcasts int64         // broadcasts and their targets that run
	targets           queueLength   // unfinished targets of broadcasts
	childLengths      []queueLength // unfinished child tasks, by depth from 1
	readByCallers     int64         // see countReadByCaller
	interned          optionsInterner
}

func newQueueState(m *Machine, rec *queueRecord) *queueState {
	q := &queueState{m: m, rec: rec}
	q.applySettings()
	return q
}

// applySettings derives the fields above from the record's settings, except the rate limits.
func (q *queueState) applySettings() {
	s := q.rec.settings
	q.maxRunning = math.MaxInt
	if s.MaxRunning != nil {
		q.maxRunning = int(*s.MaxRunning)
	}
	q.applyKeyLimits()
	q.ageing = min(max(s.GetAgeing(), 0), MaxAgeing)
	q.fairShare = s.GetShare()
}

// allowedStarts returns how many tasks may start now by the queue's own limits.
func (m *Machine) allowedStarts(q *queueState) int {
	if q.rec.paused || m.admission.isHeldForGrowth(q) {
		return 0
	}
	allowed := q.maxRunning
	if allowed != math.MaxInt {
		allowed = max(allowed-q.runningCount(), 0)
	}
	if q.rate.interval != 0 {
		allowed = min(allowed, m.availableRateTokens(q))
	}
	return allowed
}

// runningCount is the number of tasks that count against the queue's limit.
func (q *queueState) runningCount() int {
	return int(q.counts[Running] + q.counts[Stopping] - q.runningBroadcasts)
}

// queueHoldReason returns what keeps all tasks of the queue from starting now.
func (m *Machine) queueHoldReason(q *queueState) HoldReason {
	switch {
	case q.rec.paused:
		return HeldByPause
	case m.admission.isHeldForGrowth(q):
		return m.admission.shortage
	case q.runningCount() >= q.maxRunning:
		return HeldByConcurrency
	case q.rate.interval != 0 && m.availableRateTokens(q) == 0:
		return HeldByRate
	case q.eligible > 0 && m.countHeldTasks(q) == q.eligible:
		return m.admission.starts.newTaskHoldReason(q)
	}
	return NotHeld
}

// viewQueue returns the exported copy.
func (m *Machine) viewQueue(q *queueState) *Queue {
	v := &Queue{
		Name: q.rec.name, Paused: q.rec.paused, Settings: q.rec.settings, Counts: q.counts, BlobBytes: q.blobBytes,
		BlobCharge:    m.blobs.accounts.chargedBytes(q.rec.name),
		TerminalBytes: q.retainedBytes(), LiveBytes: q.liveBytes, SubmittedTotal: q.rec.submitted, TrimmedTotal: q.rec.trimmed,
		HeldBy: m.queueHoldReason(q), Wanted: m.wantedSlots(q), TrimmedBy: q.rec.trimmedBy, IdleSince: q.rec.idleSince, Named: q.rec.named,
		DeadEvicted: q.rec.deadEvicted, DeadEvictedAt: q.rec.deadEvictedAt,
		BlockedKeys: int64(q.failedHeads.Len()), DeadKeys: q.deadHeadCount, RetentionPaused: q.rec.retentionPaused,
		RequestIDs: m.requests.countInQueue(q.rec.name),
	}
	v.TrimmedBy[TrimAge] = v.TrimmedTotal - v.TrimmedBy[TrimCount] - v.TrimmedBy[TrimBytes] - v.TrimmedBy[TrimDeleted]
	v.Counts[Scheduled] += q.deferred
	v.SubmittedTotal += uint64(q.deferred)
	oldest := func(p *readyPool) {
		for _, it := range p.firstTasks(q) {
			if at := m.eligibleSince(q, it); it.ID != 0 && (v.OldestReadyAt == 0 || at < v.OldestReadyAt) {
				v.OldestReadyAt = at
			}
		}
	}
	oldest(&q.unrestricted)
	for _, p := range q.pools { // order-free: the minimum
		oldest(p)
	}
	return v
}

// cachedQueue returns a queue, or nil. The items of a command are mostly of one queue, so it remembers
// the last one, and is for Apply alone.
func (m *Machine) cachedQueue(name string) *queueState {
	if m.recentQueue == nil || m.recentQueue.rec.name != name {
		m.recentQueue = m.queueStates[name]
	}
	return m.recentQueue
}

// ensureQueue returns the queue of that name, and creates it if needed. The caller has made sure
// that there is room for it.
func (m *Machine) ensureQueue(name string) *queueState {
	if q := m.queueStates[name]; q != nil {
		return q
	}
	rec := &queueRecord{epoch: m.epoch, name: name, settings: &fsmpb.QueueSettings{}}
	q := newQueueState(m, rec)
	m.queueStates[name] = q
	m.queues.Set(name, rec)
	m.markNamedQueue(q)
	return q
}

// editQueue returns the queue's record for changes: a copy if a snapshot shares it.
func (m *Machine) editQueue(q *queueState) *queueRecord {
	if q.rec.epoch != m.epoch {
		c := *q.rec
		c.epoch = m.epoch
		c.rounds = slices.Clone(c.rounds)
		for i := range c.rounds {
			c.rounds[i].turns = ordered.Copy(c.rounds[i].turns)
		}
		if c.keyFullAt != nil {
			c.keyFullAt = ordered.Copy(c.keyFullAt)
		}
		q.rec = &c
		m.queues.Set(c.name, q.rec)
	}
	return q.rec
}
