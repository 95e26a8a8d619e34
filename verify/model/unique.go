package model

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// scopedKey is a unique key or an idempotency key. From feature level 8 on, it belongs to a queue and a
// kind. Below that level, both are empty.
type scopedKey struct{ text, queue, kind string }

func (m *Machine) scopeKey(text, queue, kind string) scopedKey {
	if m.level < 8 {
		return scopedKey{text: text}
	}
	return scopedKey{text, queue, kind}
}

func (m *Machine) specKey(s *fsmpb.TaskSpec) scopedKey {
	return m.scopeKey(s.GetUniqueKey(), s.GetQueue(), s.GetKind())
}

func (m *Machine) taskKey(t *Task) scopedKey { return m.scopeKey(t.Unique, t.KeyQueue, t.Kind) }

// uniqueKeyHolder returns the task that holds a unique key, or nil (S20).
func (m *Machine) uniqueKeyHolder(key scopedKey) *Task {
	for _, t := range m.live {
		if key.text != "" && m.taskKey(t) == key && t.holdsKey() {
			return t
		}
	}
	return nil
}

// holdsKey reports whether a task with a unique key still holds it. The holder has no newer version and
// no successor. It is unfinished, or dead and unresolved. If it holds the key only until it starts, it
// has not started.
func (t *Task) holdsKey() bool {
	return t.isUnresolved() || (!t.Terminal() && t.ReplacedBy == 0 && !t.HasSuccessor && !(t.UntilStart && t.started))
}

// isUnresolved reports whether a task is dead, and keeps its unique key until it is retried or
// deleted.
func (t *Task) isUnresolved() bool {
	return t.State == Dead && t.UntilResolved && t.ReplacedBy == 0 && !t.HasSuccessor
}

// move puts a task into another queue. From feature level 8 on, its unique key stays behind.
func (m *Machine) move(t *Task, queue string) {
	m.ensureQueue(queue)
	m.markQueueUsed(queue)
	t.Queue, t.displaced = queue, true
	if m.level < 8 && t.Unique != "" {
		t.KeyQueue = queue
	}
}

// comesFromHolder reports whether a spec was submitted by the handler of the task that holds its
// unique key. holder may be nil.
func (m *Machine) comesFromHolder(s *fsmpb.TaskSpec, holder *Task) bool {
	if holder == nil || holder.ID != s.GetSubmittedBy() || holder.Terminal() || holder.Attempts == 0 || isReplacing(s) {
		return false
	}
	return m.caller.hasRole("work", holder.Queue) || !m.isHiddenFromCaller(holder.ID, holder.Maker)
}

// successorSpec makes holder give up its unique key, and returns the spec of a task that waits for it.
func (m *Machine) successorSpec(s *fsmpb.TaskSpec, holder *Task) *fsmpb.TaskSpec {
	m.touch(holder)
	holder.HasSuccessor = true
	s = proto.CloneOf(s)
	s.AfterRun = s.AfterRun || len(s.After)+len(s.AfterItems) == 0
	s.After = append(s.After, holder.ID)
	return s
}

// noteSuccessor is called before a task with a unique key gets its record. It marks the last earlier task
// with that key that could run again.
func (m *Machine) noteSuccessor(key scopedKey) {
	if m.level < 8 || key.text == "" {
		return
	}
	for _, t := range slices.Backward(m.all) {
		isGone := t.State == Succeeded || (t.Terminal() && t.ReplacedBy != 0)
		if m.taskKey(t) == key && !t.holdsKey() && !isGone {
			if !t.HasSuccessor {
				m.touch(t)
				t.HasSuccessor = true
			}
			return
		}
	}
}

// isSkippedInBulk reports whether a bulk retry leaves a task alone because it is out of date: it has
// expired before its first attempt, or a later task has had its unique key.
func (m *Machine) isSkippedInBulk(t *Task) bool {
	if m.level < 8 {
		return false
	}
	hasFinishedLater := slices.ContainsFunc(m.all, func(o *Task) bool {
		return t.Unique != "" && o.ID > t.ID && o.Terminal() && m.taskKey(o) == m.taskKey(t)
	})
	hasRun := t.Attempts > 0 || (t.broadcast != nil && t.Until != 0)
	return t.HasSuccessor || hasFinishedLater || (!hasRun && t.Expires != 0 && t.Expires <= m.now)
}
