package model

import (
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Ordered queues (docs/guides/ordering.md).

// The values of the setting.
const (
	unordered = 0
	strict    = 2
)

// line names the tasks that run in order.
type line struct{ queue, key string }

func (t *Task) line() line { return line{t.Queue, t.Key} }

// inOrder reports whether a task is subject to the order of its key. A child with the queue and key of
// its caller runs within the caller's turn.
func (m *Machine) inOrder(t *Task) bool {
	return t.Key != "" && !t.nested && m.queues[t.Queue].set.GetOrdered() != unordered
}

// blocks reports whether a task is dead and holds its key all the same.
func (m *Machine) blocks(t *Task) bool {
	return t.State == Dead && t.ReplacedBy == 0 && m.inOrder(t) && m.queues[t.Queue].set.GetOrdered() == strict
}

// firstTasks returns the task of each key whose turn it is: the oldest that has begun and not finished,
// or else the oldest that has not finished or blocks the key.
func (m *Machine) firstTasks() map[line]*Task {
	begun := func(t *Task) bool { return t.Attempts > 0 && !t.Terminal() }
	firsts := make(map[line]*Task)
	for _, t := range m.live {
		if !m.inOrder(t) || t.Terminal() && !m.blocks(t) {
			continue
		}
		if first := firsts[t.line()]; first == nil || begun(t) && !begun(first) {
			firsts[t.line()] = t
		}
	}
	return firsts
}

func (m *Machine) waitsBehind(t *Task, firsts map[line]*Task) bool {
	return m.inOrder(t) && firsts[t.line()] != t
}

// leavesFirstBehind reports whether a bulk update moves a task although the first task of its key cannot
// follow: its turn in the update has passed, or it does not wait.
func (m *Machine) leavesFirstBehind(t *Task, c *fsmpb.Change) bool {
	if pick(c.Queue, nil, t.Queue) == t.Queue || !m.inOrder(t) {
		return false
	}
	first := m.firstTasks()[t.line()]
	return first.ID < t.ID || !first.idle()
}

// Behind returns the waiting tasks that are not the first of their key, with the first one's id.
func (m *Machine) Behind() map[uint64]uint64 {
	behind, firsts := make(map[uint64]uint64), m.firstTasks()
	for _, t := range m.all {
		if t.idle() && m.waitsBehind(t, firsts) {
			behind[t.ID] = firsts[t.line()].ID
		}
	}
	return behind
}

// BlockedKeys counts a queue's keys whose first task has failed, and those of them where it is dead.
func (m *Machine) BlockedKeys(queue string) (failed, dead int64) {
	for _, t := range m.firstTasks() {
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
	last := make(map[line]uint32)
	var ordered []*fsmpb.TaskSpec
	for i, s := range specs {
		in := line{s.GetQueue(), s.GetConcurrencyKey()}
		if q := m.queues[in.queue]; q != nil && q.set.GetOrdered() != unordered && in.key != "" {
			if before, some := last[in]; some {
				s = proto.CloneOf(s)
				s.AfterItems = append(s.AfterItems, before)
			}
			last[in] = uint32(i)
		}
		ordered = append(ordered, s)
	}
	orderOf(ordered, r)
}
