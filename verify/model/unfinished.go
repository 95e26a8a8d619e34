package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// An entry changes at most 4,096 tasks beside those that its own commands name. A command for more
// tasks fixes the set at its log index, as a bulk operation, and following ticks do the rest.
// Where within that bound an entry stops is not promised: the model can be told which tasks each
// command has changed (Follow). It relies on that only where an entry may stop: when it has
// changed many tasks, or earlier entries have left much.

const (
	maxTurns        = 4096
	turnsBeforeStop = 500  // tasks that an entry changes before it may stop, whatever it does to each
	turnsUnobserved = 2000 // the same without Follow
)

// The kinds of bulk operations, in the order in which a tick continues them.
const (
	ofBatch = iota // cancelled; none of them starts
	ofDead         // retried
	ofSweep        // cancelled; none of them starts
)

// bulkOperation is a command for many tasks.
type bulkOperation struct {
	kind   int
	left   []uint64 // tasks that are not handled yet; by id, except for ofDead
	reason string
	batch  *Batch
	sweep  *Sweep

	dependents bool  // of a retry: with those that were cancelled with them
	until      int64 // ofDead: a task that dies again after this time is no part of it

	action uint32 // ofSweep: one of cancels, updates and retries
	change *fsmpb.Change
	by     uint64 // the token that has asked for it

	all    []uint64 // ofDead: the tasks that it began with
	closed []string // of a retry: ordered queues that take none of its tasks any more
}

// addBulkOp starts a new bulk operation, after unfinished ones of its kind.
func (m *Machine) addBulkOp(k *bulkOperation) {
	m.bulkOps = append(m.bulkOps, k)
	slices.SortStableFunc(m.bulkOps, func(a, b *bulkOperation) int { return cmp.Compare(a.kind, b.kind) })
	if k.kind != ofSweep || !m.batchesHaveWork() {
		m.advance(func(o *bulkOperation) bool { return o.kind == k.kind && o.batch == k.batch })
	}
}

// continueUnfinished continues what earlier entries have left: batch by batch its records and its
// cancellation, then children of ended tasks, bulk retries, sweeps.
func (m *Machine) continueUnfinished() {
	for _, id := range m.Batches() {
		b := m.batches[id]
		m.makeTasks(b)
		m.advance(func(k *bulkOperation) bool { return k.batch == b })
	}
	m.notifyChildren()
	m.advance(func(k *bulkOperation) bool { return k.kind == ofDead })
	m.continueDependents()
	if !m.batchesHaveWork() {
		m.advance(func(k *bulkOperation) bool { return k.kind == ofSweep })
		m.continueDependents()
	}
}

// batchesHaveWork reports whether some batch has tasks without records, or tasks to cancel: sweeps
// wait for that.
func (m *Machine) batchesHaveWork() bool {
	for _, b := range m.batches {
		if m.batchHasWork(b) {
			return true
		}
	}
	return false
}

// batchHasWork reports whether ticks have tasks of a batch to create or cancel.
func (m *Machine) batchHasWork(b *Batch) bool {
	return b.Committed != 0 && b.made < b.Total || slices.ContainsFunc(m.bulkOps, func(k *bulkOperation) bool { return k.batch == b })
}

// advance continues some of the bulk operations, as far as the entry goes.
func (m *Machine) advance(which func(*bulkOperation) bool) {
	var first, others []*bulkOperation
	for _, k := range m.bulkOps {
		if k.kind == ofSweep && m.hurries(k.action, k.sweep.Matched) {
			first = append(first, k)
		} else {
			others = append(others, k)
		}
	}
	for _, k := range slices.Concat(first, others) {
		if !which(k) {
			continue
		}
		for len(k.left) > 0 && !m.cut {
			if id := k.left[0]; !m.stillApplies(k, id) || m.mayContinueIf(id, k.changeBy(m.tasks[id])) {
				k.left = k.left[1:]
				m.turn(k, id)
			}
		}
		if m.cut {
			return
		}
		m.bulkOps = slices.DeleteFunc(m.bulkOps, func(o *bulkOperation) bool { return o == k })
		m.endSweep(k.sweep)
	}
}

// changeBy returns how to recognize what a bulk operation does to a task. Dependents also change after a
// command, when they learn of the ends of their parents.
func (k *bulkOperation) changeBy(t *Task) func(Change) bool {
	switch {
	case k.kind == ofDead, k.action == retries:
		return t.wasRetried
	case k.action == updates:
		return anyChange
	}
	return Change.stopped
}

// stillApplies reports whether a bulk operation still has to change a task: not if it has ended by
// itself, or is no longer dead.
func (m *Machine) stillApplies(k *bulkOperation, id uint64) bool {
	t := m.tasks[id]
	switch {
	case t == nil, m.leftToCaller(k, t), slices.Contains(k.closed, cmp.Or(k.change.GetQueue(), t.Queue)):
		return false
	case k.action == updates:
		return m.updateOutcome(t, k.change, k.by) == "ACCEPTED" && !m.leavesFirstBehind(t, k.change)
	case k.action == retries:
		return m.retryOutcomeWith(t, k.change, k.by) == "ACCEPTED" && m.wanted(t) && m.unsuccessfulParent(t) == 0
	case k.kind == ofDead:
		return t.State == Dead && t.Finished <= k.until && m.retryOutcome(t) == "ACCEPTED" && m.wanted(t) && m.unsuccessfulParent(t) == 0
	}
	return !t.Terminal() && !t.stopsForGood()
}

func (m *Machine) turn(k *bulkOperation, id uint64) {
	meant, later := m.stillApplies(k, id), m.leftToCaller(k, m.tasks[id])
	done := meant || later && (k.change == nil || m.changeChild(m.tasks[id], k))
	if k.sweep != nil {
		k.sweep.count(done)
	}
	switch {
	case later:
	case !meant:
		m.keepOrder(k, m.tasks[id])
	case k.action == updates:
		m.change(m.tasks[id], k.change)
	case k.kind == ofDead, k.action == retries:
		m.retryWith(m.tasks[id], false, k.change)
		if k.dependents {
			m.retryDependents(id)
		}
	default:
		m.cancelOne(id, k.reason)
	}
}

// leftToCaller reports whether a bulk retry leaves a child as it is, because a workflow above it is retried as well.
func (m *Machine) leftToCaller(k *bulkOperation, t *Task) bool {
	if m.level < 5 || k.kind != ofDead && k.action != retries || t == nil || !t.child || !t.Terminal() || t.State == Succeeded || !m.wanted(t) {
		return false
	}
	caller := m.tasks[t.Follows]
	if !caller.Terminal() {
		return caller.Attempts == 0
	}
	return caller.State == Dead && caller.Finished <= k.until && slices.Contains(k.all, caller.ID) || m.leftToCaller(k, caller)
}

// keepOrder ends a bulk retry for an ordered queue if a task was skipped only because that queue is full.
func (m *Machine) keepOrder(k *bulkOperation, t *Task) {
	if t == nil || m.level < 5 || k.action != retries && (k.kind != ofDead || t.State != Dead || t.Finished > k.until) {
		return
	}
	queue := cmp.Or(k.change.GetQueue(), t.Queue)
	if m.retryOutcomeWith(t, k.change, k.by) == "QUEUE_FULL" && m.wanted(t) && m.unsuccessfulParent(t) == 0 &&
		m.queues[queue].set.GetOrdered() != unordered && !slices.Contains(k.closed, queue) {
		k.closed = append(k.closed, queue)
	}
}

// awaitsCancel reports whether a task must not start because a bulk operation is still to cancel
// it.
func (m *Machine) awaitsCancel(id uint64) bool {
	return slices.ContainsFunc(m.bulkOps, func(k *bulkOperation) bool { return k.action == cancels && k.has(id) })
}

func (k *bulkOperation) has(id uint64) bool {
	_, found := slices.BinarySearch(k.left, id)
	return k.kind != ofDead && found
}

// drop removes a task from a bulk operation.
func (k *bulkOperation) drop(id uint64) {
	i, _ := slices.BinarySearch(k.left, id)
	k.left = slices.Delete(slices.Clone(k.left), i, i+1)
}

// cancelReached cancels at once the tasks that a command found while it looked for tasks to start, or
// to replace, and that a bulk operation is still to cancel; expired ones expire. It keeps their order,
// which decides the ids of their follow-ups.
func (m *Machine) cancelReached() {
	type found struct {
		k     *bulkOperation
		id    uint64
		order int
	}
	var all []found
	for _, k := range slices.Backward(m.bulkOps) {
		for _, id := range k.left {
			if c, changed := m.changeOf(id); changed && k.action == cancels && c.Stopped {
				all = append(all, found{k, id, c.Order})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b found) int { return cmp.Compare(a.order, b.order) })
	for _, f := range all {
		t := m.tasks[f.id]
		if t == nil || !t.idle() || !f.k.has(t.ID) {
			continue
		}
		if slices.ContainsFunc(t.parents, func(parent uint64) bool { return t.pending[parent] && m.notifying[parent] != "" }) {
			continue // it has changed because it was notified of its parent's end, after the command
		}
		if at := t.unstartedBy(); at != 0 && at <= m.now {
			m.expire(t)
			continue
		}
		f.k.drop(t.ID)
		m.turn(f.k, t.ID)
	}
}

// removeFromSweeps removes a retried task from the sweeps that were to cancel its earlier
// generation.
func (m *Machine) removeFromSweeps(id uint64) {
	for _, k := range m.bulkOps {
		if k.sweep != nil && k.has(id) {
			k.drop(id)
			k.sweep.count(false)
		}
	}
}

// remaining lists what is left to following ticks.
func (m *Machine) remaining() (names []string) {
	for _, b := range m.batches {
		if b.Committed != 0 && b.made < b.Total {
			names = append(names, "records of a batch")
		}
	}
	for _, k := range m.bulkOps {
		names = append(names, []string{"a cancelled batch", "a bulk retry", "a sweep"}[k.kind])
	}
	if t := m.oldestWithWork(); t != nil {
		switch b := t.broadcast; {
		case b.cancelling:
			names = append(names, "cancelled targets")
		case b.reviving:
			names = append(names, "retried targets")
		default:
			names = append(names, "an audience")
		}
	}
	for _, s := range m.schedules {
		if s.replacedUpTo != 0 {
			names = append(names, "replaced tasks of a schedule")
		}
	}
	if len(m.notifying) > 0 {
		names = append(names, "children")
	}
	if len(m.reviews) > 0 || m.misplaced() != nil {
		names = append(names, "a cascade")
	}
	if len(m.retried) > 0 {
		names = append(names, "retried dependents")
	}
	return names
}
