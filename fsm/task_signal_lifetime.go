package fsm

import (
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/rights"
)

// This file handles signals at the start and the end of a task's life. A signal can start its
// recipient, or prevent it from succeeding. A child task can also receive a signal instead of being
// cancelled. A signal that was never received stays in the task's record (S46).

// signalWithStart signals the task with a unique key, and first submits that task if there is none.
// If a submit is needed, either both take effect or neither does. The result is that of the signal,
// with one item Accepted if the task is new. If the submit is rejected, the result is that of the
// submit.
//
// A repeat must not start another task after the first has finished. From feature level 8 on, the
// signal's request id is therefore an idempotency key, like that of an ask.
func (m *Machine) signalWithStart(c *fsmpb.Signal, spec *fsmpb.TaskSpec) Result {
	if !m.mayPassOn(c) || c.GetRequestId() == "" {
		return m.signalOrSubmit(c, spec)
	}
	keyed := &fsmpb.Signal{Ask: true, UniqueKey: c.GetUniqueKey(), Queue: c.GetQueue(), Kind: c.Kind, Name: c.GetName(), RequestId: c.GetRequestId()}
	if earlier := m.findSignalIdempotencyRecord(keyed); earlier != nil {
		return Result{Outcome: Duplicate, IDs: []uint64{earlier.task}}
	}
	r := m.signalOrSubmit(c, spec)
	if r.Outcome == Accepted {
		m.storeSignalIdempotencyKey(m.tasks.Head(r.IDs[0]), keyed)
	}
	return r
}

func (m *Machine) signalOrSubmit(c *fsmpb.Signal, spec *fsmpb.TaskSpec) Result {
	specs := []*fsmpb.TaskSpec{spec}
	m.applyBulkCancelsBeforeReplace(specs)
	if id, isAmbiguous := m.signalRecipient(c, m.signalPermissionChecker(c)); id != 0 || isAmbiguous {
		r := m.signal(c, true)
		if r.Outcome == Accepted && m.atLevel(feature.PassedSignals) && holdsKeyUntilResolved(spec) {
			m.keepKeyUntilResolved(r.IDs[0])
		}
		return r
	}
	queue, step := queueName(spec.GetQueue()), signalStep(c, m.caller)
	step.PassesOn = m.mayPassOn(c)
	if m.requiresSignalRole(queue) && !m.callerMay(rights.Signal, queue) {
		return Result{Outcome: NotPermitted}
	}
	if q := m.queueStates[queue]; q != nil && !q.hasCapacityFor(queueLength{1, m.specBytes(spec) + int64(step.Size())}) {
		return Result{Outcome: QueueFull, Outcomes: []Outcome{QueueFull}, IDs: []uint64{0}}
	}
	r := m.submit(&fsmpb.Submit{Tasks: specs})
	if r.Outcome != Accepted {
		return r
	}
	t, _ := m.tasks.Get(r.IDs[0])
	// The submit created no task that can still run, for example because an earlier task has the
	// spec's request id. Handle the signal as one that is sent by task id.
	if r.Outcomes[0] != Accepted || t == nil || !t.Unfinished() {
		return m.signalTask(r.IDs[0], c, true)
	}
	m.storeSignalIdempotencyKey(t, c)
	m.deliverSignal(t, step)
	return r
}

// keepKeyUntilResolved makes an unfinished task keep its unique key if it becomes Dead, as if
// signal-with-start had submitted it.
func (m *Machine) keepKeyUntilResolved(id uint64) {
	old, _ := m.tasks.Get(id)
	if old.Extras.UntilResolved || old.Extras.UntilStart || heldUniqueKey(old) == "" {
		return
	}
	t := *old
	m.changeStableFields(&t, func() { t.EditExtras().UntilResolved = true })
	m.put(m.queueStates[t.Queue], old, &t)
}

// findUnreceivedSignals returns the positions in t's history of the signals that the handler has
// not read. pending reports whether the handler has asked to run again, instead of succeeding, if
// one of those signals is unread.
//
// listed is the worker's report of how many signals of each name the handler has read. For a name
// that is not listed, only the signals that arrived during the attempt count as unread.
func (m *Machine) findUnreceivedSignals(t *Task, listed []*fsmpb.ReceivedSignals) (positions []int, pending bool) {
	done := t.Steps().Done
	if len(done) == 0 || !m.atLevel(feature.PendingSignals) {
		return nil, false
	}
	received := make(map[string]*fsmpb.ReceivedSignals, len(listed))
	for _, r := range listed {
		received[r.GetName()] = r
	}
	for i := range done {
		if d := &done[i]; d.IsSignal() {
			if r := received[d.Name]; (r == nil && d.LastFence >= t.Fence) || (r != nil && d.Index >= r.Count) {
				positions, pending = append(positions, i), pending || (r.GetNonePending() && !base.Mutated("S46"))
			}
		}
	}
	return positions, pending
}

// markUnreceived records that the handler has never read the signals at these positions of t's
// history. t must be a copy of the stored task, and is about to succeed.
func markUnreceived(t *Task, positions []int) {
	if len(positions) == 0 {
		return
	}
	done := slices.Clone(t.Steps().Done)
	for _, i := range positions {
		done[i].Unreceived = true
	}
	t.ReplaceSteps(done, t.Steps().Calls)
}

// stopAbandonedChild stops a child task that its calling workflow no longer waits for. If the
// workflow has named a signal to send instead of cancelling (CancelSignal), and the child has
// started, the child receives that signal. Any other child is cancelled. The signal's sender is the
// token that created the child.
func (m *Machine) stopAbandonedChild(t *Task) {
	if t.Extras.CancelSignal == "" || (t.Attempts == 0 && !t.IsWorkflow()) {
		m.cancelTask(m.queueStates[t.Queue], t, ReasonCaller)
		return
	}
	sender, s := m.allTokens.Numbered(t.Maker), t.Steps()
	restricted := m.requiresSignalRole(t.Queue)
	step := signalStep(&fsmpb.Signal{Name: t.Extras.CancelSignal, RequestId: "cancellation " + strconv.Itoa(int(t.Generation))}, sender)
	step.Index = nextSignalIndex(s, step.Name, m.now)
	switch {
	case t.Maker != 0 && sender == nil && (restricted || !m.atLevel(feature.CancelSenders)),
		sender != nil && restricted && !sender.May(rights.Signal, t.Queue):
		m.cancelWithoutSignal(t, "its queue requires the role signal, and the token that called it is revoked or lacks that role")
	case hasSignal(s, step.Name, step.RequestID):
		m.updateOrderingExemptionInSubtree(t)
	case !m.canAddCancelSignal(s, &step):
		m.cancelWithoutSignal(t, "its history is full")
	default:
		m.deliverSignal(t, step)
		t, _ = m.tasks.Get(t.ID)
		m.updateOrderingExemptionInSubtree(t)
	}
}

// cancelWithoutSignal cancels a child task that cannot receive its cancel signal, and records the
// cause in its error.
func (m *Machine) cancelWithoutSignal(t *Task, cause string) {
	q := m.queueStates[t.Queue]
	if m.atLevel(feature.CancelSenders) {
		explained := *t
		explained.EditResultFields().Error = "cancelled without its cancel signal: " + cause
		m.put(q, t, &explained)
		t = &explained
	}
	m.cancelTask(q, t, ReasonCaller)
}
