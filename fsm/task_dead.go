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

// Dead tasks stay in the state until retention removes them. They are grouped by queue, kind and
// the title of their error (package traceback). Below feature level 4, the error's Fingerprint is
// used instead of the title. Below level 7, titles have no status codes.

// DeadGroup is a summary of one group of dead tasks. It is a copy that the caller owns.
type DeadGroup struct {
	ID          uint64 // a hash of Queue, Kind and Error (see GroupID)
	Queue, Kind string
	// Error is the one-line summary that the errors of the group's tasks have in common (see
	// traceback.Title).
	Error string
	Count int
	// FirstAt is the earliest time of death among the group's tasks that retention has not removed.
	FirstAt int64
	LastAt  int64
	Example uint64 // the id of the task that died last
	Message string // the example's error, or its reason if it has no error
}

// deadGroupIndex indexes the tasks of one group of dead tasks.
type deadGroupIndex struct {
	queue, taskKind string
	tasks           index.Sorted // ordered by time of death
	ids             index.IDSet
}

// deadTitle returns the text by which a Dead task is grouped: a one-line summary of its error, or
// its reason if it has no error. The summary depends on the feature level.
func (m *Machine) deadTitle(t *Task) string {
	switch {
	case m.atLevel(feature.ErrorStatuses):
		return record.DeadTitle(t)
	case m.atLevel(feature.ErrorTitles) || t.Error == "":
		return record.DeadTitleWithoutStatus(t)
	}
	return Fingerprint(t.Error)
}

// deadGroupID is like Task.DeadGroup, but follows the rules of the state's feature level.
func (m *Machine) deadGroupID(t *Task) uint64 {
	if m.atLevel(feature.ErrorStatuses) {
		return t.DeadGroup()
	}
	return record.HashTexts(t.Queue, t.Kind, m.deadTitle(t))
}

// ErrorGroup returns the id of the error group of a task that is Dead or waits for a retry, and 0
// for any other task.
func (m *Machine) ErrorGroup(t *Task) uint64 {
	switch {
	case t.State == Dead:
		return m.deadGroupID(t)
	case t.ScheduledFor() == ForRetry:
		return t.RetryGroup()
	}
	return 0
}

// indexDeadTask updates the groups of dead tasks when t replaces old.
func (m *Machine) indexDeadTask(old, t *Task) {
	if old.State == Dead {
		m.deadLetters.remove(old)
	}
	if t.State == Dead {
		m.deadLetters.add(t, m.deadGroupID(t))
	}
}

// finishDeadRetries completes the bulk retries in progress, ignoring the limit on the work per log
// entry. They refer to groups of dead tasks by id, so they must finish before regroupDead changes
// those ids.
func (m *Machine) finishDeadRetries() {
	budget := m.workBudget
	m.workBudget = math.MaxInt32
	m.continueDeadRetries()
	m.workBudget = budget
}

// regroupDead reassigns every dead task to a group. It runs on the upgrade to a feature level that
// changes deadTitle.
func (m *Machine) regroupDead() {
	for _, id := range m.deadLetters.groupOfTask.Keys() {
		t, _ := m.tasks.Get(id)
		m.indexDeadTask(t, t)
	}
}

// matches reports whether the command c selects the group. Unset fields match all groups.
func (g *deadGroupIndex) matches(key uint64, c *fsmpb.RetryDead) bool {
	return (c.GetGroup() == 0 || c.GetGroup() == key) && (c.GetQueue() == "" || c.GetQueue() == g.queue) &&
		(c.Kind == nil || *c.Kind == g.taskKind)
}

// DeadGroups yields the groups that c would retry and whose id is greater than after, in id order.
func (m *Machine) DeadGroups(c *fsmpb.RetryDead, after uint64) iter.Seq[*DeadGroup] {
	return func(yield func(*DeadGroup) bool) {
		m.deadLetters.groups.Ascend(after, func(key uint64, g *deadGroupIndex) bool {
			return key == after || !g.matches(key, c) || yield(m.summarizeDeadGroup(key, g))
		})
	}
}

func (m *Machine) summarizeDeadGroup(key uint64, g *deadGroupIndex) *DeadGroup {
	first, _ := g.tasks.First()
	last := g.tasks.Last()
	t, _ := m.tasks.Get(last.ID)
	return &DeadGroup{
		ID: key, Queue: g.queue, Kind: g.taskKind, Error: m.deadTitle(t), Count: g.tasks.Len(),
		FirstAt: first.At, LastAt: last.At, Example: last.ID, Message: cmp.Or(t.Error, t.Reason),
	}
}

// DeadBefore yields the dead tasks of the groups that c would retry, highest id first. It starts
// below the id before, or at the newest task if before is 0.
func (m *Machine) DeadBefore(c *fsmpb.RetryDead, before uint64) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		m.deadLetters.groupOfTask.Descend(before-1, func(id, key uint64) bool {
			if g, _ := m.deadLetters.groups.Get(key); !g.matches(key, c) {
				return true
			}
			t, _ := m.tasks.Get(id)
			return yield(t)
		})
	}
}

// nextToRetry returns the group's first task that the bulk retry r has not handled yet. The
// returned id is 0 if there is none.
func (g *deadGroupIndex) nextToRetry(r *fsmpb.DeadRetry) index.Key {
	for it := range g.tasks.From(index.Key{At: r.DoneAt, ID: r.DoneId + 1}) {
		if _, again := slices.BinarySearch(r.Again, it.ID); !again || it.At > r.Until {
			return it
		}
	}
	return index.Key{}
}

// retryDead applies a RetryDead command, which retries the matching dead tasks. The set of tasks is
// fixed at this log index, so tasks that die later are not retried. Ticks continue the work that
// exceeds the log entry's budget.
//
// A task stays dead if any of the following is true when the retry reaches it:
//   - Its queue is full.
//   - Its unique key is taken, or a later task has had it.
//   - It never started, and has expired.
//   - It is a child task, and its workflow has continued without it.
//   - It never started, and a task that it depends on has failed.
func (m *Machine) retryDead(c *fsmpb.RetryDead) Result {
	r := Result{Outcome: Accepted}
	for g := range m.DeadGroups(c, 0) {
		r.Count += uint64(g.Count)
	}
	if r.Count == 0 {
		return r
	}
	if len(m.deadLetters.retries) >= MaxDeadRetries {
		return Result{Outcome: RetriesFull}
	}
	m.deadLetters.retries = append(m.deadLetters.retries[:len(m.deadLetters.retries):len(m.deadLetters.retries)], &fsmpb.DeadRetry{What: c, Until: m.now})
	m.emit(Event{Kind: DeadRetried})
	m.continueDeadRetries()
	m.continueDependentRetries()
	return r
}

// continueDeadRetries continues the bulk retries of dead tasks, within the log entry's work budget.
// Within each group of tasks with the same error, it retries the tasks in the order in which they
// died.
//
// A retried task can die again at the same timestamp, such as a broadcast that no worker matches.
// DeadRetry.Again lists those tasks, so that none is retried twice.
func (m *Machine) continueDeadRetries() {
	for m.workBudget > 0 && len(m.deadLetters.retries) > 0 {
		r := m.deadLetters.retries[0]
		key, g := m.deadLetters.nextGroupToRetry(r)
		if g == nil {
			m.deadLetters.retries = m.deadLetters.retries[1:]
			continue
		}
		next := &fsmpb.DeadRetry{What: r.What, Until: r.Until, Cursor: key, Again: r.Again, Full: r.Full}
		if key == r.Cursor {
			next.DoneAt, next.DoneId = r.DoneAt, r.DoneId
		}
		for m.workBudget > 0 {
			it := g.nextToRetry(next)
			if it.ID == 0 || it.At > r.Until {
				break
			}
			next.DoneAt, next.DoneId = it.At, it.ID
			t, _ := m.tasks.Get(it.ID)
			if m.retryInBulk(t, retryOptions{retryDependents: r.What.GetDependents()}, r, &next.Full) {
				if now, _ := m.tasks.Get(it.ID); now != nil && now.State == Dead && now.FinishedAt <= r.Until && now.Generation != t.Generation {
					i, _ := slices.BinarySearch(next.Again, it.ID)
					next.Again = slices.Insert(slices.Clip(next.Again), i, it.ID)
				}
				continue
			}
			m.workBudget--
		}
		if !proto.Equal(next, r) {
			m.deadLetters.retries = append([]*fsmpb.DeadRetry{next}, m.deadLetters.retries[1:]...)
		}
	}
}
