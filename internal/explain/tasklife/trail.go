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
	// readTimeout is how long Read looks for events. The next one goes on where it ended.
	readTimeout = 2 * time.Second
	// maxEvents of one task are kept; those in the middle go first.
	maxEvents = 4000
	pageSize  = 1000
	// minExplainedDuration is a life in which nothing needs an explanation.
	minExplainedDuration = time.Second
)

// relatedEventTypes explain why a task waits.
var relatedEventTypes = []string{"queue_paused", "queue_resumed", "queue_set", "session_opened"}

// EventReader is the events that concern one task, as far as they were read. The zero value has read
// none. It is not safe for concurrent use.
type EventReader struct {
	knownFrom                 time.Time
	taskEvents, relatedEvents eventStream
	leaderChanges             []*taskraftv1.Event
	term                      uint64 // in which the last event happened, or was looked for
	done                      bool   // the task has, and so have its events
}

// eventStream is one kind of events, in order, and the cursor behind them.
type eventStream struct {
	cursor   string
	events   []*taskraftv1.Event
	caughtUp bool // there were no more
}

// Facts is what was read, for Of.
func (r *EventReader) Facts() Facts {
	f := Facts{KnownFrom: r.knownFrom, Leaders: slices.Clone(r.leaderChanges)}
	f.Events = slices.Concat(r.taskEvents.events, r.relatedEvents.events)
	slices.SortStableFunc(f.Events, func(a, b *taskraftv1.Event) int {
		return cmp.Or(cmp.Compare(a.GetIndex(), b.GetIndex()), cmp.Compare(offsetInEntry(a), offsetInEntry(b)))
	})
	return f
}

// Complete reports whether all events were read that there were.
func (r *EventReader) Complete() bool {
	return r.done || r.taskEvents.caughtUp && r.relatedEvents.caughtUp
}

// Read reads on, for a record of the task that was read before. What it could not read is read the
// next time.
func (r *EventReader) Read(ctx context.Context, list Lister, t *taskraftv1.Task) error {
	if r.done && r.hasReadFinish(t) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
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
	if r.taskEvents.cursor == "" {
		from, err := r.findStartCursor(ctx, list, t.GetSubmitTime().AsTime())
		if err != nil {
			return err
		}
		r.taskEvents.cursor, r.relatedEvents.cursor = from, from
	}
	if end := t.GetFinishTime(); end != nil && end.AsTime().Before(r.knownFrom) { // all of its events are gone
		r.taskEvents.caughtUp, r.relatedEvents.caughtUp = true, true
		return nil
	}
	// An ended task has few events and a busy cluster has many behind them: small pages end early.
	size := pageSize
	if t.GetFinishTime() != nil {
		size = min(2*int(t.GetAttempts())+len(t.GetSteps())+1, pageSize)
	}
	hasReadFinish := func() bool { return r.hasReadFinish(t) }
	if err := r.taskEvents.read(ctx, list, &taskraftv1.ListEventsRequest{Task: t.GetId(), PageSize: int32(size)}, hasReadFinish); err != nil {
		return err
	}
	end := t.GetFinishTime()
	if end == nil || end.AsTime().Sub(t.GetSubmitTime().AsTime()) > minExplainedDuration {
		isPastFinish := func() bool {
			n := len(r.relatedEvents.events)
			return end != nil && n > 0 && r.relatedEvents.events[n-1].GetTime().AsTime().After(end.AsTime())
		}
		if err := r.relatedEvents.read(ctx, list, &taskraftv1.ListEventsRequest{Types: relatedEventTypes, PageSize: pageSize}, isPastFinish); err != nil {
			return err
		}
	} else {
		r.relatedEvents.caughtUp = true
	}
	r.done = r.hasReadFinish(t) && r.relatedEvents.caughtUp
	return r.findLeaders(ctx, list, t)
}

// hasReadFinish reports whether the end of the present generation was read.
func (r *EventReader) hasReadFinish(t *taskraftv1.Task) bool {
	n := len(r.taskEvents.events)
	return t.GetFinishTime() != nil && n > 0 && r.taskEvents.events[n-1].GetGeneration() == t.GetGeneration() &&
		slices.Contains([]string{"completed", "dead", "cancelled", "expired", "refused"}, r.taskEvents.events[n-1].GetType())
}

// read reads pages until there is nothing more, or enough.
func (s *eventStream) read(ctx context.Context, list Lister, req *taskraftv1.ListEventsRequest, enough func() bool) error {
	s.caughtUp = false
	for until := uint64(0); !enough(); {
		req.Since = s.cursor
		resp, err := list(ctx, req)
		if err != nil {
			return err
		}
		if until == 0 {
			until = resp.GetPosition().GetIndex()
		}
		s.events, s.cursor = append(s.events, resp.GetEvents()...), resp.GetNext()
		req.PageSize = min(2*req.GetPageSize(), pageSize) // it has more events than was to be expected
		if n := len(s.events); n > maxEvents {
			s.events = slices.Delete(s.events, maxEvents/4, n-maxEvents*3/4)
		}
		if cursorIndex(s.cursor) > until {
			break
		}
	}
	s.caughtUp = true
	return nil
}

// cursorIndex is the entry of a cursor.
func cursorIndex(cursor string) uint64 {
	index, _, _ := strings.Cut(cursor, ".")
	n, _ := strconv.ParseUint(index, 10, 64) // the master wrote it
	return n
}

// offsetInEntry is an event's place in its entry.
func offsetInEntry(e *taskraftv1.Event) uint64 {
	_, sub, _ := strings.Cut(e.GetCursor(), ".")
	n, _ := strconv.ParseUint(sub, 10, 32) // the master wrote it
	return n
}

// findStartCursor finds the entry in which the task was submitted, or the oldest one that is kept.
func (r *EventReader) findStartCursor(ctx context.Context, list Lister, submitted time.Time) (string, error) {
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
	at, err := searchEvents(ctx, list, first.GetIndex(), resp.GetPosition().GetIndex(), func(e *taskraftv1.Event) bool {
		return !e.GetTime().AsTime().Before(submitted)
	})
	if at == nil {
		return strconv.FormatUint(resp.GetPosition().GetIndex(), 10), err
	}
	r.term = at.GetTerm()
	return strconv.FormatUint(at.GetIndex(), 10), err
}

// searchEvents returns the first event for which is holds, in entries from low to high; nil if there is
// none. From one event on it has to hold for all.
func searchEvents(ctx context.Context, list Lister, low, high uint64, match func(*taskraftv1.Event) bool) (found *taskraftv1.Event, err error) {
	for low <= high {
		mid := low + (high-low)/2
		resp, err := list(ctx, &taskraftv1.ListEventsRequest{Since: strconv.FormatUint(mid, 10), PageSize: 1})
		if err != nil {
			return nil, err
		}
		switch events := resp.GetEvents(); {
		case len(events) == 0 || match(events[0]):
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
