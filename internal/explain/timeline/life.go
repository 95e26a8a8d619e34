package timeline

import (
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Kind is the type of a [Part].
type Kind uint8

// The kinds of parts.
const (
	Moment Kind = iota // an instant, without a duration
	Wait               // a period in which no worker had the task
	Run                // an attempt
	Fold               // a summary of several parts; see Life.Folded
	Gap                // a period whose attempts are no longer recorded
)

// Part is a period or an instant in a task's timeline. Fields that do not apply are empty.
type Part struct {
	Kind     Kind
	From, To time.Time // equal for a Moment
	Open     bool      // still in progress, so To is now
	Until    time.Time // the latest possible end of an open part, if known

	What   string // generated text, such as "waited for a worker" or "attempt 3"
	Why    string // generated text that explains the part
	Cause  string // EndedAttempt.cause for an attempt; Event.type for the task's end
	Bad    bool   // a failure or an obstacle, which deserves attention
	Name   string // user text that follows What: a step, signal, schedule or master
	Text   string // user text: an error, a reason, or the requirements for a worker
	By     string // the requester, in the format of Event.principal
	Worker string

	Suspended bool // the part is a wait for a workflow's sleep, signal or child task

	Attempt uint32
	Fence   uint64
	Task    uint64 // another task that the part refers to
	Parts   []Part // the parts that a Fold summarizes, in order
}

// Took returns the duration of the part so far.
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
	From, To time.Time // To is when the task finished, or now
	Live     bool      // the task has not finished
	Parts    []Part    // chronological; the parts with a duration are contiguous
	// KnownFrom is the time of the oldest retained event, if the task is older than that. The parts
	// before it come only from the task's record.
	KnownFrom time.Time

	Waited, Ran time.Duration
	Attempts    int // known attempts of all generations
}

// Facts holds the information about a task that is not in its record.
type Facts struct {
	// Events holds the events of the task, its queue and its workers, in order. See [EventReader].
	Events []*taskraftv1.Event
	// Leaders holds events of the type LeaderChanged, in order.
	Leaders   []*taskraftv1.Event
	KnownFrom time.Time         // see Life.KnownFrom
	Queue     *taskraftv1.Queue // the current state of the task's queue; nil if unknown
	// ErrorsHidden means that errors are withheld from the viewer, so a call or a wait without an
	// error may still have failed.
	ErrorsHidden bool

	skipRecordSteps bool // create no parts for the record's steps, which can be thousands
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
