package timeline

import (
	"context"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxLeaderChanges limits the leader changes that an EventReader collects.
const maxLeaderChanges = 20

// findLeaders finds the leader changes during the task's life.
func (r *EventReader) findLeaders(ctx context.Context, list Lister, t *taskraftv1.Task) error {
	now, err := list(ctx, &taskraftv1.ListEventsRequest{Since: "now", PageSize: 1})
	if err != nil {
		return err
	}
	last, term := now.GetPosition().GetIndex(), now.GetPosition().GetTerm()
	if n := len(r.taskEvents.events); n > 0 && r.hasReadFinish(t) {
		last = r.taskEvents.events[n-1].GetIndex()
		term = r.taskEvents.events[n-1].GetTerm()
	}
	if r.term == 0 {
		r.term = term
	}
	span := TermSpan{After: r.term, Last: term, LowIndex: now.GetOldestIndex(), HighIndex: last}
	changes, err := FindLeaderChanges(ctx, list, span, maxLeaderChanges-len(r.leaderChanges))
	if len(changes) > 0 {
		r.leaderChanges = append(r.leaderChanges, changes...)
		r.term = changes[len(changes)-1].GetTerm()
	}
	return err
}

// TermSpan selects the terms above After, up to and including Last. Their first events must be
// between the log indexes LowIndex and HighIndex.
type TermSpan struct{ After, Last, LowIndex, HighIndex uint64 }

// FindLeaderChanges returns an event of the type [LeaderChanged] for each of the first limit terms
// of a span that have events. It has the time of the term's first event, which is at or after the
// election. Each event carries its term, and terms only increase, so a binary search finds them.
// After an error, the result has the changes that were found until then.
func FindLeaderChanges(ctx context.Context, list Lister, span TermSpan, limit int) (changes []*taskraftv1.Event, err error) {
	for term, low := span.After, max(span.LowIndex, 1); term < span.Last && len(changes) < limit; {
		e, err := searchEvents(ctx, list, low, span.HighIndex, func(e *taskraftv1.Event) bool { return e.GetTerm() > term })
		if e == nil || e.GetTerm() > span.Last || err != nil {
			// If err is nil, the search has found nothing because the new term has no events yet.
			return changes, err
		}
		name, err := leaderAt(ctx, list, e)
		if err != nil {
			return changes, err
		}
		changes = append(changes, &taskraftv1.Event{Type: LeaderChanged, Index: e.GetIndex(), Term: e.GetTerm(), Time: e.GetTime(), Member: name})
		term, low = e.GetTerm(), e.GetIndex()
	}
	return changes, nil
}

// leaderAt returns the name of the leader in e's term, or "" if the following events do not reveal
// it. It looks for an event that the leader caused itself, such as an assignment, because
// Event.principal then names the leader.
func leaderAt(ctx context.Context, list Lister, e *taskraftv1.Event) (string, error) {
	page, err := list(ctx, &taskraftv1.ListEventsRequest{Since: strconv.FormatUint(e.GetIndex(), 10), PageSize: 100})
	if err != nil {
		return "", err
	}
	for _, next := range page.GetEvents() {
		if name, ok := strings.CutPrefix(next.GetPrincipal(), "master:"); ok && next.GetTerm() == e.GetTerm() {
			return name, nil
		}
	}
	return "", nil
}
