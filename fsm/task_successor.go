package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// A successor is a later task with the same unique key. From feature level 8 on, it matters in two
// ways:
//   - A handler may submit its own task's key, to continue its work. That creates a successor, which
//     takes the key at once and waits for its predecessor. The predecessor keeps its retries. If it
//     repeats the submit, it finds the successor.
//   - A bulk retry skips a task that has a successor, because its payload is outdated. The task is
//     marked, since retention removes a succeeded task long before a dead one.

// isOwnKey reports whether spec comes from the handler of the task that holds its unique key, and
// therefore creates a successor.
func (m *Machine) isOwnKey(spec *fsmpb.TaskSpec, holderID uint64) bool {
	if holderID == 0 || spec.GetSubmittedBy() != holderID || mayReplace(spec) {
		return false
	}
	holder := m.tasks.Head(holderID)
	if holder == nil || !holder.Unfinished() || holder.Attempts == 0 {
		return false
	}
	return m.callerMay(rights.Work, holder.Queue) || m.callerMaySee(holderID, 0)
}

// passKeyOn makes a task release its unique key to the task of spec, and returns the spec with which
// that successor waits for it.
func (m *Machine) passKeyOn(holderID uint64, spec *fsmpb.TaskSpec) *fsmpb.TaskSpec {
	m.markHasSuccessor(holderID)
	spec = proto.CloneOf(spec) // the command must stay as it is in the log
	// One policy applies to all dependencies, so a spec that has any keeps its own.
	if len(spec.After)+len(spec.AfterItems) == 0 {
		spec.AfterRun = true
	}
	if !slices.Contains(spec.After, holderID) {
		spec.After = append(spec.After, holderID)
	}
	return spec
}

// markPredecessor notes that the task of spec is about to take its unique key. It marks the newest
// former holder. The earlier ones were marked in the same way when their own successors were created.
func (m *Machine) markPredecessor(spec *fsmpb.TaskSpec) {
	if spec.GetUniqueKey() == "" || !m.atLevel(feature.Successors) {
		return
	}
	for t := range m.formerHoldersOf(m.uniqueKeyOfSpec(spec)) {
		if !t.Extras.HasSuccessor {
			m.markHasSuccessor(t.ID)
		}
		return
	}
}

func (m *Machine) markHasSuccessor(id uint64) {
	old, _ := m.tasks.Get(id)
	q, t := m.queueStates[old.Queue], *old
	t.EditExtras().HasSuccessor = true
	m.put(q, old, &t)
	m.retention.indexQueue(q)
}

// hasSuccessor reports whether a later task is known to have had t's unique key.
func (m *Machine) hasSuccessor(t *Task) bool {
	if t.Extras == nil || t.Extras.UniqueKey == "" {
		return false
	}
	if t.Extras.HasSuccessor {
		return true
	}
	// t has no mark if it was retried since, or if its successor is from before feature level 8.
	for range m.finishedWithKey(m.UniqueKeyOf(t), t.ID) {
		return true
	}
	return false
}
