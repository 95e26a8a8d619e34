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

// historyUsage is how much of its limits a handler has used.
type historyUsage struct {
	steps  int // with the open waits
	bytes  int // that count towards MaxStepBytes
	inline int // bytes, with the results that are not in blobs
}

func (m *Machine) historyUsage(s *Steps) historyUsage {
	if !m.atLevel(feature.LongHistories) {
		return historyUsage{steps: s.Len(), bytes: s.Size(), inline: s.Size()}
	}
	// A restart makes all unreceived signals early, so there can be more than their budget holds.
	signals, signalBytes := s.EarlySignals()
	published := s.Published()
	inline := s.Size() - min(signalBytes, MaxStepBytes) - published.Inline
	return historyUsage{steps: s.Len() - min(signals, MaxSteps) - published.Steps, bytes: inline - s.RunBytes(), inline: inline}
}

// canAddWaits reports whether a task may start these waits. There is always room for their steps.
func (m *Machine) canAddWaits(s *Steps, fresh []*fsmpb.Park) bool {
	use := m.historyUsage(s)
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

// historyByteLimit returns historyUsage.bytes with all slack.
func (m *Machine) historyByteLimit() int {
	if m.atLevel(feature.LongHistories) {
		return maxInlineHistoryBytes + 2*MaxPayload // the last signal, and as much again
	}
	return maxInlineHistoryBytes
}

// canAddEarlySignal reports whether a task can take a signal of this size that no wait has asked for.
func (m *Machine) canAddEarlySignal(s *Steps, size int) bool {
	count, bytes := s.Len(), s.Size()
	if m.atLevel(feature.LongHistories) {
		count, bytes = s.EarlySignals()
	}
	return count < MaxSteps && bytes+size <= MaxStepBytes
}

// canAddAwaitedSignal reports whether a task can take a signal of this size for one of its waits.
func (m *Machine) canAddAwaitedSignal(s *Steps, size int) bool {
	use := m.historyUsage(s)
	if m.atLevel(feature.LongHistories) && use.steps > MaxSteps+stepSlack/2 {
		return false
	}
	return use.inline <= maxInlineHistoryBytes || use.bytes+size <= MaxStepBytes
}

// canAddCancelSignal reports whether a child task can take the signal that stands in for its cancellation.
func (m *Machine) canAddCancelSignal(s *Steps, step *Step) bool {
	if m.atLevel(feature.LongHistories) && s.FindWait(step.StepKey) != nil {
		return m.canAddAwaitedSignal(s, step.Size())
	}
	return m.canAddEarlySignal(s, step.Size())
}
