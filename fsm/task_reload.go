package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file retries tasks that exist only in the archive, or whose child tasks do. The Retry command
// contains the archived records, which are loaded back into the state before the usual retry.
// fsmpb.ArchivedTasks documents the rules.
//
// Loading a record deletes it from the archive, and the state keeps a list of such deletions
// (erasures). The state machine uses that list to reject a record that is outdated or deleted
// (S54).

// MaxReloaded is the maximum number of archived task records that one Retry command can contain.
const MaxReloaded = 1000

// ArchivedTaskToProto encodes an archived task, with its number in the archive, in the form that a
// retry carries.
func ArchivedTaskToProto(t *Task, number uint64) (*fsmpb.ArchivedTask, error) {
	var e record.SnapshotEncoder
	e.Task(t)
	a := &fsmpb.ArchivedTask{Number: number, Task: new(fsmpb.TaskRecord)}
	if e.Err != nil {
		return nil, e.Err
	}
	return a, proto.Unmarshal(e.Buf, a.Task)
}

// retryWithArchived is like retryByID, but first loads the archived records that the command
// carries. It unloads them again if the retry is rejected.
func (m *Machine) retryWithArchived(id uint64, c *fsmpb.Retry, opts retryOptions) (_ Outcome, cause uint64) {
	archived, o := m.decodeArchivedTasks(c)
	// Ignore a failure to decode the archived records if the task is in the state. An identical
	// retry may already have loaded the task, and released the blobs that held the records.
	if o != Accepted && m.isMissing(id) {
		return o, 0
	}
	records := m.decodeUpToDateArchivedTasks(archived.GetTasks())
	callers := m.decodeUpToDateArchivedTasks(archived.GetCallers())
	opts.archivedAncestorsByID = make(map[uint64]*Task)
	for _, t := range callers {
		opts.archivedAncestorsByID[t.ID] = t
	}
	var all []*Task
	loaded := make(map[uint64]*Task)
	switch {
	case len(records) > 0 && records[0].ID == id:
		t, o := m.reloadTask(WithoutDiscarded(records[0], opts.redo, opts.change))
		if t == nil {
			return o, 0
		}
		loaded[id], all, records = t, []*Task{t}, records[1:]
	case m.tasks.Head(id) == nil || !m.atLevel(feature.ReloadedChildren):
		return m.retryByID(id, opts)
	}
	for _, r := range records {
		if other, _ := m.reloadTask(r); other != nil {
			loaded[other.ID] = other
			all = append(all, other)
		}
	}
	if t := loaded[id]; t != nil {
		o, cause = NotChangeable, m.findMissingRecord(t, opts, loaded)
	}
	if cause == 0 {
		o, cause = m.retryByID(id, opts)
	}
	for _, t := range slices.Backward(all) {
		if o == Accepted {
			m.finalizeReloadedTask(t)
		} else {
			m.unloadTask(t)
		}
	}
	return o, cause
}

// decodeArchivedTasks decodes the archived records that a retry carries, inline or in blobs.
func (m *Machine) decodeArchivedTasks(c *fsmpb.Retry) (*fsmpb.ArchivedTasks, Outcome) {
	if !m.requireBlobs(c.ArchivedBlobs) {
		return nil, NoBlob
	}
	encoded := slices.Clip(c.Archived)
	for _, ref := range c.ArchivedBlobs {
		for at := 0; at < int(record.BlobSize(ref)); at += BlobChunk {
			encoded = append(encoded, m.ReadBlob(ref, at)...)
		}
	}
	m.spendBudget(len(encoded) / bytesPerTransition)
	archived := new(fsmpb.ArchivedTasks)
	if proto.Unmarshal(encoded, archived) != nil || len(archived.Tasks)+len(archived.Callers) > MaxReloaded {
		return nil, Forgotten
	}
	if _, remembered := m.archive.ErasuresSince(archived.Erased); !remembered {
		return nil, Forgotten
	}
	return archived, Accepted
}

// requireBlobs reports whether all these blobs exist, and records that the command needs them.
// Unlike callerMayUseBlobs, it does not require that the client has uploaded them, because the
// leader uploads these blobs itself.
func (m *Machine) requireBlobs(refs []string) bool {
	if slices.ContainsFunc(refs, func(ref string) bool { return m.blobs.byRef[ref] == nil }) {
		return false
	}
	m.blobs.commandRefs = append(m.blobs.commandRefs, refs...)
	return true
}

// decodeUpToDateArchivedTasks decodes archived task records. It skips a record that is invalid,
// that has since been erased from the archive, or whose task is in the state.
func (m *Machine) decodeUpToDateArchivedTasks(list []*fsmpb.ArchivedTask) (current []*Task) {
	if len(list) == 0 {
		return nil
	}
	erasures := make(map[uint64][]*fsmpb.Erasure) // keyed by task id; key 0 holds the erasures of queues
	for _, a := range list {
		erasures[a.GetTask().GetId()] = nil
	}
	erasures[0] = nil
	for _, e := range m.archive.Erasures {
		if known, listed := erasures[e.Task]; listed && !base.Mutated("S54") {
			erasures[e.Task] = append(known, e)
		}
	}
	for _, a := range list {
		r := a.GetTask()
		if r == nil || checkTaskEnums(r) != nil || !State(r.State).Terminal() {
			continue
		}
		t := record.FromProto(r, new(record.OptionsFromProto(r, r.Queue)), record.ExtrasFromProto(r))
		erases := func(e *fsmpb.Erasure) bool { return erasesRecord(e, t, a.Number) }
		present, known := m.Task(t.ID)
		if known && present == nil && !slices.ContainsFunc(erasures[t.ID], erases) && !slices.ContainsFunc(erasures[0], erases) {
			current = append(current, t)
		}
	}
	return current
}

// reloadTask adds an archived record of a finished task to the state, and returns the stored task.
// On failure it returns nil and the reason.
//
// A queue's counters must agree with a recount of its tasks (S16). The task was counted as removed
// when retention removed it, and that total must never decrease. reloadTask therefore counts the
// task as moved into its queue.
func (m *Machine) reloadTask(r *Task) (*Task, Outcome) {
	_, exists := m.tasks.Get(r.ID)
	var batch *batchState
	if r.Extras != nil {
		batch = m.batches.states[r.Extras.Batch]
	}
	check := snapshotLoader{m: m}
	switch {
	case r.Broadcast() != nil || r.Target() != nil:
		return nil, NotChangeable
	case exists || !check.isTaskConsistent(r) || !check.isInBatchRange(r) || (batch != nil && batch.rec.removedCountByState[r.State] == 0):
		return nil, Forgotten
	case !m.requireBlobs(r.OwnedBlobs()):
		return nil, NoBlob
	case m.queueStates[r.Queue] == nil && !m.makeRoomForQueues(1, nil, nil):
		return nil, QueuesFull
	}
	q, t := m.ensureQueue(r.Queue), *r
	t.Options = q.internOptions(*t.Options)
	t.ClearDeferral()
	q.updateRequiredWorkerFeatures(&t)
	if base.Mutated("S54b") && t.Steps().Len() > 0 {
		t.ReplaceSteps(nil, nil)
	}
	m.dependencies.removedFailedParentIDs.Delete(t.ID)
	m.put(q, nil, &t)
	if batch != nil {
		m.batches.edit(batch).removedCountByState[t.State]--
		m.updateBatchDue(batch)
	}
	m.editQueue(q).tasksMovedInMinusOut++
	m.retention.indexQueue(q)
	m.updateIdle(q)
	return &t, Accepted
}

// unloadTask undoes reloadTask, so that a rejected retry leaves its records in the archive.
func (m *Machine) unloadTask(t *Task) {
	q := m.queueStates[t.Queue]
	m.removeFinishedTask(q, t)
	m.editQueue(q).tasksMovedInMinusOut--
	m.retention.indexQueue(q)
	m.updateIdle(q)
}

// finalizeReloadedTask completes the loading of a task from the archive, once its retry is
// accepted. It erases the archive's copy. It also treats the task's parents that have no records as
// failed, because their outcomes are no longer known (S34).
func (m *Machine) finalizeReloadedTask(t *Task) {
	m.recordErasure(&fsmpb.Erasure{Task: t.ID, Counts: encodeSeriesCounts(m.archive.Counts)})
	if requiresParentSuccess(t) {
		m.markMissingParentsLost(t)
	}
}

// findMissingRecord returns the id of a task that the retry of t requires and that has no record,
// or 0.
func (m *Machine) findMissingRecord(t *Task, opts retryOptions, loaded map[uint64]*Task) uint64 {
	if t.State == Succeeded {
		return 0
	}
	for id, needed := range RecordsForRetry(t, opts.redo, opts.ignoreDependencies, loaded) {
		if needed && m.isMissing(id) {
			return id
		}
	}
	return 0
}
