package dashboard

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	initialSpanEntries  = 4    // entries
	targetEventsPerSpan = 2000 // about as many are wanted of a span
	targetSpanDuration  = 100 * time.Millisecond
)

// reverseEventReader reads events from the newest on, while a stream has them in the order of the log. It
// looks through spans of entries, each of which ends where the last one began; they grow while little
// is found.
type reverseEventReader struct {
	h             *Handler
	ctx           context.Context
	request       *taskraftv1.ListEventsRequest // what is wanted
	matchesAuthor func(principal string) bool   // whose changes are wanted; nil: everybody's
	maxPerSpan    int                           // of a span; 0: all
	position      events.Cursor                 // everything from here on was looked at
	oldest        uint64
	spanEntries   uint64
	mark          events.Mark   // of the API's cursors
	filter        events.Filter // as ask
}

// start has the API check what is wanted, and finds the newest event, unless reading begins elsewhere.
func (r *reverseEventReader) start() error {
	r.request.Since, r.request.PageSize = "now", 1
	resp, err := r.h.events.ListEvents(r.ctx, r.request)
	if err != nil {
		return err
	}
	next, _ := events.ParseCursor(resp.GetNext()) // this master wrote it
	_, r.mark = next.Unmarked()
	r.filter = events.Filter{Task: r.request.GetTask(), Queue: r.request.GetQueue(), Worker: r.request.GetWorkerId(), Batch: r.request.GetBatch()}
	for _, name := range r.request.GetTypes() {
		r.filter.Want(events.ParseType(name))
	}
	oldest, last := r.h.cfg.Node.EventRange()
	if newest := (events.Cursor{Index: last + 1}); r.position == (events.Cursor{}) || newest.Before(r.position) {
		r.position = newest
	}
	r.oldest, r.spanEntries = oldest, initialSpanEntries
	return nil
}

// done reports whether there are no older events.
func (r *reverseEventReader) done() bool { return !(events.Cursor{Index: r.oldest}).Before(r.position) }

// next returns what matches in the next span, newest first.
func (r *reverseEventReader) next() ([]*taskraftv1.Event, error) {
	from, to, start := events.Cursor{Index: r.oldest}, r.position, time.Now()
	last := to.Index // the newest entry of the span
	if to.Sub == 0 {
		last--
	}
	if last >= r.oldest+r.spanEntries {
		from.Index = last - r.spanEntries + 1
	}
	cursors, err := r.scan(from, to)
	if compacted := (*events.CompactedError)(nil); errors.As(err, &compacted) { // dropped since then
		r.oldest = to.Index + 1
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	switch r.position = from; {
	case len(cursors) > targetEventsPerSpan:
		r.spanEntries = max(r.spanEntries/2, 1)
	case len(cursors) < targetEventsPerSpan/4 && time.Since(start) < targetSpanDuration:
		r.spanEntries *= 4
	}
	found, err := r.fetch(cursors)
	slices.Reverse(found)
	return found, err
}

// scan returns the places of the events between two that are wanted.
func (r *reverseEventReader) scan(from, to events.Cursor) (cursors []events.Cursor, err error) {
	feed, err := r.h.cfg.Node.Events(cluster.EventsFrom{Cursor: from}, r.filter)
	if err != nil {
		return nil, err
	}
	defer feed.Close()
	scope := viewerScope(r.ctx, rights.Watch)
	for feed.Cursor().Before(to) {
		if err := r.h.cfg.Node.MoreEvents(r.ctx, feed); err != nil {
			return nil, err
		}
		for {
			e, err := feed.Event()
			if err != nil {
				return nil, err
			}
			if e == nil || !e.Cursor().Before(to) {
				break
			}
			if scope.Queue(e.Queue) && (r.matchesAuthor == nil || r.matchesAuthor(e.Principal)) {
				cursors = append(cursors, e.Cursor())
			}
		}
		if n := len(cursors) - r.maxPerSpan; r.maxPerSpan > 0 && n > 0 {
			cursors = slices.Delete(cursors, 0, n)
		}
	}
	return cursors, nil
}

// fetch asks the API for the events at these places: it leaves out what the viewer may not read.
func (r *reverseEventReader) fetch(cursors []events.Cursor) (out []*taskraftv1.Event, err error) {
	for len(cursors) > 0 {
		r.request.Since = events.Cursor{Index: cursors[0].Index, Sub: cursors[0].Sub - 1}.Marked(r.mark).String()
		r.request.PageSize = int32(min(len(cursors), downloadPageSize))
		if r.matchesAuthor != nil { // those between them are not wanted
			r.request.PageSize = 1
		}
		resp, err := r.h.events.ListEvents(r.ctx, r.request)
		if err != nil {
			return nil, err
		}
		before := len(cursors)
		for _, e := range resp.GetEvents() {
			if len(cursors) > 0 && e.GetCursor() == cursors[0].Marked(r.mark).String() {
				out, cursors = append(out, e), cursors[1:]
			}
		}
		if len(cursors) == before { // the viewer may not see it
			cursors = cursors[1:]
		}
	}
	return out, nil
}

// cursorAtTime returns the place before the first event from a time on.
func (h *Handler) cursorAtTime(ctx context.Context, t time.Time) (events.Cursor, error) {
	low, last := h.cfg.Node.EventRange()
	for high := last + 1; low < high; {
		mid := low + (high-low)/2
		resp, err := h.events.ListEvents(ctx, &taskraftv1.ListEventsRequest{Since: strconv.FormatUint(mid, 10), PageSize: 1})
		if err != nil {
			return events.Cursor{}, err
		}
		if e := resp.GetEvents(); len(e) > 0 && e[0].GetTime().AsTime().Before(t) {
			low = e[0].GetIndex() + 1
		} else {
			high = mid
		}
	}
	return events.Cursor{Index: low}, nil
}
