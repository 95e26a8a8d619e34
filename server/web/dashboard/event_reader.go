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
	// initialEntriesPerScan is the number of log entries whose events a reader scans first.
	initialEntriesPerScan = 4
	// targetEventsPerScan is the number of matching events above which the next scan covers half as
	// many log entries.
	targetEventsPerScan = 2000
	targetScanDuration  = 100 * time.Millisecond
)

// reverseEventReader reads events newest first, although an event stream runs only forwards. It
// scans one range of log entries at a time, and each range ends where the previous one started. The
// ranges grow while they contain few matches.
type reverseEventReader struct {
	h             *Handler
	ctx           context.Context
	request       *taskraftv1.ListEventsRequest // the API request, whose fields select the events
	matchesAuthor func(principal string) bool   // nil matches every principal
	// maxEventsPerScan limits the result of each call of next to its newest events. 0 means no
	// limit.
	maxEventsPerScan int
	// position is where the next scan ends. All later events have been scanned.
	position       events.Cursor
	oldest         uint64
	entriesPerScan uint64
	// mark is the tag in the API's cursors that distinguishes a restored cluster from the original.
	mark events.Mark
	// filter selects the same events as request, for reading this master's event log directly.
	filter events.Filter
}

// start validates the filter with an API call, and positions the reader after the newest event. If
// an earlier position is already set, start keeps it.
func (r *reverseEventReader) start() error {
	r.request.Since, r.request.PageSize = "now", 1
	resp, err := r.h.events.ListEvents(r.ctx, r.request)
	if err != nil {
		return err
	}
	next, _ := events.ParseCursor(resp.GetNext()) // this master wrote the cursor, so it is valid
	_, r.mark = next.Unmarked()
	r.filter = events.Filter{Task: r.request.GetTask(), Queue: r.request.GetQueue(), Worker: r.request.GetWorkerId(), Batch: r.request.GetBatch()}
	for _, name := range r.request.GetTypes() {
		r.filter.Want(events.ParseType(name))
	}
	oldest, last := r.h.cfg.Node.EventRange()
	if newest := (events.Cursor{Index: last + 1}); r.position == (events.Cursor{}) || newest.Before(r.position) {
		r.position = newest
	}
	r.oldest, r.entriesPerScan = oldest, initialEntriesPerScan
	return nil
}

// done reports whether there are no older events.
func (r *reverseEventReader) done() bool { return !(events.Cursor{Index: r.oldest}).Before(r.position) }

// next scans the next older range of log entries, and returns its matching events, newest first.
func (r *reverseEventReader) next() ([]*taskraftv1.Event, error) {
	from := events.Cursor{Index: r.oldest}
	to := r.position
	start := time.Now()
	last := to.Index // the newest log entry to scan
	if to.Sub == 0 {
		last--
	}
	if last >= r.oldest+r.entriesPerScan {
		from.Index = last - r.entriesPerScan + 1
	}
	cursors, err := r.scan(from, to)
	if compacted := (*events.CompactedError)(nil); errors.As(err, &compacted) { // these events were dropped after the reader started
		r.oldest = to.Index + 1
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r.position = from
	switch {
	case len(cursors) > targetEventsPerScan:
		r.entriesPerScan = max(r.entriesPerScan/2, 1)
	case len(cursors) < targetEventsPerScan/4 && time.Since(start) < targetScanDuration:
		r.entriesPerScan *= 4
	}
	found, err := r.fetch(cursors)
	slices.Reverse(found)
	return found, err
}

// scan returns the cursors of the matching events between from and to.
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
		if n := len(cursors) - r.maxEventsPerScan; r.maxEventsPerScan > 0 && n > 0 {
			cursors = slices.Delete(cursors, 0, n)
		}
	}
	return cursors, nil
}

// fetch reads the events at the given cursors through the API, which omits what the viewer may not
// read.
func (r *reverseEventReader) fetch(cursors []events.Cursor) (out []*taskraftv1.Event, err error) {
	for len(cursors) > 0 {
		r.request.Since = events.Cursor{Index: cursors[0].Index, Sub: cursors[0].Sub - 1}.Marked(r.mark).String()
		r.request.PageSize = int32(min(len(cursors), downloadPageSize))
		if r.matchesAuthor != nil { // the API cannot filter by author, so fetch events one by one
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
		// The API has omitted the first event, which the viewer may not see. Skip it, so that the
		// loop makes progress.
		if len(cursors) == before {
			cursors = cursors[1:]
		}
	}
	return out, nil
}

// cursorAtTime returns the cursor just before the first event at or after t, by binary search.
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
