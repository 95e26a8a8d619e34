package model

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 6 on, a retry can load archived records back into the state (ArchivedTasks in
// snapshot.proto). The model takes only their ids and numbers from the command, and loads its own
// copies of the removed records.

// archive holds the model's copies of removed records.
type archive struct {
	// the latest record of each task that retention has removed, unless the task was deleted later
	records map[uint64]*Task
	loaded  map[archivedID]bool // the records that a retry has loaded
	// callers holds the archived parent workflows whose records are included in the current retry
	// command.
	callers map[uint64]*Task
}

// archivedID identifies a record in the archive.
type archivedID struct {
	task, number uint64
	succeeded    bool
}

func toArchivedID(a *fsmpb.ArchivedTask) archivedID {
	const succeeded = 5
	return archivedID{a.GetTask().GetId(), a.GetNumber(), a.GetTask().GetState() == succeeded}
}

func (a *archive) eraseQueue(name string) {
	maps.DeleteFunc(a.records, func(_ uint64, t *Task) bool { return t.Queue == name })
}

// currentRecord returns the model's own copy of an archived record that is included in a retry
// command. It returns nil if the command's record is outdated.
func (a *archive) currentRecord(inCommand *fsmpb.ArchivedTask) *Task {
	if t := a.records[inCommand.GetTask().GetId()]; t != nil && !a.loaded[toArchivedID(inCommand)] {
		return new(*t)
	}
	return nil
}

// retryArchived retries a task for a command that includes records from the archive. It loads those
// records back into the state, and removes them again if the retry is rejected. Its results are
// those of retryByID.
func (m *Machine) retryArchived(id uint64, c *fsmpb.Retry) (outcome string, cause uint64) {
	complete := m.claimBlobsOfAnyUploader(c.GetArchivedBlobs())
	if !complete && m.tasks[id] == nil {
		return "NO_BLOB", 0
	}
	if !complete {
		return m.retryByID(id, c)
	}
	encoded := slices.Clone(c.GetArchived())
	for _, ref := range c.GetArchivedBlobs() {
		encoded = append(encoded, m.blob(ref).Data...)
	}
	var carried fsmpb.ArchivedTasks
	if proto.Unmarshal(encoded, &carried) != nil {
		return "FORGOTTEN", 0
	}
	defer clear(m.archive.callers)
	for _, a := range carried.Callers {
		m.archive.callers[a.GetTask().GetId()] = m.archive.currentRecord(a)
	}
	list := slices.DeleteFunc(carried.Tasks, func(a *fsmpb.ArchivedTask) bool { return m.archive.currentRecord(a) == nil })
	loaded := make(map[uint64]archivedID)
	var t *Task // set if the task itself comes from the archive
	switch {
	case len(list) > 0 && list[0].GetTask().GetId() == id:
		t = m.archive.currentRecord(list[0])
		t.dropDiscardedBlobs(c)
		if outcome := m.loadArchived(t); outcome != "ACCEPTED" {
			return outcome, 0
		}
		loaded[id], list = toArchivedID(list[0]), list[1:]
	case m.tasks[id] == nil || m.level < 8:
		return m.retryByID(id, c)
	}
	for _, a := range list {
		if other := m.archive.currentRecord(a); m.tasks[other.ID] == nil && m.loadArchived(other) == "ACCEPTED" {
			loaded[other.ID] = toArchivedID(a)
		}
	}
	if t != nil {
		outcome, cause = "NOT_CHANGEABLE", m.findMissingTaskForRetry(t, c, loaded)
	}
	if cause == 0 {
		outcome, cause = m.retryByID(id, c)
	}
	for id, record := range loaded {
		if outcome != "ACCEPTED" {
			m.dropRecord(m.tasks[id])
			continue
		}
		m.archive.loaded[record] = true
		delete(m.archive.records, id)
		m.assumeAbsentParentsFailed(m.tasks[id])
	}
	return outcome, cause
}

// claimBlobsOfAnyUploader reports whether all the blobs exist, regardless of who uploaded them. If
// so, it adds them to m.claimedBlobs.
func (m *Machine) claimBlobsOfAnyUploader(blobs []string) bool {
	if slices.ContainsFunc(blobs, func(ref string) bool { return m.blob(ref) == nil }) {
		return false
	}
	m.claimedBlobs = append(m.claimedBlobs, blobs...)
	return true
}

// dropDiscardedBlobs removes a record's references to the blobs that a retry discards. The retry
// does not need those blobs, and they do not count towards the queue's max_bytes.
func (t *Task) dropDiscardedBlobs(c *fsmpb.Retry) {
	t.ResultBlob = ""
	after := *t
	after.rewind(c)
	if change := c.GetChange(); change != nil && change.Payload != nil {
		after.steps = slices.DeleteFunc(slices.Clone(after.steps), func(s step) bool { return s.kind == stepKindRestart && s.blob != change.PayloadBlob })
		if t.PayloadBlob != change.PayloadBlob {
			t.PayloadBlob = ""
		}
	}
	if !slices.ContainsFunc(t.steps, func(s step) bool { return s.blob != "" && !s.childOwnsBlob }) {
		return
	}
	t.steps = slices.Clone(t.steps)
	for i, s := range t.steps {
		if !slices.ContainsFunc(after.steps, func(kept step) bool { return kept.blob == s.blob }) {
			t.steps[i].blob = ""
		}
	}
}

// loadArchived adds a removed record to the state again, and returns the outcome.
func (m *Machine) loadArchived(t *Task) string {
	switch {
	case t.broadcast != nil || t.Of != 0:
		return "NOT_CHANGEABLE"
	case !m.claimBlobsOfAnyUploader(t.blobs()):
		return "NO_BLOB"
	}
	t.deferral, t.submittingFollowUps = nil, false
	// The task is exempt from checkVersion, because it is the leader that searches the archive for
	// a later debounced submit with the same unique key.
	t.version = 0
	m.ensureQueue(t.Queue).idleSince = 0
	m.putTask(t)
	m.touch(t)
	delete(m.history.failed, t.ID)
	delete(m.history.droppedBatches, t.Batch)
	if b := m.batches[t.Batch]; b != nil {
		b.removedCounts[t.State]--
	}
	return "ACCEPTED"
}

// assumeAbsentParentsFailed is called for a task that was loaded from the archive. It marks each of
// the task's parents that is no longer in the state as failed. It does nothing if the task has
// succeeded, or runs regardless of its parents' outcomes.
func (m *Machine) assumeAbsentParentsFailed(t *Task) {
	for _, id := range t.parents {
		if m.tasks[id] == nil && t.State != Succeeded && !t.runsIfParentFails {
			m.history.failed[id] = true
		}
	}
}

// findMissingTaskForRetry returns the first task that a retry of t needs but that is not in the
// state, or 0. t has just been loaded from the archive.
func (m *Machine) findMissingTaskForRetry(t *Task, c *fsmpb.Retry, loaded map[uint64]archivedID) uint64 {
	if t.State == Succeeded {
		return 0
	}
	after := *t
	after.rewind(c)
	if id := m.missingChild(&after, loaded); id != 0 || c.GetAtOnce() {
		return id
	}
	inputs := slices.Sorted(slices.Values(t.parents))
	if t.Follows != 0 && !t.isChild {
		inputs = append(inputs, t.Follows)
	}
	for id := t.followedBatchIDRange[0]; id < t.followedBatchIDRange[1]; id++ {
		inputs = append(inputs, id)
	}
	if i := slices.IndexFunc(inputs, func(id uint64) bool { return m.tasks[id] == nil }); i >= 0 {
		return inputs[i]
	}
	return 0
}

func (m *Machine) missingChild(t *Task, loaded map[uint64]archivedID) uint64 {
	var children []uint64
	for i, s := range t.steps {
		if s.kind == stepKindCall && (s.childOwnsBlob || (s.error != "" && s.fence == 0 && !t.wasHandled(i))) {
			children = append(children, s.task)
		}
	}
	for _, w := range t.calls() {
		children = append(children, w.task)
	}
	for _, id := range children {
		child := m.tasks[id]
		if child == nil {
			return id
		}
		if _, fromArchive := loaded[id]; !fromArchive || child.State == Succeeded {
			continue
		}
		if below := m.missingChild(child, loaded); below != 0 {
			return below
		}
	}
	return 0
}
