package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A worker can report that its own machine may have caused a failure. The task then avoids that
// worker's session, as long as another session could run it (S47). Otherwise a broken worker, whose
// slots are always free, would take every retry.
//
// A queue groups its ready tasks into pools by the labels and resources that they require. Tasks
// that avoid sessions get separate pools. All tasks of such a pool avoid the same sessions, have
// the same kind and, if they are commands, run the same program.

const (
	// maxAvoidedSessions is the maximum number of sessions that one task avoids.
	maxAvoidedSessions = 32
	// maxPoolsWithAvoidedSessions is the number of pools (groups of ready tasks) with avoided sessions at
	// which a queue stops recording further sessions to avoid. Without this limit, many failures on
	// many workers would slow down the choice of the queue's next task.
	maxPoolsWithAvoidedSessions = 256
)

// sessionAvoidance lists the sessions that a group of ready tasks avoids, and the capabilities that
// another session needs to run those tasks.
type sessionAvoidance struct {
	avoidedSessionIDs []uint64
	// requiredCapabilities holds the capabilities that a worker needs to run the tasks. Its Steps
	// field is always set, because a task can gain workflow steps while it is ready.
	requiredCapabilities Class
}

func sessionAvoidanceOf(t *Task) sessionAvoidance {
	class := t.Class()
	class.Steps = true
	class.Blobs = false
	class.Compensation = false
	return sessionAvoidance{t.Extras.Avoids, class}
}

// poolKey returns the key of t's pool: the group of ready tasks that require the same labels and
// resources and avoid the same sessions. It returns "" for a task without such restrictions.
func poolKey(t *Task) string {
	x := t.Extras
	switch {
	case x.IsPlain():
		return ""
	case len(x.Avoids) == 0:
		return x.PoolName()
	}
	// The prefix keeps these keys distinct from those that PoolName returns.
	key := []byte{0x81, 0, byte(len(x.Avoids))}
	for _, id := range x.Avoids {
		key = binary.AppendUvarint(key, id)
	}
	return string(Label{Key: t.Kind, Value: t.Program}.Append(key)) + x.PoolName()
}

// avoidCurrentSessionOnRetry adds the current session of a running task to the sessions that the task avoids. It
// reports whether the session was newly added and another session could run the task. t must be a
// copy of the stored task.
func (m *Machine) avoidCurrentSessionOnRetry(q *queueState, t *Task) bool {
	if t.State != Running || t.Target() != nil || q.poolsAvoidingSessionsCount >= maxPoolsWithAvoidedSessions {
		return false
	}
	x := t.EditExtras()
	i, alreadyAvoided := slices.BinarySearch(x.Avoids, t.Session)
	if alreadyAvoided || len(x.Avoids) == maxAvoidedSessions {
		return false
	}
	x.Avoids = slices.Insert(slices.Clone(x.Avoids), i, t.Session)
	return q.hasAlternativeSession(m.sessions.statesByID[t.Session], sessionAvoidanceOf(t), x.Require, x.Needs)
}

// shouldSkipSession reports whether the session s must not get the ready tasks that a, require and
// needs describe. That is the case if those tasks avoid s, and a session that they do not avoid
// could run them.
func (q *queueState) shouldSkipSession(s *sessionState, a sessionAvoidance, require []Label, needs []Amount) bool {
	return slices.Contains(a.avoidedSessionIDs, s.rec.ID) && q.hasAlternativeSession(s, a, require, needs) && !base.Mutated("S47")
}

// hasAlternativeSession reports whether the queue has a session that could run the described tasks,
// and that they do not avoid.
func (q *queueState) hasAlternativeSession(avoided *sessionState, a sessionAvoidance, require []Label, needs []Amount) bool {
	// A task can gain blobs while it is ready. If the avoided session supports blobs, the
	// alternative must therefore support them too. The same holds for compensations.
	a.requiredCapabilities.Blobs = avoided.rec.Blobs
	a.requiredCapabilities.Compensation = avoided.rec.Compensates
	for id, s := range q.m.sessions.statesByID { // order-free: any matching session gives the same result
		if s.takesTasks() && !slices.Contains(a.avoidedSessionIDs, id) && s.couldRun(a.requiredCapabilities, require, needs) &&
			slices.ContainsFunc(s.rec.Queues, func(served QueueWeight) bool { return served.Queue == q.rec.name }) {
			return true
		}
	}
	return false
}
