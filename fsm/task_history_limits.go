package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// From feature level 6 on, a workflow's history has four separate budgets, so that none of its
// parts can crowd out another:
//   - Early signals, which arrived before the workflow waited for them, are limited by MaxSteps and
//     MaxStepBytes. A signal beyond those limits is rejected.
//   - The results of steps are limited by MaxStepBlobs, whether they are small or large
//     (task_history_bundle.go).
//   - Published values and the answers to signals have the limits in task_values.go.
//   - Everything else is limited by MaxSteps and MaxStepBytes.
//
// Workers stay within the last budget by themselves, and the state machine allows some slack beyond
// it for a saga's compensations. A worker cannot reject a signal that it waits for, so the state
// machine rejects such a signal while some of that slack still remains.
//
// Below feature level 6, early signals and small results count towards the last budget. Together,
// the budgets keep an assignment and a record below the message limit of 16 MiB.

// historyUsage holds the sizes of a workflow's history that are compared with its limits.
type historyUsage struct {
	// stepCount is the number of recorded steps, plus the timers, signals and child tasks that the
	// workflow still waits for. From feature level 6 on, it leaves out the steps that count towards
	// another budget: early signals, published values and answers.
	stepCount int
	// chargedBytes is the number of bytes that count towards MaxStepBytes.
	chargedBytes int
	// bytesWithInlineResults is chargedBytes plus the size of the step results that are not stored
	// in blobs.
	bytesWithInlineResults int
}

func (m *Machine) historyUsage(s *Steps) historyUsage {
	if !m.atLevel(feature.LongHistories) {
		return historyUsage{stepCount: s.Len(), chargedBytes: s.Size(), bytesWithInlineResults: s.Size()}
	}
	// Signals that arrive before the workflow waits for them have a separate budget, so they are
	// subtracted here, but only up to that budget. They can exceed it after a restart of the
	// workflow, when all signals that the handler has not received count as early.
	signals, signalBytes := s.EarlySignals()
	published := s.Published()
	inline := s.Size() - min(signalBytes, MaxStepBytes) - published.Inline
	return historyUsage{stepCount: s.Len() - min(signals, MaxSteps) - published.Steps, chargedBytes: inline - s.RunBytes(), bytesWithInlineResults: inline}
}

// canAddWaits reports whether a history has space for these new waits. The steps that later record
// the waits' outcomes are always accepted.
func (m *Machine) canAddWaits(s *Steps, fresh []*fsmpb.Park) bool {
	use := m.historyUsage(s)
	waits := len(s.Waits)
	for _, p := range fresh {
		use.chargedBytes += len(p.GetName()) + len(p.GetGroup())
		if p.GetCall() == nil {
			waits++
		}
	}
	steps, bytes := MaxSteps, MaxStepBytes
	if m.atLevel(feature.LongHistories) {
		steps, bytes = MaxSteps+stepLimitMargin, m.historyByteLimit()
	}
	return len(fresh) == 0 || (use.stepCount+len(fresh) <= steps && use.chargedBytes <= bytes && waits <= MaxWaits)
}

// historyByteLimit returns the limit for historyUsage.chargedBytes, including all slack.
func (m *Machine) historyByteLimit() int {
	if m.atLevel(feature.LongHistories) {
		// Allow two more payloads of the maximum size. One of them is for the last accepted signal,
		// which may cross the limit.
		return maxInlineHistoryBytes + 2*MaxPayload
	}
	return maxInlineHistoryBytes
}

// canAddEarlySignal reports whether a history has space for a signal of this size that no wait
// matches.
func (m *Machine) canAddEarlySignal(s *Steps, size int) bool {
	count, bytes := s.Len(), s.Size()
	if m.atLevel(feature.LongHistories) {
		count, bytes = s.EarlySignals()
	}
	return count < MaxSteps && bytes+size <= MaxStepBytes
}

// canAddAwaitedSignal reports whether a history has space for a signal of this size that matches
// one of its waits.
func (m *Machine) canAddAwaitedSignal(s *Steps, size int) bool {
	use := m.historyUsage(s)
	if m.atLevel(feature.LongHistories) && use.stepCount > MaxSteps+stepLimitMargin/2 {
		return false
	}
	return use.bytesWithInlineResults <= maxInlineHistoryBytes || use.chargedBytes+size <= MaxStepBytes
}

// canAddCancelSignal reports whether a child task's history has space for its cancel signal, which
// the child receives instead of being cancelled.
func (m *Machine) canAddCancelSignal(s *Steps, step *Step) bool {
	if m.atLevel(feature.LongHistories) && s.FindWait(step.StepKey) != nil {
		return m.canAddAwaitedSignal(s, step.Size())
	}
	return m.canAddEarlySignal(s, step.Size())
}
