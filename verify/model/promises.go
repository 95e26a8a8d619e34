package model

import (
	"maps"
	"slices"
)

// What each feature promises its user, in the user's terms. The rules of the model say how a table decides.
// These checks say what must come of that, whichever features meet, and use none of the rules.

// past is what the promises need to know of earlier starts.
type past struct {
	turns    map[line]turn
	versions map[string]int // unique key → the newest version that has started
	submits  int            // debounced ones so far

	// What was removed from level 4 on. Unlike the state machine, the model never forgets it.
	failed, droppedBatches map[uint64]bool
}

// turn is what has started of a key since its queue became ordered.
type turn struct {
	task       uint64 // the last one that had its first start,
	generation uint32 // and in which generation
	highest    uint64 // the greatest id that has started in its turn
}

// checkStart checks every promise that a start can break.
func (m *Machine) checkStart(s *session, t *Task) {
	if t.Of != 0 {
		return
	}
	q := m.queues[t.Queue]
	running, ofKey := 0, 0
	for _, o := range m.live {
		if o.held() && o.Of == 0 && o.Queue == t.Queue {
			running++
			if t.Key != "" && o.Key == t.Key {
				ofKey++
			}
		}
	}
	for _, p := range []struct {
		id, what string
		broken   bool
	}{
		{"S9", "before its start time, or during its backoff", t.Eligible > m.now},
		{"S9", "after its expires_in", t.Attempts == 0 && t.Expires != 0 && t.Expires <= m.now},
		{"S9", "after its deadline", t.LimitAt != 0 && t.LimitAt <= m.now},
		{"S8", "with no attempt left", t.Failures >= t.MaxAttempts},
		{"S9", "in a paused queue", q.paused},
		{"S9", "on a worker that does not serve its queue", !s.serves(t.Queue)},
		{"S9", "on a worker without its labels", !s.has(t.Require)},
		{"S9", "on a drained worker", m.workers[s.worker].Drained},
		{"S9", "beyond max_running", q.set.MaxRunning != nil && running >= int(q.set.GetMaxRunning())},
		{"S9", "beyond max_running_per_key", t.Key != "" && ofKey >= m.keyLimit(q, t.Key)},
		{"S14", "although a bulk cancellation has matched it", m.awaitsCancel(t.ID)},
		{"S15", "before its dependencies have finished", len(t.pending) > 0},
		{"S23", "while it is suspended, or beyond the limit of its group", t.parked || t.heldBack},
	} {
		if p.broken {
			breach(p.id, "task %d starts %s", t.ID, p.what)
		}
	}
	m.checkOrder(t)
	m.checkChild(t)
	m.checkVersion(t)
}

// checkChild: no more children of a fan-out run than the largest of their limits (S37). A child that has no place
// in its key's order starts only while a caller with its queue and key has begun and not finished (S27).
func (m *Machine) checkChild(t *Task) {
	running, limit := 0, t.atOnce
	for _, o := range m.live {
		if t.depth > 0 && o.depth > 0 && o.Follows == t.Follows && o.fanOut == t.fanOut && o.held() {
			running, limit = running+1, max(limit, o.atOnce)
		}
	}
	if t.atOnce > 0 && running >= limit {
		breach("S37", "task %d starts beside %d others of a fan-out with the limit %d", t.ID, running, limit)
	}
	if !t.nested || !t.turnKnown || t.Key == "" {
		return
	}
	for o := m.tasks[t.Follows]; o != nil; o = m.tasks[o.Follows] {
		if o.line() == t.line() && o.Attempts > 0 && !o.Terminal() {
			return
		}
	}
	breach("S27", "task %d starts outside the turns of its callers", t.ID)
}

// checkCallers: no suspended workflow waits for a child that nothing will ever resume (S35).
func (m *Machine) checkCallers() {
	for _, t := range m.live {
		for _, w := range t.waits {
			if child := m.tasks[w.task]; t.parked && w.kind == aCall && m.reviews[w.task] == 0 && (child == nil || child.Terminal() && child.deferral == nil) {
				breach("S35", "task %d waits for task %d, which has finished", t.ID, w.task)
			}
		}
	}
}

// rememberEnd notes the state of a task that has no record any more.
func (m *Machine) rememberEnd(id uint64, state string) {
	if m.level >= 4 && state != Succeeded {
		m.past.failed[id] = true
	}
}

// hasFailed reports whether a task has finished without success, however long ago.
func (m *Machine) hasFailed(id uint64) bool {
	t := m.tasks[id]
	return m.past.failed[id] || t != nil && t.Terminal() && t.State != Succeeded
}

// checkRetry: a late retry does what an early one does. It finds its batch, and does not give a first start to a
// task whose parent has failed (S34).
func (m *Machine) checkRetry(t *Task, atOnce bool) {
	if m.past.droppedBatches[t.Batch] {
		breach("S34", "task %d is retried, and its batch %d is gone", t.ID, t.Batch)
	}
	if m.level >= 4 && !atOnce && !t.afterRun && t.Attempts == 0 && slices.ContainsFunc(t.parents, m.hasFailed) {
		breach("S34", "task %d is retried although one of its parents %v has failed", t.ID, t.parents)
	}
}

// checkOrder: the tasks of a key have their first starts by id, unless they were retried or moved,
// and each has finished before the next one starts. In a strict queue none passes a dead one (S27).
func (m *Machine) checkOrder(t *Task) {
	ordering := m.queues[t.Queue].set.GetOrdered()
	if ordering == unordered || t.Key == "" || t.nested || t.Attempts > 0 {
		return
	}
	was := m.past.turns[t.line()]
	if o := m.tasks[was.task]; o != nil && o.Queue == t.Queue && o.Generation == was.generation && !o.Terminal() && !o.nested {
		breach("S27", "task %d starts while task %d of key %q has begun and not finished", t.ID, o.ID, t.Key)
	}
	if !t.displaced && t.ID < was.highest {
		breach("S27", "task %d starts after task %d of key %q", t.ID, was.highest, t.Key)
	}
	for _, o := range m.all {
		stays := !o.Terminal() || o.State == Dead && ordering == strict && o.ReplacedBy == 0
		if o.ID < t.ID && o.line() == t.line() && !o.nested && stays {
			breach("S27", "task %d starts while task %d of key %q is %s", t.ID, o.ID, t.Key, o.State)
		}
	}
	m.past.turns[t.line()] = turn{t.ID, t.Generation, max(was.highest, t.ID)}
}

// forgetTurns begins the promise of order again, for a queue whose setting changes.
func (m *Machine) forgetTurns(queue string) {
	maps.DeleteFunc(m.past.turns, func(in line, _ turn) bool { return in.queue == queue })
}

// noteVersion numbers a debounced submit. That of a token promises nothing about the tasks of others.
func (m *Machine) noteVersion(t *Task) {
	if m.past.submits++; m.caller == nil {
		t.version = m.past.submits
	}
}

// checkVersion: once a debounced submit has started, no earlier one of its key starts. Nor does one still
// run then (S28).
func (m *Machine) checkVersion(t *Task) {
	if t.version == 0 {
		return
	}
	if newest := m.past.versions[t.Unique]; newest > t.version {
		breach("S28", "task %d starts with version %d of key %q after version %d", t.ID, t.version, t.Unique, newest)
	}
	for _, o := range m.live {
		if o.Unique == t.Unique && o.version != 0 && o.version < t.version && o.held() {
			breach("S28", "task %d starts while task %d runs an older version of key %q", t.ID, o.ID, t.Unique)
		}
	}
	m.past.versions[t.Unique] = t.version
}

// checkUniqueKeys: of the tasks with one unique key, at most one waits for its first start (S20).
func (m *Machine) checkUniqueKeys() {
	waiting := make(map[string]uint64)
	for _, t := range m.live {
		if t.Unique == "" || t.Terminal() || t.started || t.ReplacedBy != 0 {
			continue
		}
		if other := waiting[t.Unique]; other != 0 {
			breach("S20", "tasks %d and %d both wait with the unique key %q", other, t.ID, t.Unique)
		}
		waiting[t.Unique] = t.ID
	}
}
