package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// deadLetterTable groups the Dead tasks, and holds the bulk retries of these groups.
type deadLetterTable struct {
	// retries lists the bulk retries in progress, oldest first. Snapshots share the slice, so it
	// must be replaced instead of modified.
	retries []*fsmpb.DeadRetry

	// groups holds the groups of dead tasks, keyed by GroupID. This field and the next are derived
	// from the tasks.
	groups      ordered.Map[uint64, *deadGroupIndex]
	groupOfTask ordered.Map[uint64, uint64] // maps the ID of each dead task to its GroupID
}

func newDeadLetterTable() deadLetterTable {
	return deadLetterTable{
		groups:      ordered.NewMap[uint64, *deadGroupIndex](),
		groupOfTask: ordered.NewMap[uint64, uint64](),
	}
}

// snapshot adds the bulk retries to meta.
func (x *deadLetterTable) snapshot(meta *fsmpb.Meta) { meta.DeadRetries = x.retries }

// loadMeta loads the bulk retries from meta.
func (x *deadLetterTable) loadMeta(meta *fsmpb.Meta) { x.retries = meta.DeadRetries }

// hasWork reports whether ticks have to continue a bulk retry.
func (x *deadLetterTable) hasWork() bool { return len(x.retries) > 0 }

// add adds a Dead task to the group whose ID is key.
func (x *deadLetterTable) add(t *Task, key uint64) {
	g, ok := x.groups.Get(key)
	if !ok {
		g = &deadGroupIndex{queue: t.Queue, taskKind: t.Kind}
		x.groups.Set(key, g)
	}
	g.tasks.Add(index.Key{At: t.FinishedAt, ID: t.ID})
	g.ids.Add(t.ID)
	x.groupOfTask.Set(t.ID, key)
}

// remove removes a Dead task from its group.
func (x *deadLetterTable) remove(t *Task) {
	key, _ := x.groupOfTask.Get(t.ID)
	g, _ := x.groups.Get(key)
	g.tasks.Remove(index.Key{At: t.FinishedAt, ID: t.ID})
	g.ids.Remove(t.ID)
	if g.tasks.Len() == 0 {
		x.groups.Delete(key)
	}
	x.groupOfTask.Delete(t.ID)
}

// nextGroupToRetry returns the first group that a bulk retry still has tasks in, or nil.
func (x *deadLetterTable) nextGroupToRetry(r *fsmpb.DeadRetry) (key uint64, found *deadGroupIndex) {
	x.groups.Ascend(r.Cursor, func(k uint64, g *deadGroupIndex) bool {
		from := r
		if k != r.Cursor {
			from = &fsmpb.DeadRetry{Until: r.Until, Again: r.Again}
		}
		if first := g.nextToRetry(from); g.matches(k, r.What) && first.ID != 0 && first.At <= r.Until {
			key = k
			found = g
		}
		return found == nil
	})
	return key, found
}
