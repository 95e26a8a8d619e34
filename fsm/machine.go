package fsm

import (
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/packed"
	"github.com/taskraft/taskraft/fsm/internal/record"
	"github.com/taskraft/taskraft/fsm/internal/search"
)

// Machine is the replicated state machine, which holds all tasks, queues, sessions and schedules.
// The same entries produce the same state and the same results on every master. It is not safe for
// concurrent use, so the caller must guard it with a lock.
type Machine struct {
	// Counters and clocks, which form the first record of a snapshot.
	index, term           uint64
	now                   int64
	level                 uint16
	lock                  Lock
	allTokens             *Tokens // immutable; a change replaces it
	lastTaskID            uint64
	lastFence             uint64
	lastAccessTokenNumber uint64
	restoreID             string // identifies the restore that created this state from a backup; see Rebase
	restoreHistory        restoreLineage
	removedQueueTotals    queueTotals // the counters of queues that have been removed
	// unnamedQueueTotals sums the counters of the queues that monitoring does not report by name
	// (see queue_named.go).
	unnamedQueueTotals queueTotals
	archive            Archive
	// level6UpgradeTime is the time from which data counts as stored at feature level 6 or later,
	// or 0 below that level. Data that was stored earlier keeps the older rules, such as those for
	// its size (see task_weight.go).
	level6UpgradeTime                int64
	decisionHashChain, recordHashSum base.Hash

	// snapshotEpoch is incremented by each snapshot, which copies the tables below in constant
	// time. All parts of the state machine use these tables. Their tasks, requests and members are
	// immutable. A queue's or client's record may be modified in place only if it was created in
	// the current epoch, because no snapshot shares it then.
	snapshotEpoch uint64
	tasks         taskTable
	queues        ordered.Map[string, *queueRecord]
	requests      requestTable
	clients       ordered.Map[string, *clientRecord]
	members       ordered.Map[string, *fsmpb.SetMember]

	// The state of each feature, with its own indexes.
	admission    admissionState
	batches      batchTable
	blobs        blobTable
	broadcasts   broadcastIndex
	childTasks   childTaskState
	deadLetters  deadLetterTable
	dependencies dependencyGraph
	followUps    followUpIndex
	kindLimits   kindLimitTable
	retention    retentionState
	schedules    scheduleTable
	sessions     sessionTable
	sweeps       sweepTable
	uniqueKeys   uniqueKeyTable

	// The indexes, which Restore rebuilds. Code looks up keys in the Go maps, and never ranges over
	// them.
	queueStates               map[string]*queueState
	refCountByQueue           map[string]int // queue → number of sessions, schedules and staged tasks that refer to it
	queuesReportedByNameCount int
	idleQueues                ordered.Set[namedDeadline] // ordered by the time at which each queue became idle
	tasksByDueTime            dueIndex                   // the due times of tasks that are not running
	timeouts                  dueIndex                   // the deadlines of running tasks
	namedDeadlines            ordered.Set[namedDeadline]
	// concurrency keys whose tasks wait for a rate token, ordered by when the next token is
	// available
	throttledKeys ordered.Set[keyDeadline]
	refillingKeys ordered.Set[keyDeadline] // concurrency keys whose token buckets are not full, ordered by when they will be
	searchIndex   search.Index

	isLoadingSnapshot bool // a snapshot is being read, so the indexes are incomplete

	// workBudget is how much work the entry that is being applied may still do, counted in changes
	// of task state (transitions). The following fields also belong to that entry.
	workBudget int
	// taskAccesses counts the last entry's reads and writes of task records.
	taskAccesses int
	commandIndex int32   // the position of the current command in the entry
	principal    string  // the principal of the current command's caller
	caller       *Token  // the token of the current command's caller, or nil if it has none
	events       []Event // the next entry reuses the memory
	entryBuffers taskBufferPool
	// summarizer extracts a small summary from most of the finished tasks that the task store
	// encodes. The summary has the fields that retention needs, so retention can remove such a task
	// without reading it.
	summarizer                   record.Summarizer
	nextTaskCache                nextTaskCache // scratch space for startTasks
	freeKeys                     keyFreeList   // reusable objects for ensureKey
	sharedExtrasByConcurrencyKey record.SharedExtras
	// concurrencyKeyCache lets queueState.ensureKeyForTask find a task's concurrency key without
	// hashing its name.
	concurrencyKeyCache []*concurrencyKey
	recentQueue         *queueState // the last result of cachedQueue
}

// New returns an empty state machine.
func New() *Machine {
	m := &Machine{
		level:           1,
		snapshotEpoch:   1,
		allTokens:       new(Tokens),
		tasks:           packed.New[Task](taskFormat{}, 1),
		queues:          ordered.NewMap[string, *queueRecord](),
		requests:        newRequestTable(),
		clients:         ordered.NewMap[string, *clientRecord](),
		members:         ordered.NewMap[string, *fsmpb.SetMember](),
		queueStates:     make(map[string]*queueState),
		refCountByQueue: make(map[string]int),
		idleQueues:      newNamedDeadlineSet(),
		namedDeadlines:  newNamedDeadlineSet(),
		throttledKeys:   newKeyDeadlineSet(),
		refillingKeys:   newKeyDeadlineSet(),

		searchIndex: search.NewIndex(),

		admission:    newAdmissionState(),
		batches:      newBatchTable(),
		blobs:        newBlobTable(),
		broadcasts:   newBroadcastIndex(),
		childTasks:   newChildTaskState(),
		deadLetters:  newDeadLetterTable(),
		dependencies: newDependencyGraph(),
		followUps:    newFollowUpIndex(),
		kindLimits:   newKindLimitTable(),
		retention:    newRetentionState(),
		schedules:    newScheduleTable(),
		sessions:     newSessionTable(),
		sweeps:       newSweepTable(),
		uniqueKeys:   newUniqueKeyTable(),
	}
	m.tasks.SetSummarizer(&m.summarizer)
	return m
}

// Apply applies one entry at its Raft index and term. It panics only on a programming error: an
// index that has already been applied, or a command without a kind, which DecodeEntry never
// returns. The state retains memory that the entry points to (see Decoder.Reset), so the caller
// must not modify the entry afterwards.
func (m *Machine) Apply(index, term uint64, e *Entry) *Applied {
	if index <= m.index {
		panic(fmt.Sprintf("apply index %d after index %d", index, m.index))
	}
	m.index, m.term = index, term
	a := &Applied{Index: index, Term: term, Stamp: e.Now}
	if e.Term != term {
		a.NotLeader = true
		return a
	}
	m.now = max(m.now, e.Now)
	if base.Mutated("M12") {
		m.now = base.MutantClock()
	}
	m.setStoresExclusive(true)
	defer m.setStoresExclusive(false)
	m.entryBuffers.reset()
	m.workBudget = MaxTransitions
	accesses := m.tasks.Accesses()
	m.childTasks.reconciledChildCount, m.childTasks.blockedOrUnblockedCount = 0, 0
	previousEvents := len(m.events)
	m.events = slices.Grow(m.events[:0], expectedEvents(e))
	m.commandIndex = 0
	if m.refillingKeys.Len() > 0 {
		m.unblockThrottledKeys()
	}
	if m.kindLimits.fullAtByScope.Len() > 0 {
		m.refillKindBuckets()
	}
	a.Results = make([]Result, len(e.Commands))
	for i, c := range e.Commands {
		m.commandIndex = int32(i)
		a.Results[i] = m.applyCommand(c)
		m.propagateToRelatedTasks()
		if m.blobs.usedBytes > 0 {
			m.blobs.finishCommand(a.Results[i].Outcome, m.now)
		}
		m.emitArchivedBlobParts(a)
	}
	if m.broadcasts.broadcastsWithWork.Len() > 0 {
		m.advanceBroadcasts()
		m.propagateToRelatedTasks()
	}
	clear(m.events[len(m.events):max(len(m.events), previousEvents)]) // leftover events would keep old records alive
	a.Events = m.events
	// Drop the buffers' reference to the records of removed tasks, so that only the events keep
	// those records alive.
	m.entryBuffers.removedTaskRefs = nil
	m.taskAccesses = m.tasks.Accesses() - accesses
	m.extendHashChain(a)
	m.packAndCompactStores()
	return a
}

// TaskAccesses returns how many times the last entry has read or written the record of a task. It
// is a measure of the entry's work, which must be bounded (S36).
func (m *Machine) TaskAccesses() int { return m.taskAccesses }

// CascadeProgress returns how much work the last entry has done to pass changes from workflows on
// to their child tasks. reconciled counts the child tasks that were compared with their workflows,
// to decide whether to cancel or resume them. rebalanced counts the child tasks that were released
// or held back by the concurrency limit of their group of siblings (their fan-out).
func (m *Machine) CascadeProgress() (reconciled, rebalanced int) {
	return m.childTasks.reconciledChildCount, m.childTasks.blockedOrUnblockedCount
}

// spendBudget deducts the given number of transitions from the work that the current entry may
// still do. Below feature level 5 it deducts nothing.
func (m *Machine) spendBudget(transitions int) {
	if m.atLevel(feature.Cascades) {
		m.workBudget -= transitions
	}
}

// propagateToRelatedTasks passes the effects of the latest changes on to child tasks, their callers,
// dependents, schedules and callbacks. Later ticks do the work that exceeds the entry's budget.
func (m *Machine) propagateToRelatedTasks() {
	for m.canPropagate() {
		m.runChildTaskActions()
		m.applyFanOutLimits()
		m.notifyChildren()
		m.processFinishedRuns()
		m.submitOwedFollowUps()
	}
}

// canPropagate reports whether propagateToRelatedTasks has work that it may do in this entry.
func (m *Machine) canPropagate() bool {
	if len(m.childTasks.pendingActions)+len(m.schedules.finishedRuns) > 0 {
		return true
	}
	hasBudgetedWork := m.dependencies.notifyProgressByParent.Len()+m.childTasks.fanOutByChildToUnblock.Len() > 0 || m.followUps.hasWork()
	return hasBudgetedWork && m.workBudget > 0
}

// expectedEvents estimates how many events an entry causes, so that their slice is allocated only
// once.
func expectedEvents(e *Entry) int {
	n := 0
	for _, c := range e.Commands {
		switch k := c.Kind.(type) {
		case *fsmpb.Command_Submit:
			n += len(k.Submit.GetTasks())
		case *fsmpb.Command_Complete:
			n += len(k.Complete.GetItems())
		case *fsmpb.Command_Assign:
			n += int(min(k.Assign.GetN(), MaxSlots))
		default:
			n++
		}
	}
	return min(n, 2*MaxTransitions)
}

// applyCommand applies one command, or returns the stored result if it is a repeated call. Session
// changes, assignments, ticks and fires are safe to repeat, so their results are not stored.
func (m *Machine) applyCommand(c *fsmpb.Command) Result {
	if !m.identifyCaller(c) {
		return Result{Outcome: TokenChanged}
	}
	switch k := c.Kind.(type) {
	case *fsmpb.Command_Assign:
		return m.assign(k.Assign)
	case *fsmpb.Command_OpenSession:
		return m.openSession(k.OpenSession)
	case *fsmpb.Command_UpdateSession:
		return m.updateSession(k.UpdateSession)
	case *fsmpb.Command_CloseSession:
		return m.closeSession(k.CloseSession.GetSession(), CauseClosed)
	case *fsmpb.Command_ExpireSession:
		return m.closeSession(k.ExpireSession.GetSession(), CauseExpired)
	case *fsmpb.Command_Tick:
		return m.tick(k.Tick)
	case *fsmpb.Command_Fire:
		return m.fireSchedules(k.Fire)
	}
	if c.Call != nil {
		return m.applyOnce(c)
	}
	return m.executeCommand(c)
}

// executeCommand dispatches the kinds of commands whose results can be stored for repeated calls.
func (m *Machine) executeCommand(c *fsmpb.Command) Result {
	switch k := c.Kind.(type) {
	case *fsmpb.Command_Submit:
		return m.submit(k.Submit)
	case *fsmpb.Command_Complete:
		return m.complete(k.Complete)
	case *fsmpb.Command_Fail:
		return m.failAttempts(k.Fail)
	case *fsmpb.Command_Release:
		return m.releaseAttempts(k.Release)
	case *fsmpb.Command_Cancel:
		return m.cancel(k.Cancel)
	case *fsmpb.Command_Kill:
		return m.kill(k.Kill)
	case *fsmpb.Command_Retry:
		return m.retry(k.Retry)
	case *fsmpb.Command_Update:
		return m.update(k.Update)
	case *fsmpb.Command_OpenBatch:
		return m.openBatch(k.OpenBatch)
	case *fsmpb.Command_StageBatch:
		return m.stageBatch(k.StageBatch)
	case *fsmpb.Command_CommitBatch:
		return m.commitBatch(k.CommitBatch)
	case *fsmpb.Command_CancelBatch:
		return m.cancelBatch(k.CancelBatch)
	case *fsmpb.Command_RetryDead:
		return m.retryDead(k.RetryDead)
	case *fsmpb.Command_Delete:
		r := m.deleteTasks(k.Delete)
		m.onArchivedTasksDeleted(k.Delete, r.Outcomes)
		return r
	case *fsmpb.Command_ForgetRequests:
		return m.forgetRequests(k.ForgetRequests)
	case *fsmpb.Command_Sweep:
		return m.startSweep(k.Sweep)
	case *fsmpb.Command_SetQueue:
		return m.setQueue(k.SetQueue)
	case *fsmpb.Command_DeleteQueue:
		return m.deleteQueue(k.DeleteQueue)
	case *fsmpb.Command_SetSchedule:
		return m.setSchedule(k.SetSchedule)
	case *fsmpb.Command_PauseSchedule:
		return m.pauseSchedule(k.PauseSchedule)
	case *fsmpb.Command_DeleteSchedule:
		return m.deleteSchedule(k.DeleteSchedule)
	case *fsmpb.Command_TriggerSchedule:
		return m.triggerSchedule(k.TriggerSchedule)
	case *fsmpb.Command_SetMember:
		return m.setMember(k.SetMember)
	case *fsmpb.Command_RemoveMember:
		return m.removeMember(k.RemoveMember)
	case *fsmpb.Command_Finalize:
		return m.finalizeFeatureLevel(k.Finalize)
	case *fsmpb.Command_SetLock:
		return m.setLock(k.SetLock)
	case *fsmpb.Command_SetArchive:
		return m.setArchive(k.SetArchive)
	case *fsmpb.Command_ResumeRestored:
		return m.resumeRestored()
	case *fsmpb.Command_SetRetention:
		return m.setRetention(k.SetRetention)
	case *fsmpb.Command_SetToken:
		return m.setToken(k.SetToken)
	case *fsmpb.Command_RemoveToken:
		return m.removeToken(k.RemoveToken)
	case *fsmpb.Command_SetIssuer:
		return m.setIssuer(k.SetIssuer)
	case *fsmpb.Command_RemoveIssuer:
		return m.removeIssuer(k.RemoveIssuer.GetName())
	case *fsmpb.Command_Login:
		return m.login(k.Login)
	case *fsmpb.Command_Logout:
		return m.logout(k.Logout.GetSecretId())
	case *fsmpb.Command_Checkpoint:
		return m.checkpoint(k.Checkpoint)
	case *fsmpb.Command_Signal:
		return m.signal(k.Signal, false)
	case *fsmpb.Command_DrainWorker:
		return m.drainWorker(k.DrainWorker)
	case *fsmpb.Command_RemoveWorker:
		return m.removeWorker(k.RemoveWorker)
	case *fsmpb.Command_SetPush:
		return m.setPushAddress(k.SetPush)
	case *fsmpb.Command_OpenBlob:
		return m.openBlob(k.OpenBlob)
	case *fsmpb.Command_WriteBlob:
		return Result{Outcome: m.writeBlob(k.WriteBlob.GetUpload(), k.WriteBlob)}
	case *fsmpb.Command_ReleaseAttachments:
		return m.releaseAttachments(k.ReleaseAttachments)
	case *fsmpb.Command_SaveProgress:
		return m.saveProgress(k.SaveProgress)
	default:
		return m.applyVNextCommand(c)
	}
}

// emit adds an event to those of the current entry.
func (m *Machine) emit(e Event) {
	e.Command = m.commandIndex
	if e.Task != nil {
		e.fillTaskFields()
	}
	m.events = append(m.events, e)
}
