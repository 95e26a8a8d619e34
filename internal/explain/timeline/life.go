package timeline

import (
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Kind is the type of a [Part].
type Kind uint8

// The kinds of [Part] of which a timeline consists.
const (
	Moment Kind = iota // an instant, without a duration
	Wait               // a period in which no worker had the task
	Run                // an attempt
	Fold               // a summary that replaces a stretch of the timeline; see Life.Folded
	Gap                // a period whose attempts are no longer recorded
)

// Part is a period or an instant in a task's timeline. Fields that do not apply are empty.
type Part struct {
	Kind     Kind
	From, To time.Time // the start and the end; equal for an instant
	Open     bool      // still in progress, so To is now
	Until    time.Time // for a period still in progress, its latest possible end, if known

	What string // generated text, such as "waited for a worker" or "attempt 3"
	Why  string // generated text that adds an explanation, such as "retry backoff"
	// Cause tells how an attempt or the task finished. For an attempt it is an EndedAttempt.cause,
	// and for the end of the task it is an Event.type.
	Cause string
	Bad   bool // a failure or an obstacle, which deserves attention
	// Name is user text that is displayed after the description in What. It names a step, signal,
	// schedule or master.
	Name   string
	Text   string // user text: an error, a reason, or the requirements for a worker
	By     string // the requester, in the format of Event.principal
	Worker string

	Suspended bool // the part is a wait for a workflow's sleep, signal or child task

	Attempt uint32
	Fence   uint64
	Term    uint64 // for a change of the leader, the new Raft term
	Task    uint64 // the id of a related task, such as a dependency or a child task
	Parts   []Part // for a summary, the stretch of the timeline that it replaces
}

// Took returns the time from p's start to its end, or until now if p is still in progress.
func (p *Part) Took() time.Duration { return max(p.To.Sub(p.From), 0) }

// Who returns the requester for display: the name of a token, or whatever else is known about the
// caller.
func (p *Part) Who() string {
	kind, who, _ := strings.Cut(p.By, ":")
	if name, _, named := strings.Cut(who, "/"); named && kind == "client" {
		return name
	}
	return strings.TrimSpace(kind + " " + who)
}

// Life is the timeline of one task.
type Life struct {
	From, To time.Time // From is when the task was submitted; To is when it finished, or now
	Live     bool      // the task has not finished
	// Parts holds the waits, attempts and instants in chronological order. Each one that has a
	// duration starts where the previous such one ends.
	Parts []Part
	// KnownFrom is the time of the oldest event that the event log still has, if the task is older
	// than that. The timeline before that time is reconstructed from the stored task alone.
	KnownFrom time.Time

	Waited, Ran time.Duration
	Attempts    int // the number of known attempts, including those before a manual retry
}

// Facts holds the information about a task that is not in its record.
type Facts struct {
	// Events holds the events of the task, its queue and its workers, in order. See [EventReader].
	Events []*taskraftv1.Event
	// Leaders holds events of the type LeaderChanged, in order.
	Leaders   []*taskraftv1.Event
	KnownFrom time.Time         // the time of the oldest retained event, if the task is older than that
	Queue     *taskraftv1.Queue // the current state of the task's queue; nil if unknown
	// ErrorsHidden means that errors are withheld from the viewer. A child task or a wait that
	// shows no error may then still have failed.
	ErrorsHidden bool

	// skipRecordSteps keeps Build from adding the steps that only the stored task lists, of which
	// there can be thousands.
	skipRecordSteps bool
}

// Build returns the timeline of a task up to now. The record t must not be older than the events in
// f.
func Build(t *taskraftv1.Task, f Facts, now time.Time) *Life {
	b := timelineBuilder{task: t, facts: f, now: now, currentPeriodIndex: -1}
	if t.GetFinishTime() != nil {
		b.now = t.GetFinishTime().AsTime()
	}
	for _, e := range fillInMissingEvents(t, f) {
		b.addEvent(e)
	}
	l := &Life{From: t.GetSubmitTime().AsTime(), To: b.now, Live: t.GetFinishTime() == nil, KnownFrom: f.KnownFrom}
	b.describeCurrentPeriod()
	l.Parts = b.parts
	for i := range l.Parts {
		switch p := &l.Parts[i]; p.Kind {
		case Run:
			l.Ran += p.Took()
			if p.Why != resumedExplanation {
				l.Attempts++
			}
		case Wait, Gap:
			l.Waited += p.Took()
		}
	}
	return l
}
