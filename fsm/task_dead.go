package fsm

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Dead tasks stay in the table until retention removes them. They are grouped by queue, kind and
// the title of the error (package traceback). Below feature level 4, its Fingerprint takes the place of
// the title.

// DeadGroup is a group of dead tasks; a copy.
type DeadGroup struct {
	ID          uint64 // see GroupID
	Queue, Kind string
	Error       string // the title
	Count       int
	FirstAt     int64 // when the first of those that are still in the table died
	LastAt      int64
	Example     uint64 // the one that died last
	Message     string // its own error, or else the reason
}

// deadGroupIndex is a group in memory: an index over the tasks.
type deadGroupIndex struct {
	queue, kind string
	tasks       index.Sorted // by the time of death
	ids         index.IDSet
}

// deadTitle is DeadTitle at the table's feature level.
func (m *Machine) deadTitle(t *Task) string {
	if t.Error != "" && !m.atLevel(feature.ErrorTitles) {
		return Fingerprint(t.Error)
	}
	return record.DeadTitle(t)
}

// deadGroupID is Task.DeadGroup at the table's feature level.
func (m *Machine) deadGroupID(t *Task) uint64 { return GroupID(t.Queue, t.Kind, m.deadTitle(t)) }

// indexDeadTask updates the groups.
func (m *Machine) indexDeadTask(old, t *Task) {
	if old.State == Dead {
		m.dead.remove(old)
	}
	if t.State == Dead {
		m.dead.add(t, m.deadGroupID(t))
	}
}

// finishDeadRetries completes the bulk retries in progress, beyond the entry's budget. They refer to
// groups by id, so they cannot outlast regroupDead.
func (m *Machine) finishDeadRetries() {
	budget := m.budget
	m.budget = math.MaxInt32
	m.continueDeadRetries()
	m.budget = budget
}

// regroupDead moves every dead task to its group of feature level 4.
func (m *Machine) regroupDead() {
	for _, id := range m.dead.groupOfTask.Keys() {
		t, _ := m.tasks.Get(id)
		m.indexDeadTask(t, t)
	}
}

// matches reports whether a command applies to the group; what is unset matches all.
func (g *deadGroupIndex) matches(key uint64, c *fsmpb.RetryDead) bool {
	return (c.GetGroup() == 0 || c.GetGroup() == key) && (c.GetQueue() == "" || c.GetQueue() == g.queue) &&
		(c.Kind == nil || *c.Kind == g.kind)
}

// DeadGroups yields the groups that a RetryDead would retry, by id from after on.
func (m *Machine) DeadGroups(c *fsmpb.RetryDead, after uint64) iter.Seq[*DeadGroup] {
	return func(yield func(*DeadGroup) bool) {
		m.dead.groups.Ascend(after, func(key uint64, g *deadGroupIndex) bool {
			return key == after || !g.matches(key, c) || yield(m.viewDead(key, g))
		})
	}
}

func (m *Machine) viewDead(key uint64, g *deadGroupIndex) *DeadGroup {
	first, _ := g.tasks.First()
	last := g.tasks.Last()
	t, _ := m.tasks.Get(last.ID)
	return &DeadGroup{
		ID: key, Queue: g.queue, Kind: g.kind, Error: m.deadTitle(t), Count: g.tasks.Len(),
		FirstAt: first.At, LastAt: last.At, Example: last.ID, Message: cmp.Or(t.Error, t.Reason),
	}
}

// DeadBefore yields the dead tasks with id < before (0: from the newest) of the
// groups that a RetryDead would retry, newest id first.
func (m *Machine) DeadBefore(c *fsmpb.RetryDead, before uint64) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		m.dead.groupOfTask.Descend(before-1, func(id, key uint64) bool {
			if g, _ := m.dead.groups.Get(key); !g.matches(key, c) {
				return true
			}
			t, _ := m.tasks.Get(id)
			return yield(t)
		})
	}
}

// nextToRetry returns the group's first task that a bulk retry has not handled yet; its id is 0 if there
// is none.
func (g *deadGroupIndex) nextToRetry(r *fsmpb.DeadRetry) index.Key {
	for it := range g.tasks.From(index.Key{At: r.DoneAt, ID: r.DoneId + 1}) {
		if _, again := slices.BinarySearch(r.Again, it.ID); !again || it.At > r.Until {
			return it
		}
	}
	return index.Key{}
}

// retryDead starts the next generation of the matching dead tasks. The set of tasks is fixed at
// this log index: tasks that die later are not retried. A task stays dead if its queue is full or
// its unique key taken when it is handled, if its caller has gone on without it, or if it never started and a
// parent has failed. What exceeds the entry's budget is left to ticks.
func (m *Machine) retryDead(c *fsmpb.RetryDead) Result {
	r := Result{Outcome: Accepted}
	for g := range m.DeadGroups(c, 0) {
		r.Count += uint64(g.Count)
	}
	if r.Count == 0 {
		return r
	}
	if len(m.dead.retries) >= MaxDeadRetries {
		return Result{Outcome: RetriesFull}
	}
	m.dead.retries = append(m.dead.retries[:len(m.dead.retries):len(m.dead.retries)], &fsmpb.DeadRetry{What: c, Until: m.now})
	m.emit(Event{Kind: DeadRetried})
	m.continueDeadRetries()
	m.continueDependentRetries()
	return r
}

// continueDeadRetries continues bulk retries within the entry's budget. Each handles the tasks of
// a group in the order in which they died, and none twice: a retried task may be dead again at the
// very same time, as a broadcast without matching workers is.
func (m *Machine) continueDeadRetries() {
	for m.budget > 0 && len(m.dead.retries) > 0 {
		r := m.dead.retries[0]
		key, g := m.dead.nextGroup(r)
		if g == nil {
			m.dead.retries = m.dead.retries[1:]
			continue
		}
		next := &fsmpb.DeadRetry{What: r.What, Until: r.Until, Cursor: key, Again: r.Again, Full: r.Full}
		if key == r.Cursor {
			next.DoneAt, next.DoneId = r.DoneAt, r.DoneId
		}
		for m.budget > 0 {
			it := g.nextToRetry(next)
			if it.ID == 0 || it.At > r.Until {
				break
			}
			next.DoneAt, next.DoneId = it.At, it.ID
			t, _ := m.tasks.Get(it.ID)
			if m.retryInBulk(t, retryOptions{dependents: r.What.GetDependents()}, r, &next.Full) {
				if now, _ := m.tasks.Get(it.ID); now != nil && now.State == Dead && now.FinishedAt <= r.Until && now.Generation != t.Generation {
					i, _ := slices.BinarySearch(next.Again, it.ID)
					next.Again = slices.Insert(slices.Clip(next.Again), i, it.ID)
				}
				continue
			}
			m.budget--
		}
		if !proto.Equal(next, r) {
			m.dead.retries = append([]*fsmpb.DeadRetry{next}, m.dead.retries[1:]...)
		}
	}
}
