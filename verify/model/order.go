package model

import (
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Ordered queues (docs/guides/ordering.md).

// The values of the setting.
const (
	unordered   = 0
	strictOrder = 2
)

// orderKey names the tasks that run in order.
type orderKey struct{ queue, key string }

func (t *Task) orderKey() orderKey { return orderKey{t.Queue, t.Key} }

// isOrdered reports whether a task is subject to the order of its key. A child with the queue and key of
// its caller runs within the caller's turn.
func (m *Machine) isOrdered(t *Task) bool {
	return t.Key != "" && !t.nested && m.queues[t.Queue].settings.GetOrdered() != unordered
}

// blocksKey reports whether a task is dead and holds its key all the same.
func (m *Machine) blocksKey(t *Task) bool {
	return t.State == Dead && t.ReplacedBy == 0 && m.isOrdered(t) && m.queues[t.Queue].settings.GetOrdered() == strictOrder
}

// keyHeads returns the task of each key whose turn it is: the oldest that has begun and not finished,
// or else the oldest that has not finished or blocks the key.
func (m *Machine) keyHeads() map[orderKey]*Task {
	inProgress := func(t *Task) bool { return t.Attempts > 0 && !t.Terminal() }
	heads := make(map[orderKey]*Task)
	for _, t := range m.live {
		if !m.isOrdered(t) || t.Terminal() && !m.blocksKey(t) {
			continue
		}
		if first := heads[t.orderKey()]; first == nil || inProgress(t) && !inProgress(first) {
			heads[t.orderKey()] = t
		}
	}
	return heads
}

func (m *Machine) waitsBehindHead(t *Task, heads map[orderKey]*Task) bool {
	return m.isOrdered(t) && heads[t.orderKey()] != t
}

// leavesHeadBehind reports whether a bulk update moves a task although the first task of its key cannot
// follow: its turn in the update has passed, or it does not wait.
func (m *Machine) leavesHeadBehind(t *Task, c *fsmpb.Change) bool {
	if pickOption(c.Queue, nil, t.Queue) == t.Queue || !m.isOrdered(t) {
		return false
	}
	first := m.keyHeads()[t.orderKey()]
	return first.ID < t.ID || !first.isWaiting()
}

// Behind returns the waiting tasks that are not the first of their key, with the first one's id.
func (m *Machine) Behind() map[uint64]uint64 {
	behind, heads := make(map[uint64]uint64), m.keyHeads()
	for _, t := range m.all {
		if t.isWaiting() && m.waitsBehindHead(t, heads) {
			behind[t.ID] = heads[t.orderKey()].ID
		}
	}
	return behind
}

// BlockedKeys counts a queue's keys whose first task has failed, and those of them where it is dead.
func (m *Machine) BlockedKeys(queue string) (failed, dead int64) {
	for _, t := range m.keyHeads() {
		if t.Queue == queue && (t.State == Dead || t.Failures > 0) {
			failed++
		}
		if t.Queue == queue && t.State == Dead {
			dead++
		}
	}
	return failed, dead
}

// checkCycles checks the dependencies between the tasks of a batch. They get their ids as they are
// listed, so in an ordered queue each also waits for the one of its key before it.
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
