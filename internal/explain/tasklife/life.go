package tasklife

import (
	"strings"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Kind is what a part of a life is.
type Kind uint8

// The kinds of parts.
const (
	Moment Kind = iota // it has no length
	Wait               // no worker had the task
	Run                // an attempt
	Fold               // several parts that read alike, see Fold
	Gap                // nobody knows any more what was
)

// Part is a piece of a task's life. What does not concern it is empty.
type Part struct {
	Kind     Kind
	From, To time.Time // the same for a moment
	Open     bool      // it goes on: To is now
	Until    time.Time // when it ends at the latest, if it is open and that is known

	What   string // in words of ours: "waited for a worker", "attempt 3"
	Why    string // the same: what is behind it
	Cause  string // how an attempt ended, as EndedAttempt.cause; how the task did, as Event.type
	Bad    bool   // a person may want to see it first
	Name   string // from users, after What: of a step, a signal, a schedule, a master
	Text   string // from users: an error, a reason, what a worker would need
	By     string // who asked for it, as Event.principal
	Worker string

	Suspended bool // it is a wait for a workflow's sleep, signal or child task

	Attempt uint32
	Fence   uint64
	Task    uint64 // another one that it is about
	Parts   []Part // of a Fold, in order
}

// Took is how long a part lasted, so far.
func (p *Part) Took() time.Duration { return max(p.To.Sub(p.From), 0) }

// Who asked for it: the name of a token, or what else is known of the caller.
func (p *Part) Who() string {
	kind, who, _ := strings.Cut(p.By, ":")
	if name, _, named := strings.Cut(who, "/"); named && kind == "client" {
		return name
	}
	return strings.TrimSpace(kind + " " + who)
}

// Life is what became of one task.
type Life struct {
	From, To time.Time // To is the end of the task, or now
	Live     bool      // it has not ended
	Parts    []Part    // in order; those with a length follow each other without a hole
	// KnownFrom is when the oldest event that is kept happened, if the task is older: before that
	// there is only what its record says.
	KnownFrom time.Time

	Waited, Ran time.Duration
	Attempts    int // of all generations, as far as they are known
}

// Facts is what there is about a task beside its record.
type Facts struct {
	// Events are those of the task, its queue and its workers, in order; see Trail.
	Events []*taskraftv1.Event
	// Leaders are events of the type Led, in order.
	Leaders   []*taskraftv1.Event
	KnownFrom time.Time         // as of Life
	Queue     *taskraftv1.Queue // the task's, as it is now; nil: not known
	// ErrorsHidden says that the viewer gets no errors, so that a call or a wait without one may have failed.
	ErrorsHidden bool

	skipRecordSteps bool // the record's steps, of which there can be thousands, do not become parts
}

// Build tells the life of a task until now. The record must not be older than the events.
func Build(t *taskraftv1.Task, f Facts, now time.Time) *Life {
	b := lifeBuilder{task: t, facts: f, now: now, openIndex: -1}
	if t.GetFinishTime() != nil {
		b.now = t.GetFinishTime().AsTime()
	}
	for _, e := range completeEvents(t, f) {
		b.addEvent(e)
	}
	l := &Life{From: t.GetSubmitTime().AsTime(), To: b.now, Live: t.GetFinishTime() == nil, KnownFrom: f.KnownFrom}
	b.describeOpenPart()
	l.Parts = b.parts
	for i := range l.Parts {
		switch p := &l.Parts[i]; p.Kind {
		case Run:
			l.Ran += p.Took()
			if p.Why != whyResumed {
				l.Attempts++
			}
		case Wait, Gap:
			l.Waited += p.Took()
		}
	}
	return l
}
