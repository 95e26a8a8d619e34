package timeline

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
	// readTimeout limits one call of Read. The next call continues where it stopped.
	readTimeout = 2 * time.Second
	// maxEvents limits the events that one eventStream keeps. Events in the middle are dropped
	// first.
	maxEvents = 4000
	pageSize  = 1000
	// minExplainedDuration is how long a finished task must have taken before the reader also
	// fetches the events of queues and workers. Those events explain why the task waited, which is
	// of no interest for a faster task.
	minExplainedDuration = time.Second
)

// relatedEventTypes are the types of queue and worker events that can explain why a task waits.
var relatedEventTypes = []string{"queue_paused", "queue_resumed", "queue_set", "session_opened"}

// EventReader incrementally reads the events that concern one task. The zero value is ready to use.
// It is not safe for concurrent use.
type EventReader struct {
	oldestRetainedTime        time.Time
	taskEvents, relatedEvents eventStream
	leaderChanges             []*taskraftv1.Event
	term                      uint64 // the term up to which leader changes have been searched
	done                      bool   // the task has finished, and all its events have been read
}

// eventStream holds the events that match one filter, in order, and the cursor at which reading
// continues.
type eventStream struct {
	cursor   string
	events   []*taskraftv1.Event
	caughtUp bool // the last read found all events that it needed
}

// Facts returns the events that have been read, as input for [Build].
func (r *EventReader) Facts() Facts {
	f := Facts{KnownFrom: r.oldestRetainedTime, Leaders: slices.Clone(r.leaderChanges)}
	f.Events = slices.Concat(r.taskEvents.events, r.relatedEvents.events)
	slices.SortStableFunc(f.Events, func(a, b *taskraftv1.Event) int {
		return cmp.Or(cmp.Compare(a.GetIndex(), b.GetIndex()), cmp.Compare(positionInLogEntry(a), positionInLogEntry(b)))
	})
	return f
}

// Complete reports whether the last Read got all the events that existed at that time.
func (r *EventReader) Complete() bool {
	return r.done || (r.taskEvents.caughtUp && r.relatedEvents.caughtUp)
}

// Read reads further events. t is the task's record, which must have been fetched before this call.
// Running out of time is not an error: the next call reads the remaining events.
func (r *EventReader) Read(ctx context.Context, list Lister, t *taskraftv1.Task) error {
	if r.done && r.hasReadFinish(t) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	err := r.read(ctx, list, t)
	if status.Code(err) == codes.OutOfRange { // the events at the cursor are no longer retained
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
	if end := t.GetFinishTime(); end != nil && end.AsTime().Before(r.oldestRetainedTime) { // none of the task's events are retained
		r.taskEvents.caughtUp, r.relatedEvents.caughtUp = true, true
		return nil
	}
	// A master scans the event log until the page is full. A finished task has few events, but in a
	// busy cluster many unrelated ones follow them. For such a task, request only about as many
	// events as it has, so that the scan stops early.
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

// hasReadFinish reports whether the event that finished the task's current generation has been
// read.
func (r *EventReader) hasReadFinish(t *taskraftv1.Task) bool {
	n := len(r.taskEvents.events)
	return t.GetFinishTime() != nil && n > 0 && r.taskEvents.events[n-1].GetGeneration() == t.GetGeneration() &&
		slices.Contains([]string{"completed", "dead", "cancelled", "expired", "refused"}, r.taskEvents.events[n-1].GetType())
}

// read reads pages of events until enough returns true, or until it has read all events that
// existed when the first page was returned.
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
		s.events = append(s.events, resp.GetEvents()...)
		s.cursor = resp.GetNext()
		req.PageSize = min(2*req.GetPageSize(), pageSize) // there may be more events than expected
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

// cursorIndex returns the log index in an event cursor.
func cursorIndex(cursor string) uint64 {
	index, _, _ := strings.Cut(cursor, ".")
	n, _ := strconv.ParseUint(index, 10, 64) // a master's cursor is well formed
	return n
}

// positionInLogEntry returns the position of an event among the events of its log entry.
func positionInLogEntry(e *taskraftv1.Event) uint64 {
	_, sub, _ := strings.Cut(e.GetCursor(), ".")
	n, _ := strconv.ParseUint(sub, 10, 32) // a master's cursor is well formed
	return n
}

// findStartCursor returns a cursor for the log entry in which the task was submitted, or for the
// oldest retained entry if that is later.
func (r *EventReader) findStartCursor(ctx context.Context, list Lister, submitted time.Time) (string, error) {
	resp, err := list(ctx, &taskraftv1.ListEventsRequest{PageSize: 1})
	if err != nil || len(resp.GetEvents()) == 0 {
		return resp.GetNext(), err
	}
	first := resp.GetEvents()[0]
	if first.GetTime().AsTime().After(submitted) {
		r.oldestRetainedTime = first.GetTime().AsTime()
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

// searchEvents does a binary search of the log entries from low to high. It returns the first event
// for which match is true, or nil. Once match is true for an event, it must be true for all later
// events.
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
