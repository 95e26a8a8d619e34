package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A worker can report that its own machine may have caused a failure. The task then avoids that
// session, as long as another session could run it (S47). Otherwise a broken worker, whose slots
// are always free, would take every retry. Ready tasks of one class that avoid the same sessions
// form a pool.

const (
	maxAvoidedSessions = 32 // per task
	// maxAvoidingPools keeps many failures on many workers from slowing down the choice of a queue's next task.
	maxAvoidingPools = 256
)

// avoidedSessions lists the sessions that the tasks of a pool avoid, with the class of those tasks.
type avoidedSessions struct {
	sessions []uint64
	class    Class // always has Steps set, because a ready task can gain steps
}

func avoidedSessionsOf(t *Task) avoidedSessions {
	class := t.Class()
	class.Steps, class.Blobs = true, false
	return avoidedSessions{t.Extras.Avoids, class}
}

// poolKey returns the key of t's pool, or "" for the unrestricted pool.
func poolKey(t *Task) string {
	x := t.Extras
	switch {
	case x.IsPlain():
		return ""
	case len(x.Avoids) == 0:
		return x.PoolName()
	}
	key := []byte{0x81, 0, byte(len(x.Avoids))} // no pool name starts with these bytes
	for _, id := range x.Avoids {
		key = binary.AppendUvarint(key, id)
	}
	return string(Label{Key: t.Kind, Value: t.Program}.Append(key)) + x.PoolName()
}

// avoidSession makes t, a draft of a running task, avoid its current session. It reports whether t
// did not avoid that session before, and another session could run t.
func (m *Machine) avoidSession(q *queueState, t *Task) bool {
	if t.State != Running || t.Target() != nil || q.avoidingPools >= maxAvoidingPools {
		return false
	}
	x := t.EditExtras()
	i, alreadyAvoided := slices.BinarySearch(x.Avoids, t.Session)
	if alreadyAvoided || len(x.Avoids) == maxAvoidedSessions {
		return false
	}
	x.Avoids = slices.Insert(slices.Clone(x.Avoids), i, t.Session)
	return q.hasOtherSession(m.sessions.states[t.Session], avoidedSessionsOf(t), x.Require, x.Needs)
}

// shouldSkipSession reports whether tasks with the avoidance a wait for a session other than s.
func (q *queueState) shouldSkipSession(s *sessionState, a avoidedSessions, require []Label, needs []Amount) bool {
	return slices.Contains(a.sessions, s.rec.ID) && q.hasOtherSession(s, a, require, needs) && !base.Mutated("S47")
}

func (q *queueState) hasOtherSession(avoided *sessionState, a avoidedSessions, require []Label, needs []Amount) bool {
	a.class.Blobs = avoided.rec.Blobs        // a ready task can also gain blobs
	for id, s := range q.m.sessions.states { // order-free: any matching session gives the same result
		if s.takesTasks() && !slices.Contains(a.sessions, id) && s.couldRun(a.class, require, needs) &&
			slices.ContainsFunc(s.rec.Queues, func(served QueueWeight) bool { return served.Queue == q.rec.name }) {
			return true
		}
	}
	return false
}
