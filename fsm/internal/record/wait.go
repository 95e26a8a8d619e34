package record

import (
	"cmp"
	"iter"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Wait is a sleep, signal or child task that a workflow waits for. It is immutable.
type Wait struct {
	StepKey
	Since int64
	Until int64  // the deadline, or 0
	Task  uint64 // the ID of the awaited child task, if Kind is StepCall

	// The following fields require feature level 4.
	Fence uint64 // the attempt that started the wait
	// Group names a group of child tasks. The child tasks of a group wake the workflow only when
	// all of them have finished.
	Group string
	Limit uint32 // how many child tasks of the group may run concurrently, or 0 for all
	// Resume is set if the workflow was retried while this child task was still stopping. The child
	// may have to run again once it has stopped, so its outcome is not delivered to the workflow.
	Resume bool

	// InputDigest is the digest of the child task's input, as the workflow's worker has computed
	// it. It requires feature level 6.
	InputDigest uint64
}

// hash returns the wait's contribution to the task's hash. It is 0 for a wait that started below
// feature level 4, unless the field w.Resume is set.
func (w *Wait) hash() base.Hash {
	if w.Fence == 0 && !w.Resume {
		return 0
	}
	return base.Hash(w.Fence ^ w.InputDigest).Word(uint64(w.Kind) | uint64(w.Index)<<8 | base.Bit(w.Resume)<<40).
		Word(w.Task).Word(uint64(w.Limit)).
		Word(uint64(w.Since)).Word(uint64(w.Until)).Text(w.Name).Text(w.Group)
}

// Open yields everything that the workflow still waits for: first its timers and signals, and then
// its child tasks.
func (s *Steps) Open() iter.Seq[*Wait] {
	return func(yield func(*Wait) bool) {
		for _, list := range [...][]*Wait{s.Waits, s.Calls} {
			for _, w := range list {
				if !yield(w) {
					return
				}
			}
		}
	}
}

// BlockingWait returns the first timer, signal or child task that a suspended task waits for. It
// returns nil if the task is not suspended, or if it waits only for capacity to create its child
// tasks.
func (s *Steps) BlockingWait() *Wait {
	switch {
	case !s.Parked, len(s.Waits)+len(s.Calls) == 0:
		return nil
	case len(s.Waits) > 0:
		return s.Waits[0]
	}
	return s.Calls[0]
}

// waitList returns the list that holds the waits of a kind.
func (s *Steps) waitList(kind StepKind) *[]*Wait {
	if kind == StepCall {
		return &s.Calls
	}
	return &s.Waits
}

// AddWaits adds timers, signals or child tasks for the workflow to wait for.
func (s *Steps) AddWaits(waits []*Wait) {
	s.Waits = slices.Clip(s.Waits)
	s.Calls = slices.Clip(s.Calls)
	for _, w := range waits {
		list := s.waitList(w.Kind)
		*list = append(*list, w)
		s.sizeBytes += w.size()
		s.pendingWaitsHash += w.hash()
	}
}

// RemoveWait removes an open wait.
func (s *Steps) RemoveWait(w *Wait) {
	list := s.waitList(w.Kind)
	i := slices.Index(*list, w)
	// Removing the first wait needs no copy. This is the usual case in a workflow with many child
	// tasks.
	if i == 0 {
		*list = (*list)[1:]
	} else {
		*list = slices.Concat((*list)[:i], (*list)[i+1:])
	}
	s.sizeBytes -= w.size()
	s.pendingWaitsHash -= w.hash()
}

// FindWait returns the pending wait with this key, or nil.
func (s *Steps) FindWait(key StepKey) *Wait {
	for _, w := range *s.waitList(key.Kind) {
		if w.StepKey == key {
			return w
		}
	}
	return nil
}

// FindCall returns the pending wait for the child task with this ID, or nil.
func (s *Steps) FindCall(id uint64) *Wait {
	if i, ok := slices.BinarySearchFunc(s.Calls, id, func(w *Wait, id uint64) int { return cmp.Compare(w.Task, id) }); ok {
		return s.Calls[i]
	}
	return nil
}

// NextTimer returns the pending wait with the earliest timeout, or nil if none has one.
func (s *Steps) NextTimer() (next *Wait) {
	for _, w := range s.Waits {
		if w.Until != 0 && (next == nil || w.Until < next.Until) {
			next = w
		}
	}
	return next
}

// SetResume records whether the child task of s.Calls[i] may have to run again once it has stopped
// (see Wait.Resume). Waits are immutable, so it replaces that wait with a changed copy. The caller
// must have cloned the slice s.Calls.
func (s *Steps) SetResume(i int, resume bool) {
	changed := *s.Calls[i]
	changed.Resume = resume
	s.pendingWaitsHash += changed.hash() - s.Calls[i].hash()
	s.Calls[i] = &changed
}
