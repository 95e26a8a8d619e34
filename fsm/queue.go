package fsm

import (
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// QueueLoad is the part of a Queue that is cheap enough to read for all queues at once.
type QueueLoad struct {
	Name           string
	Paused         bool
	Counts         [Cancelled + 1]int64 // tasks by State
	SubmittedTotal uint64
	OldestReadyAt  int64 // EligibleAt of the oldest ready task at the front of the queue, or 0
}

// Queue is a copy of a queue's settings and counters.
type Queue struct {
	QueueLoad
	Settings *fsmpb.QueueSettings // never nil; must not be modified
	// the size of the blobs that the tasks own, by State; a blob counts once for each owner
	BlobBytes [Cancelled + 1]int64
	// BlobCharge is the size of the blobs that count towards the queue's limit on blob storage.
	// Each blob counts once.
	BlobCharge    int64
	TerminalBytes int64
	LiveBytes     int64 // the bytes of unfinished tasks that count towards max_bytes
	TrimmedTotal  uint64
	// TrimmedBy breaks TrimmedTotal down by TrimReason. Records removed below feature level 2 all
	// count as TrimAge.
	TrimmedBy     [TrimDeleted + 1]uint64
	DeadEvicted   uint64     // dead letters that a limit has removed before they expired
	DeadEvictedAt int64      // when DeadEvicted last increased, or 0
	Named         bool       // monitoring reports the queue's counters by name; see UnnamedTotals
	IdleSince     int64      // when the queue became unused, or 0 if it is in use
	HeldBy        HoldReason // the reason why none of the queue's tasks can start now
	Wanted        int64      // the number of worker slots that the queue could use now
	BlockedKeys   int64      // in an ordered queue, the keys whose first task has failed
	DeadKeys      int64      // the blocked keys whose first task is Dead
	RequestIDs    int        // the request ids to which the queue's idempotency window applies

	// ScheduledFor breaks Counts[Scheduled] down by the reason why the tasks wait.
	ScheduledFor ScheduledCounts

	RetentionPaused bool        // set by a restore, until the queue is resumed
	PausedAt        int64       // when the queue was last paused, or 0
	ResumeAt        int64       // when the pause ends, or 0 if it has no end
	Hold            HandlerHold // of the queue, or else of one of its keys; zero unless it is in force
}

// Unfinished returns how many of the queue's tasks are not terminal.
func (q *Queue) Unfinished() int64 {
	return q.Counts[Scheduled] + q.Counts[Ready] + q.Counts[Running] + q.Counts[Stopping]
}

// Demand describes how many tasks a queue could start now.
type Demand struct {
	// Ready counts the ready tasks that no limit of a concurrency key or of a kind holds back. It
	// ignores the limits of the queue as a whole, such as its concurrency limit and rate limit.
	Ready      int
	Restricted int // the part of Ready that requires labels or resources
	Room       int // how many tasks the queue's own limits allow to start
	// Unfinished counts the queue's unfinished tasks. If all of them are in the Ready state, but
	// Demand.Ready is 0, it omits the tasks that the session lacks the capabilities to run.
	Unfinished int64
	// Gains is a counter that changes whenever the number of tasks that could start (Demand.Ready)
	// may have increased. It is not replicated, so each master has its own value.
	Gains uint64
	// Avoiding is set if some ready tasks are to be retried on a session other than those on which
	// they have failed. A change to any other session may then let those tasks start.
	Avoiding bool
}

// queueRecord is the replicated state of a queue. It is copy-on-write: it may be modified in place
// only if no snapshot has been taken since it was created (see Machine.editQueue).
type queueRecord struct {
	snapshotEpoch     uint64
	name              string
	isPaused          bool
	settings          *fsmpb.QueueSettings // never nil; immutable, so a change replaces it
	submittedCount    uint64
	removedTaskCount  uint64
	tokenBucketFullAt int64 // when the token bucket is full again; see queue_rate.go
	nextTokenAt       int64 // when the empty token bucket gets its next token; 0 if it is not empty
	idleSince         int64 // when the queue became unused, or 0 if it is in use
	isReportedByName  bool  // monitoring reports the queue's counters by name
	deleting          bool  // the queue was deleted, and ticks are still removing its records
	// trimmedBy counts the removed records by TrimReason. The count for TrimAge is not stored,
	// because it can be derived from removedTaskCount.
	trimmedBy [TrimDeleted + 1]uint64
	// roundRobinByPriority holds the state of the round robin among concurrency keys, for each priority, highest
	// first (see queue_fairshare.go).
	roundRobinByPriority []keyRoundRobin
	bucketByKey          ordered.Map[string, keyBucket] // by concurrency key; see queue_keyrate.go

	deadEvicted          uint64 // dead letters that a limit has removed before they expired
	deadEvictedAt        int64
	tasksMovedInMinusOut int64 // tasks moved into the queue, minus tasks moved out of it

	isPausedByRestore bool        // the pause outlasts resumeAt, until the cluster is resumed
	retentionPaused   bool        // retention removes no records until the queue is resumed
	pausedAt          int64       // when the queue was last paused, or 0
	resumeAt          int64       // when the pause ends, or 0 if it has no end
	hold, keyHold     HandlerHold // these may have ended
}

// queueState is the in-memory state of a queue: its record, its settings in a form that is fast to
// use, and the indexes over its tasks. The indexes are rebuilt on restore, and are never copied.
type queueState struct {
	m               *Machine // the machine that owns the queue
	rec             *queueRecord
	maxRunning      int // math.MaxInt if there is no limit
	defaultKeyLimit int
	// maxKeyLimit caps the concurrency limit that a key of the form "limit=8:name" sets for itself.
	maxKeyLimit    int
	rate           tokenRate
	keyRate        tokenRate
	ageingInterval int64
	fairShare      bool // concurrency keys take turns; see queue_fairshare.go
	// emptyRoundRobinKeys holds the concurrency keys that have no waiting tasks left, but still have a
	// position in the fair-share round robin.
	emptyRoundRobinKeys map[priorityKey]struct{}

	unrestrictedPool               readyPool             // ready tasks that require no labels and no resources
	pools                          map[string]*readyPool // the other ready tasks, by poolKey
	poolsAvoidingSessionsCount     int
	poolsByLabel                   map[string][]*readyPool
	keys                           map[string]*concurrencyKey
	startableCount                 int // ready tasks that the limits per key allow to start
	startableWithRequirementsCount int // the part of startableCount that requires labels or resources
	// startableCountExcess is how far startableCount exceeds the number of tasks that the limits
	// per key really allow to start. If a key has tasks in several ready lists, its free slots are
	// counted once in each list.
	startableCountExcess   int
	throttledKeyCount      int // keys whose tasks wait for a rate token
	startableIncreaseCount uint64
	limiterByKind          map[string]*kindLimiter // nil if no session limits a kind in this queue

	ordering Ordering // whether the tasks of each concurrency key run in order
	// blockingTasks holds the tasks of an ordered queue that have failed and are first in the order
	// of their concurrency keys.
	blockingTasks     index.IDSet
	deadBlockingCount int64 // how many of blockingTasks are Dead

	retentionLists   [numRecordClasses]retentionList
	blobBytes        [Cancelled + 1]int64 // the size of the blobs that the tasks own, by State
	liveBytes        int64                // the bytes of unfinished tasks that count towards max_bytes
	taskCountByState [Cancelled + 1]int64
	// scheduledCounts breaks taskCountByState[Scheduled] down by the reason why the tasks wait.
	scheduledCounts ScheduledCounts
	// uncreatedBatchTaskCount counts the queue's tasks in committed batches whose records have not been created
	// yet (see batch_stage.go).
	uncreatedBatchTaskCount int64
	taskIDs                 index.IDSet   // the ids of all of the queue's tasks
	indexedRetainCountLimit int64         // the queue's key in retentionState.highLimitQueues, or 0 if absent
	runningBroadcasts       int64         // running broadcasts and targets
	broadcastTargetBacklog  queueLength   // unfinished targets of broadcasts
	childBacklogByDepth     []queueLength // unfinished child tasks, by depth, starting at depth 1
	// neededChildResults counts the queue's succeeded child tasks whose results an unfinished task
	// still reads.
	neededChildResults int64
	owingFollowUpCount int64 // the finished tasks whose callbacks wait for room
	optionsInterner    optionsInterner
}

func newQueueState(m *Machine, rec *queueRecord) *queueState {
	q := &queueState{m: m, rec: rec, limiterByKind: m.kindLimits.limitersByQueue[rec.name]}
	q.applySettings()
	return q
}

// applySettings updates the fields of q that are derived from the record's settings, except for the
// rate limits and the ordering.
func (q *queueState) applySettings() {
	s := q.rec.settings
	q.maxRunning = math.MaxInt
	if s.MaxRunning != nil {
		q.maxRunning = int(*s.MaxRunning)
	}
	q.deriveKeyLimitsFromSettings()
	q.ageingInterval = min(max(s.GetAgeing(), 0), MaxAgeing)
	q.fairShare = s.GetShare()
}

// allowedStarts returns how many tasks the queue's own limits allow to start now.
func (m *Machine) allowedStarts(q *queueState) int {
	if q.rec.isPaused || m.isHeldByHandler(q) || m.admission.isStoppedByShortage(q) {
		return 0
	}
	allowed := q.maxRunning
	if allowed != math.MaxInt {
		allowed = max(allowed-q.runningCount(), 0)
	}
	if q.rate.timePerToken != 0 {
		allowed = min(allowed, m.availableRateTokens(q))
	}
	return allowed
}

// runningCount returns the number of tasks that count against the queue's concurrency limit.
func (q *queueState) runningCount() int {
	return int(q.taskCountByState[Running] + q.taskCountByState[Stopping] - q.runningBroadcasts)
}

// queueHoldReason returns the reason why no task of the queue can start now, or NotHeld.
func (m *Machine) queueHoldReason(q *queueState) HoldReason {
	switch {
	case q.rec.isPaused:
		return HeldByPause
	case m.isHeldByHandler(q):
		return HeldByHandler
	case m.admission.isStoppedByShortage(q):
		return m.admission.scarceResource
	case q.runningCount() >= q.maxRunning:
		return HeldByConcurrency
	case q.rate.timePerToken != 0 && m.availableRateTokens(q) == 0:
		return HeldByRate
	case q.startableCount > 0 && m.countThrottledTasks(q) == q.startableCount:
		return m.admission.queueThrottles.reasonToDelayNewTask(q)
	}
	return NotHeld
}

// countScheduled adds delta to the count for the reason why t waits, if t is Scheduled.
func (q *queueState) countScheduled(t *Task, delta int64) {
	if t.State == Scheduled {
		q.scheduledCounts[t.ScheduledFor()] += delta
	}
}

// viewQueue returns an exported copy of the queue.
func (m *Machine) viewQueue(q *queueState) *Queue {
	v := &Queue{
		QueueLoad: m.queueLoad(q), Settings: q.rec.settings, BlobBytes: q.blobBytes,
		BlobCharge:    m.blobs.accounts.chargedBytes(q.rec.name),
		TerminalBytes: q.retainedBytes(), LiveBytes: q.liveBytes, TrimmedTotal: q.rec.removedTaskCount,
		HeldBy: m.queueHoldReason(q), Wanted: m.wantedSlots(q), TrimmedBy: q.rec.trimmedBy, IdleSince: q.rec.idleSince, Named: q.rec.isReportedByName,
		DeadEvicted: q.rec.deadEvicted, DeadEvictedAt: q.rec.deadEvictedAt,
		BlockedKeys: int64(q.blockingTasks.Len()), DeadKeys: q.deadBlockingCount, RetentionPaused: q.rec.retentionPaused,
		RequestIDs: m.requests.countInQueue(q.rec.name), PausedAt: q.rec.pausedAt, ResumeAt: q.rec.resumeAt, Hold: m.currentHold(q),
	}
	v.TrimmedBy[TrimAge] = v.TrimmedTotal - v.TrimmedBy[TrimCount] - v.TrimmedBy[TrimBytes] - v.TrimmedBy[TrimDeleted]
	if held, reason := q.countBeyondKindLimits(q.startableGroups(nil)); v.HeldBy == NotHeld && held == q.startableCount {
		v.HeldBy = reason
	}
	v.ScheduledFor = q.scheduledCounts
	v.ScheduledFor[ForDelay] += q.uncreatedBatchTaskCount
	return v
}

func (m *Machine) queueLoad(q *queueState) QueueLoad {
	v := QueueLoad{Name: q.rec.name, Paused: q.rec.isPaused, Counts: q.taskCountByState, SubmittedTotal: q.rec.submittedCount}
	v.Counts[Scheduled] += q.uncreatedBatchTaskCount
	v.SubmittedTotal += uint64(q.uncreatedBatchTaskCount)
	if v.Counts[Ready] == 0 {
		return v
	}
	oldest := func(p *readyPool) {
		for _, it := range p.nextConcurrentAndSoloTasks(q) {
			if at := m.eligibleSince(q, it); it.ID != 0 && (v.OldestReadyAt == 0 || at < v.OldestReadyAt) {
				v.OldestReadyAt = at
			}
		}
	}
	oldest(&q.unrestrictedPool)
	for _, p := range q.pools { // order-free: a minimum does not depend on the map's order
		oldest(p)
	}
	return v
}

// cachedQueue returns the named queue, or nil. It caches the last result, because the items of a
// command mostly belong to one queue. Since it writes to m, only Apply may use it.
func (m *Machine) cachedQueue(name string) *queueState {
	if m.recentQueue == nil || m.recentQueue.rec.name != name {
		m.recentQueue = m.queueStates[name]
	}
	return m.recentQueue
}

// ensureQueue returns the named queue, and creates it if necessary. The caller must have checked
// the limit on the number of queues.
func (m *Machine) ensureQueue(name string) *queueState {
	if q := m.queueStates[name]; q != nil {
		return q
	}
	// A deadline that has passed since the backup can submit a callback to a queue that the backup lacks.
	return m.addQueue(name, m.awaitsResumption())
}

func (m *Machine) addQueue(name string, isPausedByRestore bool) *queueState {
	rec := &queueRecord{
		snapshotEpoch: m.snapshotEpoch, name: name, settings: &fsmpb.QueueSettings{}, isPaused: isPausedByRestore, isPausedByRestore: isPausedByRestore,
	}
	q := newQueueState(m, rec)
	m.queueStates[name] = q
	m.queues.Set(name, rec)
	m.maybeReportQueueByName(q)
	return q
}

// editQueue returns the queue's writable record, after copying it if a snapshot shares it.
func (m *Machine) editQueue(q *queueState) *queueRecord {
	if q.rec.snapshotEpoch != m.snapshotEpoch {
		c := *q.rec
		c.snapshotEpoch = m.snapshotEpoch
		c.roundRobinByPriority = slices.Clone(c.roundRobinByPriority)
		for i := range c.roundRobinByPriority {
			c.roundRobinByPriority[i].virtualTimeByKey = ordered.Copy(c.roundRobinByPriority[i].virtualTimeByKey)
		}
		if c.bucketByKey != nil {
			c.bucketByKey = ordered.Copy(c.bucketByKey)
		}
		q.rec = &c
		m.queues.Set(c.name, q.rec)
	}
	return q.rec
}
