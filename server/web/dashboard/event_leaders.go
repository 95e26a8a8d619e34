package dashboard

import (
	"context"
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// showsLeaderChanges reports whether the page's filter selects leader changes, which concern no
// queue, worker, task or batch, and have no author.
func (p *eventPage) showsLeaderChanges() bool {
	hasSubject := slices.ContainsFunc(p.Fields, func(f *filterField) bool { return f.Name != "until" && f.Value() != "" })
	return !hasSubject && slices.Contains([]string{"", "cluster", "trouble"}, p.Type)
}

// addLeaderChanges inserts the leader changes into a page that covers the log indexes from low to
// high. The event log does not record elections, so they come from the terms of its events, and
// from this master's own observations.
func (h *Handler) addLeaderChanges(ctx context.Context, p *eventPage, low, high uint64) error {
	list := func(ctx context.Context, req *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error) {
		return h.events.ListEvents(ctx, req)
	}
	// Adjacent pages get the same term for their common index, so each change is on one page.
	termAt := func(index uint64) (uint64, error) {
		resp, err := list(ctx, &taskraftv1.ListEventsRequest{Since: strconv.FormatUint(index, 10), PageSize: 1})
		if events := resp.GetEvents(); len(events) > 0 {
			return events[0].GetTerm(), nil
		}
		return resp.GetPosition().GetTerm(), err
	}
	span := timeline.TermSpan{LowIndex: low, HighIndex: high}
	var err error
	if span.After, err = termAt(low); err != nil {
		return err
	}
	if span.Last, err = termAt(high); err != nil {
		return err
	}
	fromEvents, err := timeline.FindLeaderChanges(ctx, list, span, pageSize)
	if err != nil {
		return err
	}
	for _, change := range mergeLeaderChanges(fromEvents, h.leaderLog.leaders()) {
		term := change.GetTerm()
		if term <= span.After || term > span.Last || (!p.until.IsZero() && !change.GetTime().AsTime().Before(p.until)) {
			continue
		}
		at := slices.IndexFunc(p.Events, func(e *taskraftv1.Event) bool { return e.GetTerm() < term })
		if at < 0 {
			at = len(p.Events)
		}
		p.Events = slices.Insert(p.Events, at, change)
	}
	return nil
}
