package fsm

import (
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Signals at the two ends of a task's life. A signal can start its recipient, keep it from succeeding, or stand in for
// its cancellation. One that is left over stays in the record (S46).

// signalWithStart signals the task of a unique key, which it submits if there is none. It does both or neither. Its
// result is the signal's, with the item Accepted if the task is new. If the submit is rejected, it is the submit's.
func (m *Machine) signalWithStart(c *fsmpb.Signal, spec *fsmpb.TaskSpec) Result {
	specs := []*fsmpb.TaskSpec{spec}
	m.cancelSweptVersions(specs)
	if m.signalRecipient(c, m.signalPermission(c)) != 0 {
		return m.signal(c)
	}
	queue, step := queueName(spec.GetQueue()), signalStep(c, m.caller)
	if m.requiresSignalRole(queue) && !m.callerMay(rights.Signal, queue) {
		return Result{Outcome: NotPermitted}
	}
	if q := m.queueStates[queue]; q != nil && !q.fitsLength(queueLength{1, m.specBytes(spec) + int64(step.Size())}) {
		return Result{Outcome: QueueFull, Outcomes: []Outcome{QueueFull}, IDs: []uint64{0}}
	}
	r := m.submit(&fsmpb.Submit{Tasks: specs})
	if r.Outcome != Accepted {
		return r
	}
	t, _ := m.tasks.Get(r.IDs[0])
	if r.Outcomes[0] != Accepted || t == nil || !t.Unfinished() { // an earlier task has the spec's request id
		return m.signalTask(r.IDs[0], c)
	}
	m.recordAsk(t, c)
	m.deliverSignal(t, step)
	return r
}

// findUnreceivedSignals returns the positions of the signals that t's attempt has not received, and whether one of them keeps it
// from succeeding. Of a name that the worker does not list, only those are known that arrived during the attempt.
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
			if r := received[d.Name]; r == nil && d.LastFence >= t.Fence || r != nil && d.Index >= r.Count {
				positions, pending = append(positions, i), pending || r.GetNonePending() && !base.Mutated("S46")
			}
		}
	}
	return positions, pending
}

// markUnreceived marks signals of t, a copy that is about to succeed.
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

// dismissChild ends a child task that its caller has abandoned. One that has begun gets its cancel signal, if it has
// one, and any other is cancelled. The sender is the token that has called it.
func (m *Machine) dismissChild(t *Task) {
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
		m.renestTree(t)
	case !m.canAddCancelSignal(s, &step):
		m.cancelWithoutSignal(t, "its history is full")
	default:
		m.deliverSignal(t, step)
		t, _ = m.tasks.Get(t.ID)
		m.renestTree(t)
	}
}

// cancelWithoutSignal cancels a child task that cannot get its cancel signal, with the cause in its error.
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
