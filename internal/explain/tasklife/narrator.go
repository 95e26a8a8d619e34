package tasklife

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// narrator turns events into parts, one after the other.
type narrator struct {
	task  *taskraftv1.Task
	facts Facts
	now   time.Time

	parts  []Part
	open   int                  // the part with a length that goes on; -1: none
	number uint32               // of the last attempt in this generation
	came   map[string]time.Time // workers that have connected while the task waits
	paused bool                 // the queue was, while the task waits
}

func (n *narrator) tell(e *taskraftv1.Event) {
	at := e.GetTime().AsTime()
	switch e.GetType() {
	case "created":
		n.submitted(e)
		n.wait(at, n.waitAfter(e))
	case "ready":
		n.wait(at, forWorker)
	case "replaced":
		n.add(Part{From: at, What: "replaced by a later submit", By: asked(e)})
		n.wait(at, n.waitAfter(e))
	case "updated":
		n.add(Part{From: at, What: "updated", Text: e.GetDetail(), By: asked(e)})
		if n.open < 0 || n.parts[n.open].Kind != Wait || strings.Contains(e.GetDetail(), "run_at=") {
			n.wait(at, n.waitAfter(e))
		}
	case "retried":
		n.number = 0
		n.add(Part{From: at, What: retriedManually, By: asked(e), Why: onlyIf(e.GetDetail() == unknown, "at this time or earlier")})
		n.wait(at, n.waitAfter(e))
	case "assigned", "resumed":
		n.start(e)
	case "stopping":
		n.add(Part{From: at, What: "told to stop", Why: stopReasons[e.GetCause()], Text: n.given(e.GetReason()), By: asked(e), Bad: true})
	case "failed", "snoozed", "released", "timed_out", "requeued", "parked":
		n.stop(e)
		n.wait(at, n.waitAfter(e))
	case "completed", "dead", "cancelled", "expired":
		lost := e.GetType() == "completed" && (n.open < 0 || n.parts[n.open].Kind != Run)
		n.stop(e)
		n.finish(e, lost)
	case "refused":
		n.add(Part{From: at, What: "late result rejected", Why: refusals[e.GetOutcome()], Worker: e.GetWorkerId(), Bad: true})
	case stepRecorded:
		p := Part{From: at, What: "step recorded:", Cause: stepRecorded, Name: e.GetDetail()}
		if e.GetError() != "" {
			p.What, p.Text, p.Bad = "step failed:", e.GetError(), true
		}
		n.add(p)
	case signalSent:
		n.add(Part{From: at, What: signalled, Cause: signalSent, Name: e.GetDetail(), By: asked(e)})
	default:
		n.around(e)
	}
}

// around tells what happened to others, where it explains why the task waits.
func (n *narrator) around(e *taskraftv1.Event) {
	at := e.GetTime().AsTime()
	waits := n.open >= 0 && n.parts[n.open].Kind == Wait
	switch {
	case e.GetType() == LeaderChanged && len(n.parts) > 0:
		n.add(Part{From: at, What: fmt.Sprintf("new leader in term %d:", e.GetTerm()), Name: cmp.Or(e.GetMember(), "not known")})
	case !waits:
	case e.GetType() == "session_opened":
		if n.came == nil {
			n.came = make(map[string]time.Time)
		}
		n.came[e.GetWorkerId()] = at
	case e.GetQueue() != n.task.GetSpec().GetQueue():
	case e.GetType() == "queue_paused":
		n.paused = true
		n.add(Part{From: at, What: "queue paused", By: asked(e), Bad: true})
	case e.GetType() == "queue_resumed":
		n.paused = true // until now, whenever that began
		n.add(Part{From: at, What: "queue resumed", By: asked(e)})
	case e.GetType() == "queue_set":
		n.add(Part{From: at, What: "queue changed:", Name: e.GetDetail(), By: asked(e)})
	}
}

// add appends a moment.
func (n *narrator) add(p Part) {
	p.To = p.From
	if last := len(n.parts) - 1; n.open == last && last >= 0 && p.What == signalled && n.parts[last].From.Equal(p.From) {
		n.parts = slices.Insert(n.parts, last, p) // it has ended the wait before
		n.open++
		return
	}
	n.parts = append(n.parts, p)
}

// begin ends the part that goes on and begins another.
func (n *narrator) begin(p Part) {
	n.end(p.From)
	p.Open = true
	n.open = len(n.parts)
	n.parts = append(n.parts, p)
}

// end ends the part that goes on. A wait that took no time was none.
func (n *narrator) end(at time.Time) {
	if n.open < 0 {
		return
	}
	p := &n.parts[n.open]
	p.To, p.Open = at, false
	if p.Kind == Wait {
		p.What = "waited " + p.What
		if n.paused {
			p.Why, p.Bad = "the queue was paused", true
		}
		if !p.To.After(p.From) {
			n.parts = slices.Delete(n.parts, n.open, n.open+1)
		}
	}
	n.open, n.paused = -1, false
	clear(n.came)
}

// wait begins a wait, unless the task waits for the same already.
func (n *narrator) wait(at time.Time, p Part) {
	if n.open >= 0 && n.parts[n.open].Kind == Wait && n.parts[n.open].What == p.What && n.parts[n.open].Name == p.Name {
		return
	}
	p.Kind, p.From = Wait, at
	n.begin(p)
}

// The What of a signal, which the handler may never take, and of a manual retry.
const (
	signalled       = "signal sent:"
	retriedManually = "retried manually"
)

// The types of the events about a workflow's history, which are also the Cause of their parts.
const (
	stepRecorded = "step_recorded"
	signalSent   = "signalled"
)

// submitted tells who, or what, made the task.
func (n *narrator) submitted(e *taskraftv1.Event) {
	t, p := n.task, Part{From: e.GetTime().AsTime(), What: "submitted", By: asked(e)}
	switch {
	case t.GetSchedule() != "":
		p.What, p.Name, p.By = "submitted by schedule", t.GetSchedule(), ""
	case t.GetFollows() != 0:
		p.What, p.Task, p.By = "submitted by task", t.GetFollows(), ""
	case t.GetFollowsBatch() != 0:
		p.What, p.By = fmt.Sprintf("submitted when batch %d ended", t.GetFollowsBatch()), ""
	}
	n.add(p)
}

// finish tells how the task ended; lost: by a worker that had been given up.
func (n *narrator) finish(e *taskraftv1.Event, lost bool) {
	at := e.GetTime().AsTime()
	n.end(at)
	p := Part{From: at, What: ends[e.GetType()], Cause: e.GetType(), Bad: e.GetType() != "completed"}
	if p.Bad {
		p.Why, p.Text = reasons[e.GetReason()], n.given(e.GetReason())
		if strings.HasPrefix(e.GetPrincipal(), "client:") {
			p.By = e.GetPrincipal()
		}
		if e.GetReason() == "parent" {
			p.Text = e.GetError()
		}
	}
	if lost && e.GetWorkerId() != "" {
		p.Why, p.Worker = "the result came from a worker whose session had expired:", e.GetWorkerId()
	}
	n.add(p)
	if e.GetGeneration() < n.task.GetGeneration() { // it was retried later
		n.wait(at, Part{What: "to be retried manually"})
	}
}

// given is a reason that a person gave.
func (n *narrator) given(reason string) string {
	if _, ours := reasons[reason]; ours {
		return ""
	}
	return reason
}

// asked is who asked for something; masters do much without being asked.
func asked(e *taskraftv1.Event) string {
	if strings.HasPrefix(e.GetPrincipal(), "master:") {
		return ""
	}
	return e.GetPrincipal()
}

func onlyIf(on bool, s string) string {
	if on {
		return s
	}
	return ""
}
