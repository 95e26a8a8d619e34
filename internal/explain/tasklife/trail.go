package tasklife

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Lister returns a page of events, as EventService.ListEvents does.
type Lister func(context.Context, *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error)

const (
	// readFor is how long Read looks for events. The next one goes on where it ended.
	readFor = 2 * time.Second
	// mostEvents of one task are kept; those in the middle go first.
	mostEvents = 4000
	pageSize   = 1000
	// soon is a life in which nothing needs an explanation.
	soon = time.Second
)

// aroundTypes explain why a task waits.
var aroundTypes = []string{"queue_paused", "queue_resumed", "queue_set", "session_opened"}

// EventReader is the events that concern one task, as far as they were read. The zero value has read
// none. It is not safe for concurrent use.
type EventReader struct {
	knownFrom   time.Time
	own, around track
	led         []*taskraftv1.Event
	term        uint64 // in which the last event happened, or was looked for
	ended       bool   // the task has, and so have its events
}

// track is one kind of events, in order, and the cursor behind them.
type track struct {
	next   string
	events []*taskraftv1.Event
	caught bool // there were no more
}

// Facts is what was read, for Of.
func (r *EventReader) Facts() Facts {
	f := Facts{KnownFrom: r.knownFrom, Leaders: slices.Clone(r.led)}
	f.Events = slices.Concat(r.own.events, r.around.events)
	slices.SortStableFunc(f.Events, func(a, b *taskraftv1.Event) int {
		return cmp.Or(cmp.Compare(a.GetIndex(), b.GetIndex()), cmp.Compare(placeOf(a), placeOf(b)))
	})
	return f
}

// Complete reports whether all events were read that there were.
func (r *EventReader) Complete() bool { return r.ended || r.own.caught && r.around.caught }

// Read reads on, for a record of the task that was read before. What it could not read is read the
// next time.
func (r *EventReader) Read(ctx context.Context, list Lister, t *taskraftv1.Task) error {
	if r.ended && r.over(t) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readFor)
	defer cancel()
	err := r.read(ctx, list, t)
	if status.Code(err) == codes.OutOfRange { // the events behind the cursor are gone
		*r = EventReader{}
		err = r.read(ctx, list, t)
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (r *EventReader) read(ctx context.Context, list Lister, t *taskraftv1.Task) error {
	if r.own.next == "" {
		from, err := r.begin(ctx, list, t.GetSubmitTime().AsTime())
		if err != nil {
			return err
		}
		r.own.next, r.around.next = from, from
	}
	if end := t.GetFinishTime(); end != nil && end.AsTime().Before(r.knownFrom) { // all of its events are gone
		r.own.caught, r.around.caught = true, true
		return nil
	}
	// An ended task has few events and a busy cluster has many behind them: small pages end early.
	size := pageSize
	if t.GetFinishTime() != nil {
		size = min(2*int(t.GetAttempts())+len(t.GetSteps())+1, pageSize)
	}
	over := func() bool { return r.over(t) }
	if err := r.own.read(ctx, list, &taskraftv1.ListEventsRequest{Task: t.GetId(), PageSize: int32(size)}, over); err != nil {
		return err
	}
	end := t.GetFinishTime()
	if end == nil || end.AsTime().Sub(t.GetSubmitTime().AsTime()) > soon {
		past := func() bool {
			n := len(r.around.events)
			return end != nil && n > 0 && r.around.events[n-1].GetTime().AsTime().After(end.AsTime())
		}
		if err := r.around.read(ctx, list, &taskraftv1.ListEventsRequest{Types: aroundTypes, PageSize: pageSize}, past); err != nil {
			return err
		}
	} else {
		r.around.caught = true
	}
	r.ended = r.over(t) && r.around.caught
	return r.findLeaders(ctx, list, t)
}

// over reports whether the end of the present generation was read.
func (r *EventReader) over(t *taskraftv1.Task) bool {
	n := len(r.own.events)
	return t.GetFinishTime() != nil && n > 0 && r.own.events[n-1].GetGeneration() == t.GetGeneration() &&
		slices.Contains([]string{"completed", "dead", "cancelled", "expired", "refused"}, r.own.events[n-1].GetType())
}

// read reads pages until there is nothing more, or enough.
func (k *track) read(ctx context.Context, list Lister, req *taskraftv1.ListEventsRequest, enough func() bool) error {
	k.caught = false
	for until := uint64(0); !enough(); {
		req.Since = k.next
		resp, err := list(ctx, req)
		if err != nil {
			return err
		}
		if until == 0 {
			until = resp.GetPosition().GetIndex()
		}
		k.events, k.next = append(k.events, resp.GetEvents()...), resp.GetNext()
		req.PageSize = min(2*req.GetPageSize(), pageSize) // it has more events than was to be expected
		if n := len(k.events); n > mostEvents {
			k.events = slices.Delete(k.events, mostEvents/4, n-mostEvents*3/4)
		}
		if indexOf(k.next) > until {
			break
		}
	}
	k.caught = true
	return nil
}

// indexOf is the entry of a cursor.
func indexOf(cursor string) uint64 {
	index, _, _ := strings.Cut(cursor, ".")
	n, _ := strconv.ParseUint(index, 10, 64) // the master wrote it
	return n
}

// placeOf is an event's place in its entry.
func placeOf(e *taskraftv1.Event) uint64 {
	_, sub, _ := strings.Cut(e.GetCursor(), ".")
	n, _ := strconv.ParseUint(sub, 10, 32) // the master wrote it
	return n
}

// begin finds the entry in which the task was submitted, or the oldest one that is kept.
func (r *EventReader) begin(ctx context.Context, list Lister, submitted time.Time) (string, error) {
	resp, err := list(ctx, &taskraftv1.ListEventsRequest{PageSize: 1})
	if err != nil || len(resp.GetEvents()) == 0 {
		return resp.GetNext(), err
	}
	first := resp.GetEvents()[0]
	if first.GetTime().AsTime().After(submitted) {
		r.knownFrom = first.GetTime().AsTime()
		r.term = first.GetTerm()
		return strconv.FormatUint(first.GetIndex(), 10), nil
	}
	at, err := search(ctx, list, first.GetIndex(), resp.GetPosition().GetIndex(), func(e *taskraftv1.Event) bool {
		return !e.GetTime().AsTime().Before(submitted)
	})
	if at == nil {
		return strconv.FormatUint(resp.GetPosition().GetIndex(), 10), err
	}
	r.term = at.GetTerm()
	return strconv.FormatUint(at.GetIndex(), 10), err
}

// search returns the first event for which is holds, in entries from low to high; nil if there is
// none. From one event on it has to hold for all.
func search(ctx context.Context, list Lister, low, high uint64, is func(*taskraftv1.Event) bool) (found *taskraftv1.Event, err error) {
	for low <= high {
		mid := low + (high-low)/2
		resp, err := list(ctx, &taskraftv1.ListEventsRequest{Since: strconv.FormatUint(mid, 10), PageSize: 1})
		if err != nil {
			return nil, err
		}
		switch events := resp.GetEvents(); {
		case len(events) == 0 || is(events[0]):
			if len(events) > 0 {
				found = events[0]
			}
			high = mid - 1
		default:
			low = events[0].GetIndex() + 1
		}
	}
	return found, nil
}
