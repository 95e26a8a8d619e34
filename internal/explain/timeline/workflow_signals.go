package timeline

import (
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Unread is the State of a signal that the handler is known not to have received.
const Unread = "unread"

// signalReplyKey matches a signal with the handler's reply to it. It consists of the signal's name
// and request id.
type signalReplyKey struct{ name, id string }

// addSignal adds a signal to the timeline. If the workflow was waiting for the signal, the entry
// covers that wait. A wait that timed out without a signal is added in the same way.
func (wb *workflowBuilder) addSignal(e Entry) {
	if e.Name == cancellationSignal {
		e.What, e.Name = "cancelled inside a saga, which compensates", ""
		e.From = e.To
		wb.Entries = append(wb.Entries, e)
		return
	}
	e.What, e.Redo = signalTitle, e.Step.GetIndex() == 0
	e.By = wb.senders[e.To.UnixNano()]
	if sender := e.Step.GetSender(); sender != "" {
		e.By = "client:" + sender + "/"
	}
	if e.Step.GetSince() != nil {
		e.Kind, e.State = Wait, "received"
	}
	if e.Kind == Wait && wb.errorsHidden {
		e.State = "received or timed out"
	}
	if e.Text != "" {
		e.State, e.Text = "timed out", ""
	}
	if id := e.Step.GetRequestId(); id != "" {
		wb.signalIndex[signalReplyKey{e.Name, id}] = len(wb.Entries)
	}
	wb.Entries = append(wb.Entries, e)
}

// addSignalReply adds the handler's reply to a signal, nested below that signal in the timeline.
// The reply gets a line of its own if the history no longer has the signal, or if the handler did
// other work in between.
func (wb *workflowBuilder) addSignalReply(e Entry) {
	e.What, e.From = "answered", e.To
	switch {
	case wb.errorsHidden:
		e.What = "answered or rejected"
	case e.Text != "":
		e.What = "rejected"
	}
	i, known := wb.signalIndex[signalReplyKey{e.Name, e.Step.GetRequestId()}]
	if known && wb.Entries[i].State == "" {
		wb.Entries[i].State = "received"
	}
	if !known || wb.lastNonSignalPosition > wb.Entries[i].Position {
		e.What += " the signal"
		wb.lastNonSignalPosition = e.Position
		wb.Entries = append(wb.Entries, e)
		return
	}
	e.Name = ""
	wb.Entries[i].Below = append(wb.Entries[i].Below, e)
}

// setSignalStates sets the State of the signals that arrived while the workflow was not waiting for
// them.
func (wb *workflowBuilder) setSignalStates() {
	receipts := newSignalReceipts(wb.task)
	for i := range wb.Entries {
		e := &wb.Entries[i]
		if e.What != signalTitle || e.Step == nil {
			continue
		}
		switch {
		case hasPassedOn(e.Step):
			e.State = "passed on"
			e.Why = "the workflow has finished, and its successor gets the signal"
			e.Task = e.Step.GetTask()
		case e.Step.GetUnreceived():
			e.State = Unread
			e.Why = "the workflow has finished without it"
			e.Bad = true
		case e.State != "":
		case receipts.isReceived(e.Step):
			e.State = "received"
		case receipts.isUnread(e.Step):
			e.State = Unread
			e.Why = "no wait has taken it"
			e.Bad = true
		default:
			e.State = "sent"
			e.Why = "no wait was open for it; the handler may have taken it later"
		}
		e.Redo = e.Redo && e.State != Unread
	}
}

// UnreadSignals returns the names of the first few signals that a task's handler is known not to
// have received.
func UnreadSignals(t *taskraftv1.Task) (names []string) {
	receipts := newSignalReceipts(t)
	for _, s := range t.GetSteps() {
		if len(names) < maxActivities && IsSignal(s.GetKind()) && receipts.isUnread(s) && !slices.Contains(names, s.GetName()) {
			names = append(names, s.GetName())
		}
	}
	return names
}

// signalReceipts holds what a task's record reveals about which signals its handler has received.
// That knowledge is incomplete: if a signal arrives before the handler waits for it, the handler
// reads it from the task's history without notifying the masters. For such a signal, isReceived and
// isUnread can both be false.
type signalReceipts struct {
	// receivedCountByName holds, for each signal name, how many of the earliest signals with that
	// name are known to have been received.
	receivedCountByName map[string]uint32
	lastStart           time.Time // start of the latest attempt; zero if there was none
}

func newSignalReceipts(t *taskraftv1.Task) signalReceipts {
	r := signalReceipts{receivedCountByName: make(map[string]uint32), lastStart: toTime(t.GetAttempt().GetStartTime())}
	if ended := t.GetEnded(); t.GetAttempt() == nil && len(ended) > 0 {
		r.lastStart = toTime(ended[len(ended)-1].GetStartTime())
	}
	for _, w := range t.GetWaits() {
		if IsSignal(w.GetKind()) {
			r.receivedCountByName[w.GetName()] = max(r.receivedCountByName[w.GetName()], w.GetIndex())
		}
	}
	for _, s := range t.GetSteps() {
		if IsSignal(s.GetKind()) && (s.GetSince() != nil || s.GetAnswered()) {
			r.receivedCountByName[s.GetName()] = max(r.receivedCountByName[s.GetName()], s.GetIndex()+1)
		}
	}
	return r
}

func (r signalReceipts) isReceived(s *taskraftv1.Step) bool {
	return s.GetIndex() < r.receivedCountByName[s.GetName()]
}

// isUnread reports whether the task's handler is known not to have received a signal. An attempt
// sees only what arrived before it started, so a signal that arrived after the start of the latest
// attempt is unread.
func (r signalReceipts) isUnread(s *taskraftv1.Step) bool {
	if hasPassedOn(s) {
		return false
	}
	return s.GetUnreceived() || (!r.isReceived(s) && r.lastStart.Before(s.GetTime().AsTime()))
}

// hasPassedOn reports whether s is a signal that a successor has got instead of its own task.
func hasPassedOn(s *taskraftv1.Step) bool { return s.GetPassesOn() && s.GetTask() != 0 }

// IsSignal reports whether kind denotes a signal, or a wait for a signal.
func IsSignal(kind taskraftv1.StepKind) bool {
	return kind == taskraftv1.StepKind_STEP_SIGNAL || kind == taskraftv1.StepKind_STEP_REPEATED_SIGNAL
}

// cancellationSignal is the signal with which the masters tell a saga to compensate.
const cancellationSignal = "saga (cancelled)"
