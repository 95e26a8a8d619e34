package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// The indexes are functions of the records: put and drop update them, Restore rebuilds them with
// the same code, and tests compare them with a recount.

// put stores t in place of old (nil: a new task). Every change of a task goes through here, and
// each costs one transition. Callers that change ended tasks also call retain or retention.indexQueue for
// the queue.
func (m *Machine) put(q *queueState, old, t *Task) {
	m.tasks.Set(t.ID, t)
	m.afterTaskChange(q, old, t)
}

// afterTaskChange is put for a change that the table of tasks has already.
func (m *Machine) afterTaskChange(q *queueState, old, t *Task) {
	m.budget--
	if old != nil && old.Fence == 0 && t.Fence == 0 { // a task with an attempt is in memory anyway
		m.spendOnSize(old)
		if old.State != t.State { // not for each arrival, which mostly finds the history in memory
			m.spendOnHistory(old)
		}
	}
	m.rehash(old, t)
	m.reindex(q, old, t)
	if len(m.blobs.byAttempt) > 0 && old != nil && old.Fence != t.Fence && !(base.Mutated("S49") && t.State == Ready) {
		m.blobs.releaseUploads(old.Fence)
	}
}

// bytesPerTransition makes the budget of an entry worth 16 MiB of payloads and results.
const bytesPerTransition = 4 << 10

// A task with a summary must cost the same budget as its stand-in.
const _ = uint(bytesPerTransition - record.MaxSummarizedBytes)

// spendOnSize charges for a task that may have been read from disk, and stays in memory until the entry is applied.
func (m *Machine) spendOnSize(t *Task) {
	if n := (len(t.Payload) + len(t.Result)) / bytesPerTransition; n > 0 && t.Target() == nil { // targets share a payload
		m.spendBudget(n)
	}
}

// spendOnHistory is spendOnSize for the steps and waits of a task.
func (m *Machine) spendOnHistory(t *Task) {
	if s := t.Steps(); s.Len() > 0 && m.atLevel(feature.LongHistories) {
		m.spendBudget(s.Size()/bytesPerTransition + s.Len()/partsPerTransition)
	}
}

// exchangeTask stores t in place of old, which has another queue, other options, other extras or another
// payload. Both are unfinished. They have the same attempt, waits and parents, and in a batch the same state.
func (m *Machine) exchangeTask(old, t *Task) {
	from, q := m.queueStates[old.Queue], m.queueStates[t.Queue]
	m.budget--
	m.spendOnSize(old)
	m.spendOnHistory(old)
	m.tasks.Set(t.ID, t)
	m.hashSum -= old.Hash()
	m.rehash(nil, t)

	from.counts[old.State]--
	q.counts[t.State]++
	from.liveBytes -= m.liveBytes(old)
	q.liveBytes += m.liveBytes(t)
	q.countChildTask(t, 1)
	from.countChildTask(old, -1)
	from.unindexReady(old)
	q.indexReady(&record.Absent, t)
	m.dueIndexFor(old).remove(old.NextDeadline(), t.ID)
	m.dueIndexFor(t).add(t.NextDeadline(), t.ID)
	m.searchIndex.Remove(&from.ids, old)
	m.searchIndex.Update(&q.ids, &record.Absent, t)
	m.searchIndex.ChangeLabels(old, t, m.labelTerms)
	m.indexBlobs(old, t)
}

// drop removes the record of an ended task.
func (m *Machine) drop(q *queueState, t *Task) {
	m.spendOnSize(t)
	m.spendOnHistory(t)
	m.tasks.Delete(t.ID)
	m.hashSum -= t.Hash()
	q.counts[t.State]--
	if !t.Extras.IsPlain() {
		m.broadcasts.removeTask(t)
		m.uniqueKeys.removeTask(t)
		m.dependencies.indexCancelled(wasCancelledWithParent(t), false, t)
	}
	m.indexRetained(q, t, &record.Absent)
	if t.State == Dead {
		m.dead.remove(t)
		q.unindexReady(t)
	}
	m.searchIndex.Remove(&q.ids, t)
	m.searchIndex.RemoveLabels(t.ID)
	if !t.Extras.IsPlain() {
		m.countTrimmedInBatch(t)
		m.indexPins(t, &record.Absent)
		m.dependencies.indexNeededParents(t, &record.Absent)
		m.onDeferredChildDeleted(t)
		m.indexBlobs(t, &record.Absent)
	}
	if t.State != Succeeded {
		m.markParentLost(t.ID)
	}
}

// reindex updates counters and indexes from old (nil: absent) to t.
func (m *Machine) reindex(q *queueState, old, t *Task) {
	if old == nil {
		old = &record.Absent
		m.searchIndex.AddLabels(t.ID, t.Labels(), m.labelTerms)
	}
	if old.State != t.State {
		q.counts[t.State]++
		if old != &record.Absent {
			q.counts[old.State]--
		}
	}
	q.liveBytes += m.liveBytes(t) - m.liveBytes(old)
	if !t.Extras.IsPlain() {
		m.uniqueKeys.indexTask(old, t)
	}
	if !t.Extras.IsPlain() && (t.Extras.Broadcast != nil || t.Extras.Target != nil) {
		m.queueStates[t.Queue].countBroadcasts(old, t)
		m.broadcasts.indexTask(old, t)
	}
	if t.Target() == nil {
		q.indexReady(old, t)
	}
	if oldDue, newDue := old.NextDeadline(), t.NextDeadline(); oldDue != newDue || (old.State == Running) != (t.State == Running) {
		m.dueIndexFor(old).remove(oldDue, t.ID)
		m.dueIndexFor(t).add(newDue, t.ID)
	}
	m.sessions.indexHeld(old, t)
	if old.Redeemable != t.Redeemable {
		m.sessions.indexLost(old, t)
	}
	if old.State.Terminal() || t.State.Terminal() {
		m.indexRetained(q, old, t)
	}
	if old.State == Dead || t.State == Dead {
		m.indexDeadTask(old, t)
	}
	m.searchIndex.Update(&q.ids, old, t)
	if !t.Extras.IsPlain() {
		q.countChildTask(t, 1)
		q.countChildTask(old, -1)
		m.indexExtras(old, t)
	}
}

// indexExtras updates the indexes that only few tasks are in.
func (m *Machine) indexExtras(old, t *Task) {
	if t.Extras.Batch != 0 && old.State != t.State {
		m.batches.indexTask(old, t)
	}
	m.schedules.indexTask(old, t)
	m.childTasks.indexTask(old, t)
	m.admission.indexTask(old, t)
	m.sessions.indexReserved(old, t)
	m.indexPins(old, t)
	m.indexBlobs(old, t)
	m.dependencies.indexNeededParents(old, t)
	m.dependencies.indexCancelled(wasCancelledWithParent(old), wasCancelledWithParent(t), t)
	if old.IsBlocked() && !t.IsBlocked() {
		delete(m.dependencies.pendingParents, t.ID)
	}
}

// dueIndex is a list of tasks or batches by when a tick must look at them.
type dueIndex struct {
	index.Sorted
	loading *dueTimeSorter // while a snapshot is read
}

// dueIndexFor returns the index that t is in.
func (m *Machine) dueIndexFor(t *Task) *dueIndex {
	if t.State == Running {
		return &m.timeouts
	}
	return &m.due
}

// add adds a due time; 0 means none.
func (x *dueIndex) add(at int64, id uint64) {
	switch {
	case at == 0:
	case x.loading != nil:
		x.loading.add(at, id)
	default:
		x.Sorted.Add(index.Key{At: at, ID: id})
	}
}

func (x *dueIndex) remove(at int64, id uint64) {
	if at != 0 {
		x.Sorted.Remove(index.Key{At: at, ID: id})
	}
}

// move changes the due time of an id, which its owner remembers in at.
func (x *dueIndex) move(id uint64, at *int64, to int64) {
	if *at != to {
		x.remove(*at, id)
		x.add(to, id)
		*at = to
	}
}

// next returns the earliest due time, or 0.
func (x *dueIndex) next() int64 {
	if first, ok := x.First(); ok {
		return first.At
	}
	return 0
}

// firstAfter returns the earliest that is due after a time.
func (x *dueIndex) firstAfter(at int64) (index.Key, bool) {
	if at <= 0 {
		return x.First()
	}
	return x.Next(index.Key{At: at + 1})
}

// dueKind is what a name in the index of due names is due for.
type dueKind uint8

const (
	dueQueue    dueKind = iota + 1 // retention has records to remove
	dueWorker                      // a worker has had no session for long
	dueRequest                     // a request id has expired
	dueClient                      // a client is idle
	dueToken                       // a queue has a token again
	dueSchedule                    // a schedule has older tasks left to cancel
)

// dueName is a due time of a record whose key is a name.
type dueName struct {
	at   int64
	kind dueKind
	name string
}

func (a dueName) before(b dueName) bool {
	if a.at != b.at {
		return a.at < b.at
	}
	if a.kind != b.kind {
		return a.kind < b.kind
	}
	return a.name < b.name
}

// setNameDue changes a name's due time; 0 means none.
func (m *Machine) setNameDue(kind dueKind, name string, oldTime, newTime int64) {
	updateDueName(m.dueNames, kind, name, oldTime, newTime)
}

func updateDueName(names ordered.Set[dueName], kind dueKind, name string, oldTime, newTime int64) {
	if oldTime == newTime {
		return
	}
	if oldTime != 0 {
		names.Delete(dueName{oldTime, kind, name})
	}
	if newTime != 0 {
		names.Set(dueName{newTime, kind, name})
	}
}

// nextDueName returns the name that is due next.
func (m *Machine) nextDueName() (dueName, bool) {
	next, ok := m.dueNames.Min()
	if q, found := m.retention.nextDue(); found && (!ok || q.before(next)) {
		return q, true
	}
	return next, ok
}

func newDueNames() ordered.Set[dueName] {
	return ordered.NewSet(dueName.before)
}
