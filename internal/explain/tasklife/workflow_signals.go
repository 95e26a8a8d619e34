package tasklife

import (
	"slices"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Unread is the State of a signal that the handler is known not to have taken.
const Unread = "unread"

// request identifies a signal that can be answered.
type request struct{ name, id string }

// addSignal adds a signal with the wait that it has ended, or the timeout of such a wait.
func (h *history) addSignal(e Entry) {
	e.What, e.Redo = whatSignal, e.Step.GetIndex() == 0
	e.By = h.senders[e.To.UnixNano()]
	if sender := e.Step.GetSender(); sender != "" {
		e.By = "client:" + sender + "/"
	}
	if e.Step.GetSince() != nil {
		e.Kind, e.State = Wait, "received"
	}
	if e.Kind == Wait && h.errorsHidden {
		e.State = "received or timed out"
	}
	if e.Text != "" {
		e.State, e.Text = "timed out", ""
	}
	if id := e.Step.GetRequestId(); id != "" {
		h.requests[request{e.Name, id}] = len(h.Entries)
	}
	h.Entries = append(h.Entries, e)
}

// addAnswer puts an answer below its signal, if the history still has that, and the handler has done nothing in between.
func (h *history) addAnswer(e Entry) {
	e.What, e.From = "answered", e.To
	switch {
	case h.errorsHidden:
		e.What = "answered or rejected"
	case e.Text != "":
		e.What = "rejected"
	}
	i, known := h.requests[request{e.Name, e.Step.GetRequestId()}]
	if known && h.Entries[i].State == "" {
		h.Entries[i].State = "received"
	}
	if !known || h.lastWork > h.Entries[i].Position {
		e.What += " the signal"
		h.lastWork = e.Position
		h.Entries = append(h.Entries, e)
		return
	}
	e.Name = ""
	h.Entries[i].Below = append(h.Entries[i].Below, e)
}

// markUnread says what is known of the signals that arrived while no wait was open for them.
func (h *history) markUnread() {
	receipts := receiptsOf(h.task)
	for i := range h.Entries {
		e := &h.Entries[i]
		if e.What != whatSignal || e.Step == nil {
			continue
		}
		switch {
		case e.Step.GetUnreceived():
			e.State, e.Why, e.Bad = Unread, "the workflow has finished without it", true
		case e.State != "":
		case receipts.taken(e.Step):
			e.State = "received"
		case receipts.unread(e.Step):
			e.State, e.Why, e.Bad = Unread, "no wait has taken it", true
		default:
			e.State, e.Why = "sent", "no wait was open for it; the handler may have taken it later"
		}
		e.Redo = e.Redo && e.State != Unread
	}
}

// UnreadSignals returns the first few names of the signals that a task's handler is known not to have taken.
func UnreadSignals(t *taskraftv1.Task) (names []string) {
	receipts := receiptsOf(t)
	for _, s := range t.GetSteps() {
		if len(names) < activitiesShown && IsSignal(s.GetKind()) && receipts.unread(s) && !slices.Contains(names, s.GetName()) {
			names = append(names, s.GetName())
		}
	}
	return names
}

// receipts is what a record reveals about the signals that a handler has taken. A handler takes an early signal from its
// history without telling the masters, so a signal can be neither taken nor unread.
type receipts struct {
	passed    map[string]uint32 // the handler has taken the signals of a name below this index
	lastStart time.Time         // of an attempt; zero if there was none
}

func receiptsOf(t *taskraftv1.Task) receipts {
	r := receipts{passed: make(map[string]uint32), lastStart: timeOf(t.GetAttempt().GetStartTime())}
	if ended := t.GetEnded(); t.GetAttempt() == nil && len(ended) > 0 {
		r.lastStart = timeOf(ended[len(ended)-1].GetStartTime())
	}
	for _, w := range waitsOf(t) {
		if IsSignal(w.GetKind()) {
			r.passed[w.GetName()] = max(r.passed[w.GetName()], w.GetIndex())
		}
	}
	for _, s := range t.GetSteps() {
		if IsSignal(s.GetKind()) && (s.GetSince() != nil || s.GetAnswered()) {
			r.passed[s.GetName()] = max(r.passed[s.GetName()], s.GetIndex()+1)
		}
	}
	return r
}

func (r receipts) taken(s *taskraftv1.Step) bool { return s.GetIndex() < r.passed[s.GetName()] }

// unread relies on the rule that nothing reaches a running attempt.
func (r receipts) unread(s *taskraftv1.Step) bool {
	return s.GetUnreceived() || (!r.taken(s) && r.lastStart.Before(s.GetTime().AsTime()))
}

// IsSignal reports whether a kind is that of a signal, or of a wait for one.
func IsSignal(kind taskraftv1.StepKind) bool {
	return kind == taskraftv1.StepKind_STEP_SIGNAL || kind == taskraftv1.StepKind_STEP_REPEATED_SIGNAL
}
