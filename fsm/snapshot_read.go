package fsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/logcodec"
	"github.com/taskraft/taskraft/fsm/internal/tokens"
)

// snapshotLoader builds a Machine from the records of a snapshot.
type snapshotLoader struct {
	m        *Machine
	lastKind recordKind // -1 before the first record
	counts   [numCountedKinds]uint64
	// lastTask is the task that was decoded from the last task record. Its ID is 0 until a record
	// has been read.
	lastTask *Task
	// skippedTimers comes from the meta record, and applies after the tasks.
	skippedTimers *fsmpb.TimerPosition
	lastID        uint64 // ID of the last task that was added
	// tasksWithAttempts holds the tasks that have a fencing token. They are indexed at the end of
	// the load, in the order of those tokens.
	tasksWithAttempts    []*Task
	idsWaitingForParents []uint64 // idsWaitingForParents lists the tasks that wait for parents. They are added to their parents' lists last.

	broadcastTasks []*Task

	expectedHashSum base.Hash // the snapshot's own hash sum of all tasks and blobs

	// unfinishedTaskIDs holds the unfinished tasks that have an idempotency key.
	unfinishedTaskIDs index.IDSet
	// replaceableTaskIDs holds the unfinished tasks that have both an idempotency key and a unique
	// key. A later submit with the same unique key may have replaced such a task.
	replaceableTaskIDs index.IDSet
	// unsortedRequestRecords holds the idempotency keys that still have to be sorted by creation
	// time.
	unsortedRequestRecords []*requestRecord
	lastRequest            *requestRecord

	lastChunk    uint64
	missingBytes int64 // blob bytes that later chunks must supply

	version      uint16
	spill        *Spill
	blockLoaders blockLoaders        // set only while a local snapshot is read
	cache        *cachedIndexes      // nil without an index cache
	v2           *v2Loader           // nil unless a version 2 local snapshot is read
	fullWriter   *fullSnapshotWriter // nil unless converting to a full snapshot

	// Every record is decoded into these messages. Nearly all records are tasks, and a new message
	// for each would account for most of a restore's allocations. The state retains memory that the
	// fields point to, but never the messages themselves.
	rec        fsmpb.Record
	taskRecord *fsmpb.Record_Task
}

func newSnapshotLoader(s *Spill) *snapshotLoader {
	m := New()
	// Do not install Spill.Lost, the callback for failed disk reads. During the load, such a
	// failure must be returned as an error.
	if s != nil {
		m.Spill(&Spill{Above: s.Above, Eager: s.Eager, Keep: s.Keep})
	}
	m.isLoadingSnapshot = true
	m.setStoresExclusive(true)
	m.tasksByDueTime.sorterDuringLoad = new(dueTimeSorter)
	return &snapshotLoader{
		m: m, lastKind: -1, lastTask: new(Task), spill: s,
		taskRecord: &fsmpb.Record_Task{Task: new(fsmpb.TaskRecord)},
	}
}

// loadFrame loads the records of one checksummed block of the snapshot stream.
func (l *snapshotLoader) loadFrame(b []byte) error {
	for len(b) > 0 {
		raw, n := protowire.ConsumeBytes(b)
		if n < 0 {
			return fmt.Errorf("snapshot record length: %w", ErrCorrupt)
		}
		b = b[n:]
		r := &l.rec
		r.Reset()
		l.taskRecord.Task.Reset()
		r.Kind = l.taskRecord
		if err := (proto.UnmarshalOptions{Merge: true}).Unmarshal(raw, r); err != nil {
			return fmt.Errorf("snapshot record: %w: %w", ErrCorrupt, err)
		}
		if logcodec.UnknownInRecord(r) {
			return fmt.Errorf("snapshot record: unknown kind or field: %w", ErrNewer)
		}
		k := kindOf(r)
		err := l.beginKind(k)
		if err != nil {
			return err
		}
		if l.fullWriter == nil {
			err = l.loadRecord(r)
		} else {
			err = l.fullWriter.copyRecord(l, k, r, raw)
		}
		if err == nil && (k < l.lastKind || (l.lastKind < 0 && k != metaKind) || (k == metaKind && l.lastKind == metaKind)) {
			err = fmt.Errorf("out of order: %w", ErrCorrupt)
		}
		if err != nil {
			return fmt.Errorf("snapshot record %d of kind %d: %w", l.counts[k.trailerIndex()], k, err)
		}
		l.lastKind = k
		l.counts[k.trailerIndex()]++
	}
	return nil
}

// beginKind is called before each record of kind k is loaded. If the record starts a new section of
// the snapshot, beginKind adds the tasks or idempotency keys that are still buffered to the state.
// Before the first task of a local snapshot, it creates the block loaders.
func (l *snapshotLoader) beginKind(k recordKind) error {
	if k >= taskKind && l.lastKind < taskKind && l.version == localVersion {
		if err := l.initBlockLoaders(); err != nil {
			return err
		}
	}
	if k > taskKind && l.lastKind <= taskKind {
		if err := l.v2.flush(l); err != nil {
			return fmt.Errorf("snapshot's last tasks: %w", err)
		}
	}
	if k > requestKind && l.lastKind <= requestKind {
		if err := l.finishRequests(); err != nil {
			return fmt.Errorf("snapshot's request ids: %w", err)
		}
		if l.fullWriter != nil {
			l.fullWriter.requestSorter.flush()
		}
	}
	return nil
}

// kindOf returns the kind of a record, or -1 if it has none.
func kindOf(r *fsmpb.Record) recordKind {
	switch r.Kind.(type) {
	case *fsmpb.Record_Meta:
		return metaKind
	case *fsmpb.Record_Member:
		return memberKind
	case *fsmpb.Record_Queue:
		return queueKind
	case *fsmpb.Record_Worker:
		return workerKind
	case *fsmpb.Record_Session:
		return sessionKind
	case *fsmpb.Record_Batch:
		return batchKind
	case *fsmpb.Record_Chunk:
		return batchChunkKind
	case *fsmpb.Record_Release:
		return dependencyProgressKind
	case *fsmpb.Record_Task, *fsmpb.Record_Spilled, *fsmpb.Record_Group, *fsmpb.Record_Grouped:
		return taskKind
	case *fsmpb.Record_Request:
		return requestKind
	case *fsmpb.Record_Block:
		return storeRecordKinds[storeKindOf(r.GetBlock())]
	case *fsmpb.Record_Rows:
		return storeRecordKinds[storeKindOf(r.GetRows())]
	case *fsmpb.Record_Blob:
		return blobKind
	case *fsmpb.Record_BlobChunk:
		return blobChunkKind
	case *fsmpb.Record_Client:
		return clientKind
	case *fsmpb.Record_Schedule:
		return scheduleKind
	case *fsmpb.Record_Sweep:
		return sweepKind
	case *fsmpb.Record_Push:
		return pushKind
	default:
		return -1
	}
}

func (l *snapshotLoader) loadRecord(r *fsmpb.Record) error {
	switch k := r.Kind.(type) {
	case *fsmpb.Record_Meta:
		return l.loadMeta(k.Meta)
	case *fsmpb.Record_Member:
		return l.loadMember(k.Member)
	case *fsmpb.Record_Queue:
		return l.loadQueue(k.Queue)
	case *fsmpb.Record_Worker:
		return l.m.sessions.loadWorker(k.Worker)
	case *fsmpb.Record_Session:
		return l.loadSession(k.Session)
	case *fsmpb.Record_Batch:
		return l.loadBatch(k.Batch)
	case *fsmpb.Record_Chunk:
		return l.loadBatchChunk(k.Chunk)
	case *fsmpb.Record_Release:
		return l.m.dependencies.load(k.Release)
	case *fsmpb.Record_Task:
		return l.loadTask(k.Task)
	case *fsmpb.Record_Request:
		return l.loadRequest(k.Request)
	case *fsmpb.Record_Client:
		return l.loadClient(k.Client)
	case *fsmpb.Record_Schedule:
		return l.loadSchedule(k.Schedule)
	case *fsmpb.Record_Sweep:
		return l.m.sweeps.load(k.Sweep, l.m.lastTaskID)
	case *fsmpb.Record_Push:
		return l.m.sessions.loadPushAddress(k.Push)
	case *fsmpb.Record_Blob:
		l.missingBytes += int64(k.Blob.Written)
		return l.m.blobs.load(k.Blob)
	case *fsmpb.Record_BlobChunk:
		return l.loadBlobChunk(k.BlobChunk)
	case *fsmpb.Record_Block:
		return l.loadPackedBlock(k.Block)
	case *fsmpb.Record_Rows:
		return l.loadItemLocations(k.Rows)
	case *fsmpb.Record_Spilled:
		return l.v2.loadSpilled(l, k.Spilled)
	case *fsmpb.Record_Group:
		return l.v2.addTaskGroupRecord(k.Group)
	case *fsmpb.Record_Grouped:
		return l.v2.loadSucceededTasks(l, k.Grouped)
	default:
		return fmt.Errorf("no kind: %w", ErrCorrupt)
	}
}

func (l *snapshotLoader) loadMeta(r *fsmpb.Meta) error {
	if r.Level > Level {
		return fmt.Errorf("feature level %d: %w", r.Level, ErrNewer)
	}
	m := l.m
	m.index = r.Index
	m.term = r.Term
	m.now = r.Now
	m.level = uint16(r.Level)
	m.tasks.PackLong(m.atLevel(feature.LongHistories))
	m.lastTaskID = r.LastTask
	m.lastFence = r.LastFence
	m.lastAccessTokenNumber = r.LastToken
	m.removedQueueTotals = queueTotals{r.RemovedSubmitted, r.RemovedTrimmed}
	m.unnamedQueueTotals = queueTotals{r.UnnamedSubmitted, r.UnnamedTrimmed}
	m.lock = Lock{r.Locked, r.LockChanges}
	m.restoreID = string(r.RestoreId)
	m.level6UpgradeTime = r.Level6From
	l.skippedTimers = r.SkippedTimers

	m.admission.loadMeta(r)
	m.batches.loadMeta(r)
	m.blobs.loadMeta(r)
	m.childTasks.loadMeta(r)
	m.deadLetters.loadMeta(r)
	m.dependencies.loadMeta(r)
	m.kindLimits.loadMeta(r)
	m.retention.loadMeta(r)
	m.schedules.loadMeta(r)
	m.sessions.loadMeta(r)
	m.sweeps.loadMeta(r)
	m.uniqueKeys.loadMeta(r)

	allTokens, tokensOK := tokens.FromSnapshot(r)
	m.allTokens = allTokens
	m.decisionHashChain, l.expectedHashSum = base.Hash(r.HashChain), base.Hash(r.HashSum)
	return consistentIf(r.Level > 0 && r.Now >= 0 && len(r.DeadRetries) <= MaxDeadRetries && l.loadLineage(r.Restores) && tokensOK && l.loadArchive(r.Archive))
}

func (l *snapshotLoader) loadMember(r *fsmpb.MemberRecord) error {
	if r.Member == nil {
		return base.ErrInconsistent
	}
	last, _, found := l.m.members.Max()
	l.m.members.Set(r.Member.GetName(), r.Member)
	return consistentIf(!found || last < r.Member.GetName())
}

func (l *snapshotLoader) loadQueue(r *fsmpb.QueueRecord) error {
	last, _, found := l.m.queues.Max()
	if (found && last >= r.Name) || r.Name == "" || r.Settings == nil || l.m.queues.Len() >= l.m.maxQueues() {
		return base.ErrInconsistent
	}
	q := l.m.addQueue(r.Name, r.PausedByRestore)
	if q.rec.isReportedByName && !r.Named {
		l.m.queuesReportedByNameCount--
	}
	q.rec.isReportedByName = r.Named
	q.rec.isPaused, q.rec.settings = r.Paused, r.Settings
	q.rec.submittedCount, q.rec.removedTaskCount = r.SubmittedTotal, r.TrimmedTotal
	q.rec.tokenBucketFullAt, q.rec.nextTokenAt = r.RateAt, r.RateDry
	q.rec.deleting, q.rec.retentionPaused = r.Deleting, r.RetentionPaused
	q.rec.isPausedByRestore = r.PausedByRestore
	q.rec.pausedAt = r.PausedAt
	q.rec.deadEvicted, q.rec.deadEvictedAt = r.DeadEvicted, r.DeadEvictedAt
	q.rec.trimmedBy = [...]uint64{TrimCount: r.TrimmedCount, TrimBytes: r.TrimmedBytes, TrimDeleted: r.TrimmedDeleted}
	if r.IdleSince != 0 {
		l.m.setIdleSince(q, r.IdleSince)
	}
	q.applySettings()
	q.rec.tasksMovedInMinusOut, q.ordering = r.Moved, Ordering(r.Settings.GetOrdered())
	l.m.retention.indexQueueLimit(q)
	q.rate, q.keyRate = newTokenRate(r.Settings.GetRate()), newTokenRate(r.Settings.GetRatePerKey())
	l.m.setNamedDeadline(dueRateLimitRefill, r.Name, 0, r.RateDry)
	l.m.setResumeAt(q, r.ResumeAt)
	if err := cmp.Or(loadHolds(q, r), q.loadRoundRobins(r.Rounds), l.m.loadKeyBuckets(q, r.Spent)); err != nil {
		return err
	}
	return consistentIf(r.RateAt >= 0 && r.RateDry >= 0 && r.IdleSince >= 0 &&
		r.ResumeAt >= 0 && (r.ResumeAt == 0 || r.Paused) && (!r.PausedByRestore || r.Paused) &&
		r.TrimmedTotal >= r.TrimmedCount+r.TrimmedBytes+r.TrimmedDeleted)
}

func (l *snapshotLoader) loadSession(r *fsmpb.SessionRecord) error {
	for _, q := range r.Queues {
		l.m.refCountByQueue[q.Queue]++
	}
	return l.m.sessions.loadSession(r)
}

func (l *snapshotLoader) loadSchedule(r *fsmpb.ScheduleRecord) error {
	if err := l.m.schedules.load(r, l.m.lastTaskID); err != nil {
		return err
	}
	l.m.indexSchedule(nil, l.m.Schedule(r.Name))
	return nil
}

func (l *snapshotLoader) loadClient(r *fsmpb.ClientRecord) error {
	last, _, found := l.m.clients.Max()
	c := &clientRecord{snapshotEpoch: l.m.snapshotEpoch, id: string(r.Client), ackedBelow: r.AckedBelow, lastCallAt: r.UsedAt}
	if (found && last >= c.id) || r.UsedAt < 0 || len(r.Calls) > MaxCallsPerClient {
		return base.ErrInconsistent
	}
	for i, a := range r.Calls {
		if i > 0 && r.Calls[i-1].Seq >= a.Seq {
			return base.ErrInconsistent
		}
		if err := validateOutcome(a.Outcome); err != nil {
			return err
		}
		c.calls = append(c.calls, callResult{a.Seq, a.Digest, a.Outcome})
	}
	l.m.clients.Set(c.id, c)
	l.m.setNamedDeadline(dueClientExpiry, c.id, 0, c.expiresAt())
	return nil
}

// finish verifies the trailer's counts and that no bytes follow the trailer. It then builds the
// indexes that need the complete state, and checks that state's consistency.
func (l *snapshotLoader) finish(counts []byte, r io.Reader) error {
	for k, n := range l.counts {
		if want := binary.BigEndian.Uint64(counts[8*k:]); n != want {
			return fmt.Errorf("snapshot has %d records of kind %d, its trailer says %d: %w", n, k, want, ErrCorrupt)
		}
	}
	var one [1]byte
	switch _, err := io.ReadFull(r, one[:]); {
	case err == nil:
		return fmt.Errorf("bytes after the snapshot: %w", ErrCorrupt)
	case !errors.Is(err, io.EOF):
		return err
	}
	if l.counts[metaKind] != 1 {
		return fmt.Errorf("snapshot without meta: %w", ErrCorrupt)
	}
	if err := l.beginKind(numRecordKinds); err != nil {
		return err
	}
	if l.fullWriter != nil {
		l.fullWriter.writeTrailer()
		return l.fullWriter.Err
	}
	l.m.tasksByDueTime.sorterDuringLoad.mergeInto(&l.m.tasksByDueTime.Sorted)
	l.m.tasksByDueTime.sorterDuringLoad = nil
	l.m.tasksByDueTime.loadSkipped(l.skippedTimers)
	for _, s := range l.m.stores() {
		s.FinishLoad()
	}
	if l.missingBytes != 0 {
		// Every blob must have all the bytes that were uploaded (S49).
		return fmt.Errorf("snapshot's blobs miss chunks: %w", ErrCorrupt)
	}
	if l.cache != nil { // the cached tasks were not read, so only their number is checked
		l.m.recordHashSum = l.expectedHashSum - l.m.blobs.recordsHash
	}
	if l.m.totalHashSum() != l.expectedHashSum {
		return fmt.Errorf("snapshot's tasks have hash %x, not %x: %w", l.m.totalHashSum(), l.expectedHashSum, ErrCorrupt)
	}
	slices.SortFunc(l.tasksWithAttempts, func(a, b *Task) int { return cmp.Compare(a.Fence, b.Fence) })
	last := uint64(0)
	for _, t := range l.tasksWithAttempts {
		if t.Fence == last || t.Fence > l.m.lastFence {
			// Each attempt must have a distinct fencing token that has already been issued (S6).
			return fmt.Errorf("snapshot task %d has fence %d: %w", t.ID, t.Fence, ErrCorrupt)
		}
		last = t.Fence
		if err := l.addTaskToIndexes(t); err != nil {
			return err
		}
	}
	for _, t := range l.broadcastTasks {
		if !t.State.Terminal() && !l.areBroadcastCountersConsistent(t) {
			return fmt.Errorf("snapshot's broadcast %d miscounts its targets: %w", t.ID, ErrCorrupt)
		}
	}
	if err := l.finishBatches(); err != nil {
		return err
	}
	if l.cache != nil {
		if err := l.finishIndexes(); err != nil {
			return err
		}
	}
	trimmed := l.m.retention.removedTaskCount - l.m.removedQueueTotals.removedTaskCount
	conserved := true
	l.m.isLoadingSnapshot = false
	l.m.queues.Scan(func(name string, rec *queueRecord) bool {
		q := l.m.queueStates[name]
		l.m.retention.indexQueue(q)
		q.indexFirstTasksOfAllKeys(1)
		q.rebuildEmptyRoundRobinKeys()
		trimmed -= rec.removedTaskCount
		total := rec.removedTaskCount
		for _, n := range q.taskCountByState {
			total += uint64(n)
		}
		// Every task that was submitted or moved to the queue must be either stored or counted as
		// removed (S16).
		conserved = conserved && total == rec.submittedCount+uint64(rec.tasksMovedInMinusOut)
		conserved = conserved && (rec.idleSince != 0) == (l.m.atLevel(feature.QueueRemoval) && l.m.isIdle(q))
		return true
	})
	if !conserved || trimmed != 0 {
		return fmt.Errorf("snapshot's queues miss tasks: %w", ErrCorrupt)
	}
	// In a queue that uses fair sharing, each concurrency key with waiting tasks has a position in
	// a round robin. The snapshot must contain all these positions. If one was missing, building
	// the indexes has assigned it, which has changed the hash.
	if l.m.totalHashSum() != l.expectedHashSum {
		return fmt.Errorf("snapshot's queues miss turns: %w", ErrCorrupt)
	}
	l.m.loadKindLimits()
	l.m.sessions.workerRecords.Scan(func(name string, _ *workerRecord) bool {
		l.m.setNamedDeadline(dueWorkerExpiry, name, 0, l.m.sessions.workerStates[name].expiresAt())
		return true
	})
	return nil
}
