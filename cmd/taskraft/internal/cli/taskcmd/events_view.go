package taskcmd

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// newEventList returns a list that prints each event immediately, in columns that widen as needed.
// With follow, JSON output becomes JSON Lines, because a JSON array would never be closed.
func newEventList(a *app.App, follow bool) *show.List[*taskraftv1.Event] {
	type E = *taskraftv1.Event
	p := a.Printer()
	if follow && p.Format == show.JSON {
		p.Format = show.JSONL
	}
	return show.NewStream(p, "events", E.GetCursor, []show.Column[E]{
		{Head: "TIME", Least: 19, Full: true, Cell: func(e E) string { return e.GetTime().AsTime().Local().Format("Jan _2 15:04:05.000") }},
		{Head: "CURSOR", Least: 8, Full: true, Drop: 3, Cell: E.GetCursor},
		{Head: "EVENT", Least: 14, Cell: E.GetType, Tint: eventColor},
		{Head: "WHAT", Least: 10, Cell: eventSubject},
		{Head: "QUEUE", Least: 7, Drop: 2, Cell: E.GetQueue},
		{Head: "BY", Least: 15, Drop: 1, Cell: E.GetPrincipal},
		{Head: "HOW", Least: 14, Cell: func(e E) string { return eventDetails(e, p.Format == show.Wide) }},
	})
}

func eventColor(e *taskraftv1.Event) int {
	switch events.ParseType(e.GetType()) {
	case events.Completed, events.BatchFinished:
		return show.Green
	case events.Dead, events.SessionExpired:
		return show.Red
	case events.Failed, events.TimedOut, events.Requeued, events.Expired, events.Refused, events.Void, events.Stopping:
		return show.Yellow
	case events.Trimmed, events.Deleted, events.Cancelled, events.SessionClosed:
		return show.Faint
	}
	return 0
}

// eventSubject names the object that an event is about, such as "task 7".
func eventSubject(e *taskraftv1.Event) string {
	id := func(noun string, n uint64) string { return noun + " " + strconv.FormatUint(n, 10) }
	switch t := events.ParseType(e.GetType()); {
	case e.GetTask() != 0:
		return id("task", e.GetTask())
	case e.GetMember() != "":
		return "master " + e.GetMember()
	case e.GetSchedule() != "":
		return "schedule " + e.GetSchedule()
	case e.GetBatch() != 0:
		return id("batch", e.GetBatch())
	case e.GetWorkerId() != "":
		return "worker " + e.GetWorkerId()
	case t == events.SweepStarted:
		return id("sweep", e.GetNumber())
	case t == events.DeadRetried:
		return "dead tasks"
	case t == events.LevelRaised:
		return id("level", e.GetNumber())
	case t == events.Locked, t == events.Unlocked:
		return "cluster"
	case t == events.PushAdded, t == events.PushRemoved:
		return "push list"
	case t == events.TokenSet, t == events.TokenRemoved, t == events.TokenExpired:
		return "token"
	case t == events.IssuerSet, t == events.IssuerRemoved:
		return "issuer"
	}
	return "queue"
}

// eventDetails formats the fields of an event that have no column of their own, the most important
// first.
func eventDetails(e *taskraftv1.Event, wide bool) string {
	var details []string
	add := func(format string, args ...any) { details = append(details, fmt.Sprintf(format, args...)) }
	if e.GetOutcome() != "" {
		add("%s", e.GetOutcome())
	}
	if t := events.ParseType(e.GetType()); e.GetKind() != "" && (t == events.Created || wide) {
		add("kind %s", e.GetKind())
	}
	if e.GetTask() != 0 && e.GetWorkerId() != "" {
		add("worker %s", e.GetWorkerId())
	}
	if e.GetAttempt() > 0 && e.GetFence() != 0 {
		add("attempt %d", e.GetAttempt())
	}
	if e.GetGeneration() > 1 {
		add("generation %d", e.GetGeneration())
	}
	if c := e.GetCause(); e.GetType() == "resumed" { // its cause is the reason why the attempt had been lost
		add("its worker reconnected")
	} else if c != "" && c != e.GetType() {
		add("%s", strings.ReplaceAll(c, "_", " "))
	}
	if e.GetReason() != "" && e.GetReason() != e.GetType() {
		add("reason %s", e.GetReason())
	}
	if e.GetTask() != 0 && e.GetSchedule() != "" {
		add("schedule %s", e.GetSchedule())
	}
	if e.GetTask() != 0 && e.GetBatch() != 0 {
		add("batch %d", e.GetBatch())
	}
	if e.GetBroadcast() != 0 {
		add("of broadcast %d", e.GetBroadcast())
	}
	if e.GetCount() > 0 {
		add("%s", phrase.Plural(int(e.GetCount()), "task"))
	}
	if e.GetStep() != "" {
		add("step %s", e.GetStep())
	}
	if e.GetDetail() != "" {
		add("%s", e.GetDetail())
	}
	if e.GetError() != "" {
		add("%s", e.GetError())
	}
	if wide {
		add("fence %d, session %d, term %d", e.GetFence(), e.GetSession(), e.GetTerm())
	}
	return strings.Join(details, ", ")
}
