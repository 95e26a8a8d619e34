package timeline

import (
	"context"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxLeaderChanges limits the leader changes that an EventReader collects.
const maxLeaderChanges = 20

// findLeaders finds the leader changes during the task's life. Each event carries its term, and
// terms only increase, so a binary search finds the first event of each later term.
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
	for low := max(now.GetOldestIndex(), 1); r.term < term && len(r.leaderChanges) < maxLeaderChanges; {
		e, err := searchEvents(ctx, list, low, last, func(e *taskraftv1.Event) bool { return e.GetTerm() > r.term })
		if e == nil || err != nil {
			// If err is nil, the search has found nothing because the new term has no events yet.
			return err
		}
		name, err := leaderAt(ctx, list, e)
		if err != nil {
			return err
		}
		r.leaderChanges = append(r.leaderChanges, &taskraftv1.Event{Type: LeaderChanged, Index: e.GetIndex(), Term: e.GetTerm(), Time: e.GetTime(), Member: name})
		r.term, low = e.GetTerm(), e.GetIndex()
	}
	return nil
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
