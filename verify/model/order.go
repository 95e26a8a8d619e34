package model

import (
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file models ordered queues (docs/guides/ordering.md).

// The values of a queue's "ordered" setting.
const (
	unordered   = 0
	strictOrder = 2
)

// orderKey identifies a sequence of tasks that run in order.
type orderKey struct{ queue, key string }

func (t *Task) orderKey() orderKey { return orderKey{t.Queue, t.Key} }

// isOrdered reports whether a task must wait for the earlier tasks with its concurrency key, as in
// an ordered queue. A nested child task, which has its parent's queue and key, is exempt, because
// it runs as part of that parent.
func (m *Machine) isOrdered(t *Task) bool {
	return t.Key != "" && !t.nested && m.queues[t.Queue].settings.GetOrdered() != unordered
}

// blocksKey reports whether a task is dead and still blocks its key, which happens in a strictly
// ordered queue.
func (m *Machine) blocksKey(t *Task) bool {
	return t.State == Dead && t.ReplacedBy == 0 && m.isOrdered(t) && m.queues[t.Queue].settings.GetOrdered() == strictOrder
}

// firstTaskPerKey returns, for each concurrency key of an ordered queue, the one task that may run.
// That is the oldest started and unfinished task, or else the oldest task that is unfinished or
// blocks the key.
func (m *Machine) firstTaskPerKey() map[orderKey]*Task {
	inProgress := func(t *Task) bool { return t.Attempts > 0 && !t.Terminal() }
	heads := make(map[orderKey]*Task)
	for _, t := range m.live {
		if !m.isOrdered(t) || (t.Terminal() && !m.blocksKey(t)) {
			continue
		}
		if first := heads[t.orderKey()]; first == nil || (inProgress(t) && !inProgress(first)) {
			heads[t.orderKey()] = t
		}
	}
	return heads
}

func (m *Machine) waitsForEarlierTaskOfKey(t *Task, heads map[orderKey]*Task) bool {
	return m.isOrdered(t) && heads[t.orderKey()] != t
}

// leavesHeadBehind reports whether a bulk update would move a task out of an ordered queue while
// the first task with the same key stays there. That first task stays if the update has already
// passed it, or if it is not waiting.
func (m *Machine) leavesHeadBehind(t *Task, c *fsmpb.Change) bool {
	if pickOption(c.Queue, nil, t.Queue) == t.Queue || !m.isOrdered(t) {
		return false
	}
	first := m.firstTaskPerKey()[t.orderKey()]
	return first.ID < t.ID || !first.isWaiting()
}

// Behind maps each task that waits behind another task of its key in an ordered queue to the id of
// the key's first task.
func (m *Machine) Behind() map[uint64]uint64 {
	behind, heads := make(map[uint64]uint64), m.firstTaskPerKey()
	for _, t := range m.all {
		if t.isWaiting() && m.waitsForEarlierTaskOfKey(t, heads) {
			behind[t.ID] = heads[t.orderKey()].ID
		}
	}
	return behind
}

// BlockedKeys counts the keys of an ordered queue whose first task has failed, and those among them
// whose first task is dead.
func (m *Machine) BlockedKeys(queue string) (failed, dead int64) {
	for _, t := range m.firstTaskPerKey() {
		if t.Queue == queue && (t.State == Dead || t.Failures > 0) {
			failed++
		}
		if t.Queue == queue && t.State == Dead {
			dead++
		}
	}
	return failed, dead
}

// checkCycles checks the dependencies between the tasks of a batch. Ids follow the order of the
// list, so in an ordered queue each task also depends on the previous task with its key.
func (m *Machine) checkCycles(specs []*fsmpb.TaskSpec, r *Result) {
	last := make(map[orderKey]uint32)
	var ordered []*fsmpb.TaskSpec
	for i, s := range specs {
		key := orderKey{s.GetQueue(), s.GetConcurrencyKey()}
		if q := m.queues[key.queue]; q != nil && q.settings.GetOrdered() != unordered && key.key != "" {
			if before, found := last[key]; found {
				s = proto.CloneOf(s)
				s.AfterItems = append(s.AfterItems, before)
			}
			last[key] = uint32(i)
		}
		ordered = append(ordered, s)
	}
	checkDependencies(ordered, r)
}
