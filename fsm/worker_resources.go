package fsm

import (
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A session may have amounts of resources, such as GPUs, bytes of memory or licences. Each task
// holds the amounts that it needs from the start of an attempt until its end, so that the tasks
// that run concurrently in a session always fit.

// MaxAmounts is the maximum number of distinct resources that a task may need, or a session may
// have.
const MaxAmounts = 8

// ClearAfter is how long smaller tasks may overtake a task that is first in its queue but needs
// more resources than are free. After that, one session at a time keeps its resources free until
// the task fits.
const ClearAfter = Minute

// shouldReserveResources reports whether the session must get no tasks that need resources, so that
// a large task will eventually fit. Tasks that need no resources still start. All of the following
// must hold:
//   - The large task comes before every task that needs resources and fits now.
//   - It has waited for ClearAfter.
//   - The session already reserves resources, or a smaller task fits and no other session of the
//     large task's queue reserves any.
//
// This is the rule below feature level 4. For later levels, see worker_reservation.go.
func (m *Machine) shouldReserveResources(s *sessionState, heads []queueNextTasks) bool {
	var fits, large taskCandidate
	for i := range heads {
		h := &heads[i]
		if c := (taskCandidate{h.queue, h.nextWithinFreeResources, h.indexInSession}); h.nextWithinFreeResources.ID != 0 && m.startsBefore(s, c, fits) {
			fits = c
		}
		if c := (taskCandidate{h.queue, h.nextExceedingFreeResources, h.indexInSession}); h.nextExceedingFreeResources.ID != 0 && m.startsBefore(s, c, large) {
			large = c
		}
	}
	if large.queue == nil || m.eligibleSince(large.queue, large.task) > m.now-ClearAfter || !m.startsBefore(s, large, fits) {
		return false
	}
	return s.rec.MakesRoom || (fits.queue != nil && !m.sessions.isReservingResourcesFor(large.queue))
}

// reservationSetting specifies whether a session keeps resources free for a large task and, from
// feature level 4 on, for which task.
type reservationSetting struct {
	on   bool
	task uint64
}

func (m *Machine) setReservation(s *sessionState, to reservationSetting) {
	m.setReservedTask(s, to.task)
	on := to.on
	if s.rec.MakesRoom == on {
		return
	}
	m.sessions.edit(s).MakesRoom = on
	if on {
		m.sessions.sessionsReservingResources.Set(s.rec.ID, s)
	} else {
		m.sessions.sessionsReservingResources.Delete(s.rec.ID)
	}
}

// HasAmounts reports whether the session's process has declared exactly these resources.
func (s *Session) HasAmounts(has []*fsmpb.Amount) bool {
	return slices.Equal(s.Has, record.AmountsFromProto(has))
}

// setSessionResources sets a session's resources, and recounts the amounts that its attempts use.
func (m *Machine) setSessionResources(s *sessionState, has []Amount) {
	if len(has)+len(s.rec.Has) == 0 {
		return
	}
	m.sessions.edit(s).Has = has
	s.resourceUseByAttempts = make([]uint64, len(has))
	for _, id := range s.taskIDByFence.Tasks() {
		t, _ := m.tasks.Get(id)
		s.acquireResources(t.Needs())
	}
}

// StuckNeeds holds the resources of an attempt whose handler has not returned. The handler keeps
// them, as it keeps its slot.
type StuckNeeds struct {
	Fence uint64
	Needs []Amount
	GPUs  GPUs
}

// withholdStuckCapacity takes the slots of the session's stuck handlers out of use. Those handlers
// keep running although their attempts are no longer valid. fences holds their fencing tokens.
//
// It also records the resources that those handlers still use. For a newly reported handler, it
// copies them from the task. The session still holds that task, because a worker reports a stuck
// handler before the session has to give up the attempt.
func (m *Machine) withholdStuckCapacity(s *sessionState, fences []uint64) {
	var stuck []StuckNeeds
	for _, fence := range fences {
		if id, held := s.taskIDByFence.Get(fence); held {
			if t, _ := m.tasks.Get(id); len(t.Needs()) > 0 {
				stuck = append(stuck, StuckNeeds{fence, t.Needs(), t.GPUs()})
			}
		} else if i := slices.IndexFunc(s.rec.Keeps, func(k StuckNeeds) bool { return k.Fence == fence }); i >= 0 {
			stuck = append(stuck, s.rec.Keeps[i])
		}
	}
	rec := m.sessions.edit(s)
	rec.Stuck, rec.Keeps = fences, stuck
}

// usedAmount returns how much of the session's i-th resource is in use. That includes the use by
// handlers that keep running although their attempts are no longer valid.
func (s *sessionState) usedAmount(i int) uint64 {
	stuck := s.amountUsedByStuckHandlers(i)
	return s.resourceUseByAttempts[i] + min(stuck, math.MaxUint64-s.resourceUseByAttempts[i])
}

// amountUsedByStuckHandlers returns how much of the session's i-th resource is used by handlers
// that keep running although the session no longer holds their attempts.
func (s *sessionState) amountUsedByStuckHandlers(i int) (n uint64) {
	for _, k := range s.rec.Keeps {
		if _, held := s.taskIDByFence.Get(k.Fence); held {
			continue
		}
		for _, a := range k.Needs {
			if a.Name == s.rec.Has[i].Name {
				n += min(a.N, math.MaxUint64-n)
			}
		}
	}
	return n
}

func (s *sessionState) usedAmounts() []uint64 {
	if len(s.resourceUseByAttempts) == 0 {
		return nil
	}
	out := make([]uint64, len(s.resourceUseByAttempts))
	for i := range out {
		out[i] = s.usedAmount(i)
	}
	return out
}

// acquireResources marks needs as used.
func (s *sessionState) acquireResources(needs []Amount) {
	for _, a := range needs {
		if i := s.resourceIndex(a.Name); i >= 0 {
			s.resourceUseByAttempts[i] += a.N
		}
	}
}

// releaseResources undoes acquireResources.
func (s *sessionState) releaseResources(needs []Amount) {
	for _, a := range needs {
		if i := s.resourceIndex(a.Name); i >= 0 {
			s.resourceUseByAttempts[i] -= a.N
		}
	}
}

func (s *sessionState) resourceIndex(name string) int {
	return slices.IndexFunc(s.rec.Has, func(a Amount) bool { return a.Name == name })
}

// canEverFit reports whether the session has enough resources for these needs once all its attempts
// have finished. Resources do not count as available if a stuck handler uses them, which is one
// that keeps running after its attempt.
func (s *sessionState) canEverFit(needs []Amount) bool {
	return !slices.ContainsFunc(needs, func(a Amount) bool {
		i := s.resourceIndex(a.Name)
		return i < 0 || s.rec.Has[i].N < a.N || (len(s.rec.Keeps) > 0 && s.rec.Has[i].N-a.N < s.amountUsedByStuckHandlers(i))
	})
}

// countFitting returns how many tasks with these needs fit into the free resources, up to limit.
func (s *sessionState) countFitting(needs []Amount, limit int) int {
	n := uint64(max(limit, 0))
	for _, a := range needs {
		i := s.resourceIndex(a.Name)
		if i < 0 {
			return 0
		}
		has, taken := s.rec.Has[i].N, s.usedAmount(i)
		// The use can exceed the total if the worker has reconnected and declared a smaller amount.
		if has <= taken {
			return 0
		}
		n = min(n, (has-taken)/a.N)
	}
	return int(n)
}
