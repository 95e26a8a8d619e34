package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// If a task succeeds without having received a signal that was sent with signal-with-start, that
// signal is handled as if it had come a moment later (S59). It goes to the next task with the unique
// key, which is submitted if there is none.

// mayPassOn reports whether the signal of a signal-with-start can pass to a successor. A request
// cannot, because its sender learns that there is no answer, and may ask again.
func (m *Machine) mayPassOn(c *fsmpb.Signal) bool {
	return m.atLevel(feature.PassedSignals) && !c.GetAsk()
}

// passSignalsOn gives a successor the signals that the task old must not lose, and returns old's new
// record. old is about to succeed, and unreceived holds the positions of its unreceived signals.
func (m *Machine) passSignalsOn(old *Task, unreceived []int) *Task {
	passing := selectPassingSignals(old, unreceived)
	if len(passing) == 0 || base.Mutated("S59") {
		return old
	}
	successorID := m.ensureSuccessor(old)
	old, _ = m.tasks.Get(old.ID)
	done := slices.Clone(old.Steps().Done)
	for _, i := range passing {
		if m.passSignalTo(successorID, done[i]) {
			done[i].Task = successorID
		}
	}
	t := *old
	t.RewriteSteps(done)
	m.put(m.queueStates[t.Queue], old, &t)
	return &t
}

// selectPassingSignals returns those of the positions in unreceived whose signals pass on.
//
// A task that has received no signal passes on only those that came after its submit. Each successor
// therefore uses up a signal, and every chain of successors ends.
func selectPassingSignals(t *Task, unreceived []int) []int {
	// A task that releases its key when it starts may be followed by one that the sender may not signal.
	if t.Extras.UntilStart {
		return nil
	}
	done, signalCount := t.Steps().Done, 0
	for i := range done {
		signalCount += int(base.Bit(done[i].IsSignal()))
	}
	// A restart drops the received signals.
	hasReceived := signalCount > len(unreceived) || (t.HasRestarted() && done[0].RequestID != "")
	return slices.DeleteFunc(slices.Clone(unreceived), func(i int) bool {
		return !done[i].PassesOn || !(hasReceived || done[i].At > t.SubmittedAt)
	})
}

// ensureSuccessor returns the ID of the task that has t's unique key once t has succeeded. Unless
// there is one already, it submits a copy of t. Like a follow-up, that copy cannot be rejected.
func (m *Machine) ensureSuccessor(t *Task) uint64 {
	switch holderID := m.TaskOfUniqueKey(m.UniqueKeyOf(t)); holderID {
	case 0:
	case t.ID:
		m.markHasSuccessor(t.ID)
	default:
		return holderID
	}
	return m.createTask(successorSpec(t), &taskOrigin{creatorToken: t.Maker, fallbackQueue: m.queueStates[t.Queue]})
}

// successorSpec returns the spec of a task with t's payload, options and unique key. It has none of
// t's start time, dependencies, batch and schedule.
func successorSpec(t *Task) *fsmpb.TaskSpec {
	x := t.Extras
	spec := &fsmpb.TaskSpec{
		Payload: t.Payload, PayloadBlob: t.Blobs().GetPayload(), Attachments: t.Blobs().GetAttachments(),
		UniqueKey: x.UniqueKey, UniqueUntilResolved: x.UntilResolved, ConcurrencyKey: x.ConcurrencyKey,
		Labels: record.LabelsToProto(x.Labels), Require: record.LabelsToProto(x.Require), Needs: record.AmountsToProto(x.Needs),
		OnSuccess: x.OnSuccess, OnDead: x.OnDead, FollowUp: x.FollowUp, Deadline: x.TimeLimit,
	}
	t.Options.Describe(spec)
	if x.KeyQueue != "" { // t has moved, but senders still use the queue of its key
		spec.Queue = x.KeyQueue
	}
	if x.Trace != nil {
		spec.Traceparent, spec.Tracestate = x.Trace.Parent, x.Trace.State
	}
	if t.QueueRetain {
		spec.Retain = nil
	}
	if t.Defaults&UnsetMaxAttempts != 0 {
		spec.MaxAttempts = nil
	}
	if t.Defaults&UnsetBackoffBase != 0 {
		spec.BackoffBase = nil
	}
	if t.Defaults&UnsetBackoffMax != 0 {
		spec.BackoffMax = nil
	}
	if t.Defaults&UnsetTimeout != 0 {
		spec.Timeout = nil
	}
	return spec
}

// passSignalTo adds a signal of another task to the history of a successor, and reports whether the
// successor has it now.
func (m *Machine) passSignalTo(successorID uint64, signal Step) bool {
	t, _ := m.tasks.Get(successorID)
	switch s := t.Steps(); {
	case hasSignal(s, signal.Name, signal.RequestID):
	case !t.Unfinished() || t.Cancelling() || t.Broadcast() != nil || !m.canAddAwaitedSignal(s, signal.Size()):
		return false
	default:
		signal.Index = nextSignalIndex(s, signal.Name, m.now)
		m.deliverSignal(t, signal)
	}
	return true
}
