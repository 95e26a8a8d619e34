package timeline

import (
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Unread is the State of a signal that the handler is known not to have received.
const Unread = "unread"

// signalReplyKey identifies a signal that can be answered.
type signalReplyKey struct{ name, id string }

// addSignal adds the entry for a signal, including the wait that it ended, or for the timeout of a
// wait for a signal.
func (wb *workflowBuilder) addSignal(e Entry) {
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

// addSignalReply puts an answer below the entry of its signal. If the history no longer has the signal,
// or the handler did other work in between, the answer gets its own entry.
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

// setSignalStates sets the State of the signals that arrived while no wait was open for them.
func (wb *workflowBuilder) setSignalStates() {
	receipts := newSignalReceipts(wb.task)
	for i := range wb.Entries {
		e := &wb.Entries[i]
		if e.What != signalTitle || e.Step == nil {
			continue
		}
		switch {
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

// signalReceipts holds what a record reveals about which signals the handler has received. A
// handler takes an early signal from its history without notifying the masters, so isReceived and
// isUnread can both be false.
type signalReceipts struct {
	receivedCountByName map[string]uint32 // by name: the signals below this index have been received
	lastStart           time.Time         // start of the latest attempt; zero if there was none
}

func newSignalReceipts(t *taskraftv1.Task) signalReceipts {
	r := signalReceipts{receivedCountByName: make(map[string]uint32), lastStart: toTime(t.GetAttempt().GetStartTime())}
	if ended := t.GetEnded(); t.GetAttempt() == nil && len(ended) > 0 {
		r.lastStart = toTime(ended[len(ended)-1].GetStartTime())
	}
	for _, w := range openWaits(t) {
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

// isUnread reports whether the handler is known not to have received a signal. It relies on the
// rule that a running attempt sees nothing that arrives after its start.
func (r signalReceipts) isUnread(s *taskraftv1.Step) bool {
	return s.GetUnreceived() || (!r.isReceived(s) && r.lastStart.Before(s.GetTime().AsTime()))
}

// IsSignal reports whether kind denotes a signal, or a wait for a signal.
func IsSignal(kind taskraftv1.StepKind) bool {
	return kind == taskraftv1.StepKind_STEP_SIGNAL || kind == taskraftv1.StepKind_STEP_REPEATED_SIGNAL
}
