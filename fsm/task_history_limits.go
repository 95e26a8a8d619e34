package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From level 6 on, a history has four budgets, so that none of its parts can crowd out another:
//
//	early signals      MaxSteps and MaxStepBytes. The sender is rejected
//	results of steps   MaxStepBlobs, whether they are small or large (task_history_bundle.go)
//	values, answers    see task_values.go
//	everything else    MaxSteps and MaxStepBytes
//
// Workers keep to the last budget, and the table leaves slack beyond it for a saga's compensations. No worker can refuse a
// signal that it waits for, so the sender is rejected while some of that slack is left.
//
// Before, early signals and small results counted as everything else. Together the budgets keep an assignment and a
// record below the 16 MiB of a message.

// historyUse is how much of its limits a handler has used.
type historyUse struct {
	steps  int // with the open waits
	bytes  int // that count towards MaxStepBytes
	inline int // bytes, with the results that are not in blobs
}

func (m *Machine) historyUse(s *Steps) historyUse {
	if !m.atLevel(feature.LongHistories) {
		return historyUse{steps: s.Len(), bytes: s.Size(), inline: s.Size()}
	}
	// A restart makes all unreceived signals early, so there can be more than their budget holds.
	signals, signalBytes := s.EarlySignals()
	published := s.Published()
	inline := s.Size() - min(signalBytes, MaxStepBytes) - published.Inline
	return historyUse{steps: s.Len() - min(signals, MaxSteps) - published.Steps, bytes: inline - s.RunBytes(), inline: inline}
}

// hasRoomForWaits reports whether a task may start these waits. There is always room for their steps.
func (m *Machine) hasRoomForWaits(s *Steps, fresh []*fsmpb.Park) bool {
	use := m.historyUse(s)
	waits := len(s.Waits)
	for _, p := range fresh {
		use.bytes += len(p.GetName()) + len(p.GetGroup())
		if p.GetCall() == nil {
			waits++
		}
	}
	steps, bytes := MaxSteps, MaxStepBytes
	if m.atLevel(feature.LongHistories) {
		steps, bytes = MaxSteps+stepSlack, m.historyByteLimit()
	}
	return len(fresh) == 0 || (use.steps+len(fresh) <= steps && use.bytes <= bytes && waits <= MaxWaits)
}

// historyByteLimit returns historyUse.bytes with all slack.
func (m *Machine) historyByteLimit() int {
	if m.atLevel(feature.LongHistories) {
		return maxInlineHistory + 2*MaxPayload // the last signal, and as much again
	}
	return maxInlineHistory
}

// hasRoomForEarlySignal reports whether a task can take a signal of this size that no wait has asked for.
func (m *Machine) hasRoomForEarlySignal(s *Steps, size int) bool {
	count, bytes := s.Len(), s.Size()
	if m.atLevel(feature.LongHistories) {
		count, bytes = s.EarlySignals()
	}
	return count < MaxSteps && bytes+size <= MaxStepBytes
}

// hasRoomForAwaitedSignal reports whether a task can take a signal of this size for one of its waits.
func (m *Machine) hasRoomForAwaitedSignal(s *Steps, size int) bool {
	use := m.historyUse(s)
	if m.atLevel(feature.LongHistories) && use.steps > MaxSteps+stepSlack/2 {
		return false
	}
	return use.inline <= maxInlineHistory || use.bytes+size <= MaxStepBytes
}

// hasRoomForCancelSignal reports whether a child task can take the signal that stands in for its cancellation.
func (m *Machine) hasRoomForCancelSignal(s *Steps, step *Step) bool {
	if m.atLevel(feature.LongHistories) && s.FindWait(step.StepKey) != nil {
		return m.hasRoomForAwaitedSignal(s, step.Size())
	}
	return m.hasRoomForEarlySignal(s, step.Size())
}
