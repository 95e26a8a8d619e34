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
	firstSpan = 4    // entries
	eventsPer = 2000 // about as many are wanted of a span
	spanTakes = 100 * time.Millisecond
)

// eventsBack reads events from the newest on, while a stream has them in the order of the log. It
// looks through spans of entries, each of which ends where the last one began; they grow while little
// is found.
type eventsBack struct {
	h      *Handler
	ctx    context.Context
	ask    *taskraftv1.ListEventsRequest // what is wanted
	by     func(principal string) bool   // whose changes are wanted; nil: everybody's
	keep   int                           // of a span; 0: all
	at     events.Cursor                 // everything from here on was looked at
	oldest uint64
	span   uint64
	mark   events.Mark   // of the API's cursors
	filter events.Filter // as ask
}

// start has the API check what is wanted, and finds the newest event, unless reading begins elsewhere.
func (b *eventsBack) start() error {
	b.ask.Since, b.ask.PageSize = "now", 1
	resp, err := b.h.events.ListEvents(b.ctx, b.ask)
	if err != nil {
		return err
	}
	next, _ := events.ParseCursor(resp.GetNext()) // this master wrote it
	_, b.mark = next.Unmarked()
	b.filter = events.Filter{Task: b.ask.GetTask(), Queue: b.ask.GetQueue(), Worker: b.ask.GetWorkerId(), Batch: b.ask.GetBatch()}
	for _, name := range b.ask.GetTypes() {
		b.filter.Want(events.ParseType(name))
	}
	oldest, last := b.h.cfg.Node.EventRange()
	if newest := (events.Cursor{Index: last + 1}); b.at == (events.Cursor{}) || newest.Before(b.at) {
		b.at = newest
	}
	b.oldest, b.span = oldest, firstSpan
	return nil
}

// done reports whether there are no older events.
func (b *eventsBack) done() bool { return !(events.Cursor{Index: b.oldest}).Before(b.at) }

// more returns what matches in the next span, newest first.
func (b *eventsBack) more() ([]*taskraftv1.Event, error) {
	from, to, began := events.Cursor{Index: b.oldest}, b.at, time.Now()
	last := to.Index // the newest entry of the span
	if to.Sub == 0 {
		last--
	}
	if last >= b.oldest+b.span {
		from.Index = last - b.span + 1
	}
	places, err := b.scan(from, to)
	if gone := (*events.CompactedError)(nil); errors.As(err, &gone) { // dropped since then
		b.oldest = to.Index + 1
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	switch b.at = from; {
	case len(places) > eventsPer:
		b.span = max(b.span/2, 1)
	case len(places) < eventsPer/4 && time.Since(began) < spanTakes:
		b.span *= 4
	}
	found, err := b.fetch(places)
	slices.Reverse(found)
	return found, err
}

// scan returns the places of the events between two that are wanted.
func (b *eventsBack) scan(from, to events.Cursor) (places []events.Cursor, err error) {
	feed, err := b.h.cfg.Node.Events(cluster.EventsFrom{Cursor: from}, b.filter)
	if err != nil {
		return nil, err
	}
	defer feed.Close()
	scope := scopeOf(b.ctx, rights.Watch)
	for feed.Cursor().Before(to) {
		if err := b.h.cfg.Node.MoreEvents(b.ctx, feed); err != nil {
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
			if scope.Queue(e.Queue) && (b.by == nil || b.by(e.Principal)) {
				places = append(places, e.Cursor())
			}
		}
		if n := len(places) - b.keep; b.keep > 0 && n > 0 {
			places = slices.Delete(places, 0, n)
		}
	}
	return places, nil
}

// fetch asks the API for the events at these places: it leaves out what the viewer may not read.
func (b *eventsBack) fetch(places []events.Cursor) (out []*taskraftv1.Event, err error) {
	for len(places) > 0 {
		b.ask.Since = events.Cursor{Index: places[0].Index, Sub: places[0].Sub - 1}.Marked(b.mark).String()
		b.ask.PageSize = int32(min(len(places), savedPage))
		if b.by != nil { // those between them are not wanted
			b.ask.PageSize = 1
		}
		resp, err := b.h.events.ListEvents(b.ctx, b.ask)
		if err != nil {
			return nil, err
		}
		left := len(places)
		for _, e := range resp.GetEvents() {
			if len(places) > 0 && e.GetCursor() == places[0].Marked(b.mark).String() {
				out, places = append(out, e), places[1:]
			}
		}
		if len(places) == left { // the viewer may not see it
			places = places[1:]
		}
	}
	return out, nil
}

// entryAt returns the place before the first event from a time on.
func (h *Handler) entryAt(ctx context.Context, t time.Time) (events.Cursor, error) {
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
