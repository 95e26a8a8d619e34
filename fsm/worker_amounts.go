package fsm

import (
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A session may have amounts: cards, bytes of memory, licences. Each task takes what it needs of them
// from its start until its attempt has ended, so that what runs in a session at once always fits.

// MaxAmounts is how many names a task may need, and a session may have.
const MaxAmounts = 8

// ClearAfter is how long smaller tasks may start before one that is first but does not fit. Then one
// session at a time is cleared for it.
const ClearAfter = Minute

// shouldMakeRoom is the rule before level 4 (see worker_reservation.go). It reports whether the session
// gets no tasks that need amounts, so that a large one will fit: that one is first and has waited for
// long, and no other session of its queue does the same. The tasks that need nothing go on.
func (m *Machine) shouldMakeRoom(s *sessionState, heads []queueHead) bool {
	var fits, large taskCandidate
	for i := range heads {
		h := &heads[i]
		if c := (taskCandidate{h.queue, h.fitting, h.index}); h.fitting.ID != 0 && m.startsBefore(s, c, fits) {
			fits = c
		}
		if c := (taskCandidate{h.queue, h.tooLarge, h.index}); h.tooLarge.ID != 0 && m.startsBefore(s, c, large) {
			large = c
		}
	}
	if large.queue == nil || m.eligibleSince(large.queue, large.task) > m.now-ClearAfter || !m.startsBefore(s, large, fits) {
		return false
	}
	return s.rec.MakesRoom || fits.queue != nil && !m.sessions.isMakingRoomFor(large.queue)
}

// roomTarget is whether a session makes room and, from level 4 on, for which task.
type roomTarget struct {
	on   bool
	task uint64
}

func (m *Machine) setMakesRoom(s *sessionState, to roomTarget) {
	m.setRoomFor(s, to.task)
	on := to.on
	if s.rec.MakesRoom == on {
		return
	}
	m.sessions.edit(s).MakesRoom = on
	if on {
		m.sessions.makingRoom.Set(s.rec.ID, s)
	} else {
		m.sessions.makingRoom.Delete(s.rec.ID)
	}
}

// HasAmounts reports whether the session's process has said that it has this.
func (s *Session) HasAmounts(has []*fsmpb.Amount) bool {
	return slices.Equal(s.Has, record.AmountsFromProto(has))
}

// setAmounts sets what a session has, and counts again what its attempts take.
func (m *Machine) setAmounts(s *sessionState, has []Amount) {
	if len(has)+len(s.rec.Has) == 0 {
		return
	}
	m.sessions.edit(s).Has = has
	s.usedByAttempts = make([]uint64, len(has))
	for _, id := range s.held.Tasks() {
		t, _ := m.tasks.Get(id)
		s.acquireAmounts(t.Needs())
	}
}

// StuckNeeds is what an attempt took whose handler does not return: it keeps that, like its slot.
type StuckNeeds struct {
	Fence uint64
	Needs []Amount
	GPUs  GPUs
}

// setStuck sets the fences whose handlers do not return, and notes what those keep that the session still
// holds: they are reported before it has to give them up.
func (m *Machine) setStuck(s *sessionState, fences []uint64) {
	var stuck []StuckNeeds
	for _, fence := range fences {
		if id, held := s.held.Get(fence); held {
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

// usedAmount returns how much is taken of one of rec.Has, by the held attempts and by handlers that do not
// return.
func (s *sessionState) usedAmount(i int) uint64 {
	stuck := s.stuckAmount(i)
	return s.usedByAttempts[i] + min(stuck, math.MaxUint64-s.usedByAttempts[i])
}

// stuckAmount returns how much the handlers keep that do not return though their fences are void.
func (s *sessionState) stuckAmount(i int) (n uint64) {
	for _, k := range s.rec.Keeps {
		if _, held := s.held.Get(k.Fence); held {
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
	if len(s.usedByAttempts) == 0 {
		return nil
	}
	out := make([]uint64, len(s.usedByAttempts))
	for i := range out {
		out[i] = s.usedAmount(i)
	}
	return out
}

// acquireAmounts takes needs from what is free.
func (s *sessionState) acquireAmounts(needs []Amount) {
	for _, a := range needs {
		if i := s.indexOfAmount(a.Name); i >= 0 {
			s.usedByAttempts[i] += a.N
		}
	}
}

// releaseAmounts is the inverse of take.
func (s *sessionState) releaseAmounts(needs []Amount) {
	for _, a := range needs {
		if i := s.indexOfAmount(a.Name); i >= 0 {
			s.usedByAttempts[i] -= a.N
		}
	}
}

func (s *sessionState) indexOfAmount(name string) int {
	return slices.IndexFunc(s.rec.Has, func(a Amount) bool { return a.Name == name })
}

// canEverFit reports whether the session has enough for these needs once all has ended that will end.
func (s *sessionState) canEverFit(needs []Amount) bool {
	return !slices.ContainsFunc(needs, func(a Amount) bool {
		i := s.indexOfAmount(a.Name)
		return i < 0 || s.rec.Has[i].N < a.N || len(s.rec.Keeps) > 0 && s.rec.Has[i].N-a.N < s.stuckAmount(i)
	})
}

// countFitting returns how many tasks with these needs fit into what is free, at most limit.
func (s *sessionState) countFitting(needs []Amount, limit int) int {
	n := uint64(max(limit, 0))
	for _, a := range needs {
		i := s.indexOfAmount(a.Name)
		if i < 0 {
			return 0
		}
		has, taken := s.rec.Has[i].N, s.usedAmount(i)
		if has <= taken { // it may have less than before
			return 0
		}
		n = min(n, (has-taken)/a.N)
	}
	return int(n)
}
