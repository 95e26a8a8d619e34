package model

import (
	"maps"
	"slices"
)

// This file checks the guarantees of each feature, in the user's terms. The rest of the model
// describes how the state machine decides. These checks describe what must hold as a result, for
// any combination of features, and do not rely on those rules.

// invariantHistory holds the facts about earlier starts and removals that the checks need.
type invariantHistory struct {
	keyStarts map[orderKey]keyStart
	// versions maps each unique key to the number of its newest debounced submit whose task has
	// started.
	versions map[scopedKey]int
	submits  int // the number of debounced submits so far

	// failed holds the ids of removed tasks that did not succeed, and droppedBatches those of
	// removed batches. Both cover only removals at feature level 4 or higher. Unlike the state
	// machine, the model keeps these ids forever.
	failed, droppedBatches map[uint64]bool
}

// keyStart summarizes which tasks of one concurrency key have started since its queue became
// ordered.
type keyStart struct {
	// task is the key's task that most recently started its first attempt.
	task uint64
	// generation is the Generation that the task in the field above had when it started.
	generation uint32
	// highest is the highest id among the key's tasks that have started, apart from nested child
	// tasks.
	highest uint64
}

// checkStart checks every invariant that the start of a task can violate.
func (m *Machine) checkStart(s *session, t *Task) {
	if t.Of != 0 {
		return
	}
	q := m.queues[t.Queue]
	running, runningWithKey := 0, 0
	for _, o := range m.live {
		if o.isHeld() && o.Of == 0 && o.Queue == t.Queue {
			running++
			if t.Key != "" && o.Key == t.Key {
				runningWithKey++
			}
		}
	}
	for _, p := range []struct {
		id, what string
		broken   bool
	}{
		{"S9", "before its start time, or during its backoff", t.Eligible > m.now},
		{"S9", "after its expires_in", t.Attempts == 0 && t.Expires != 0 && t.Expires <= m.now},
		{"S9", "after its deadline", t.deadline() != 0 && t.deadline() <= m.now},
		{"S8", "with no attempt left", t.Failures >= t.MaxAttempts},
		{"S9", "in a paused queue", q.paused},
		{"S9", "while a handler holds its queue or key", m.isQueueHeld(q) || m.isKeyHeld(q, t.Key)},
		{"S9", "on a worker that does not serve its queue", !s.serves(t.Queue)},
		{"S9", "on a worker without its labels", !s.hasLabels(t.Require)},
		{"S9", "on a drained worker", m.workers[s.worker].Drained},
		{"S9", "beyond max_running", q.settings.MaxRunning != nil && running >= int(q.settings.GetMaxRunning())},
		{"S9", "beyond max_running_per_key", t.Key != "" && runningWithKey >= m.keyLimit(q, t.Key)},
		{"S60", "beyond the slots that its worker gives its queue", !m.hasSlotFor(s, t.Queue)},
		{"S14", "although a bulk cancellation has matched it", m.awaitsCancel(t.ID)},
		{"S58", "to compensate, on a worker that cannot", t.onlyCompensates() && !s.caps.compensates},
		{"S15", "before its dependencies have finished", len(t.pendingParents) > 0},
		{"S23", "while it is suspended, or beyond the limit of its group", t.suspended || t.heldBack},
	} {
		if p.broken {
			violatef(p.id, "task %d starts %s", t.ID, p.what)
		}
	}
	m.checkAnnouncedLimits(t)
	m.checkOrder(t)
	m.checkChild(t)
	m.checkVersion(t)
}

// checkChild checks that no more children of a fan-out run than the largest of their limits allows
// (S37). It also checks that a nested child, which bypasses its key's order, starts only while an
// ancestor with the same queue and key is started and unfinished (S27).
func (m *Machine) checkChild(t *Task) {
	running, limit := 0, t.fanOutLimit
	for _, o := range m.live {
		if t.depth > 0 && o.depth > 0 && o.Follows == t.Follows && o.fanOut == t.fanOut && o.isHeld() && !o.onlyCompensates() {
			running, limit = running+1, max(limit, o.fanOutLimit)
		}
	}
	if t.fanOutLimit > 0 && running >= limit && !t.onlyCompensates() {
		violatef("S37", "task %d starts beside %d others of a fan-out with the limit %d", t.ID, running, limit)
	}
	if !t.nested || !t.nestingKnown || t.Key == "" {
		return
	}
	for o := m.tasks[t.Follows]; o != nil; o = m.tasks[o.Follows] {
		if o.orderKey() == t.orderKey() && (o.Attempts > 0 || o.onlyCompensates()) && !o.Terminal() {
			return
		}
	}
	violatef("S27", "task %d starts outside the turns of its callers", t.ID)
}

// checkCallers checks that no suspended workflow waits for a child task that is missing or has
// finished, unless that child is about to be resumed (S35).
func (m *Machine) checkCallers() {
	for _, t := range m.live {
		for _, w := range t.waits {
			if child := m.tasks[w.task]; t.suspended && w.kind == stepKindCall && m.pendingReconciles[w.task] == 0 && (child == nil || (child.Terminal() && child.deferral == nil)) {
				violatef("S35", "task %d waits for task %d, which has finished", t.ID, w.task)
			}
		}
	}
}

// recordRemovedState records whether a task whose record is gone has failed.
func (m *Machine) recordRemovedState(id uint64, state string) {
	if m.level >= 4 && state != Succeeded {
		m.history.failed[id] = true
	}
}

// hasFailed reports whether a task has finished without success, however long ago.
func (m *Machine) hasFailed(id uint64) bool {
	t := m.tasks[id]
	return m.history.failed[id] || (t != nil && t.Terminal() && t.State != Succeeded)
}

// checkRetry checks that a retry has the same effect however long after the failure it happens
// (S34). The task's batch must still exist, and a task whose parent has failed must not get its
// first attempt.
func (m *Machine) checkRetry(t *Task, immediately bool) {
	if m.history.droppedBatches[t.Batch] {
		violatef("S34", "task %d is retried, and its batch %d is gone", t.ID, t.Batch)
	}
	if m.level >= 4 && !immediately && !t.runsIfParentFails && t.Attempts == 0 && slices.ContainsFunc(t.parents, m.hasFailed) {
		violatef("S34", "task %d is retried although one of its parents %v has failed", t.ID, t.parents)
	}
}

// checkOrder checks that the tasks of a key have their first attempts in the order of their ids,
// unless they were retried or moved, and that each finishes before the next starts. In a strictly
// ordered queue, no task may pass a dead one (S27).
func (m *Machine) checkOrder(t *Task) {
	ordering := m.queues[t.Queue].settings.GetOrdered()
	if ordering == unordered || t.Key == "" || t.nested || t.Attempts > 0 {
		return
	}
	last := m.history.keyStarts[t.orderKey()]
	if o := m.tasks[last.task]; o != nil && o.Queue == t.Queue && o.Generation == last.generation && !o.Terminal() && !o.nested {
		violatef("S27", "task %d starts while task %d of key %q has begun and not finished", t.ID, o.ID, t.Key)
	}
	if !t.displaced && t.ID < last.highest {
		violatef("S27", "task %d starts after task %d of key %q", t.ID, last.highest, t.Key)
	}
	for _, o := range m.all {
		blocks := !o.Terminal() || (o.State == Dead && ordering == strictOrder && o.ReplacedBy == 0)
		if o.ID < t.ID && o.orderKey() == t.orderKey() && !o.nested && blocks {
			violatef("S27", "task %d starts while task %d of key %q is %s", t.ID, o.ID, t.Key, o.State)
		}
	}
	m.history.keyStarts[t.orderKey()] = keyStart{t.ID, t.Generation, max(last.highest, t.ID)}
}

// resetOrderHistory discards a queue's recorded starts when its "ordered" setting changes.
func (m *Machine) resetOrderHistory(queue string) {
	maps.DeleteFunc(m.history.keyStarts, func(key orderKey, _ keyStart) bool { return key.queue == queue })
}

// assignVersion gives the task of a debounced submit the next sequence number, which checkVersion
// uses. A submit by a client with a token gets no number, because such a submit is not guaranteed
// to replace the tasks of other tokens.
func (m *Machine) assignVersion(t *Task) {
	m.history.submits++
	if m.caller == nil {
		t.version = m.history.submits
	}
}

// checkVersion checks the order of debounced submits with the same unique key (S28). Once the task
// of one has started, no task of an earlier one may start or still be running.
func (m *Machine) checkVersion(t *Task) {
	if t.version == 0 {
		return
	}
	if newest := m.history.versions[m.taskKey(t)]; newest > t.version {
		violatef("S28", "task %d starts with version %d of key %q after version %d", t.ID, t.version, t.Unique, newest)
	}
	for _, o := range m.live {
		if m.taskKey(o) == m.taskKey(t) && o.version != 0 && o.version < t.version && o.isHeld() {
			violatef("S28", "task %d starts while task %d runs an older version of key %q", t.ID, o.ID, t.Unique)
		}
	}
	m.history.versions[m.taskKey(t)] = t.version
}

// checkUniqueKeys checks that at most one task with a given unique key waits for its first attempt,
// or keeps that key while it is dead (S20).
func (m *Machine) checkUniqueKeys() {
	waiting := make(map[scopedKey]uint64)
	for _, t := range m.live {
		if !t.isUnresolved() && (t.Unique == "" || t.Terminal() || t.started || t.ReplacedBy != 0) {
			continue
		}
		if other := waiting[m.taskKey(t)]; other != 0 {
			violatef("S20", "tasks %d and %d both wait with the unique key %q", other, t.ID, t.Unique)
		}
		waiting[m.taskKey(t)] = t.ID
	}
}
