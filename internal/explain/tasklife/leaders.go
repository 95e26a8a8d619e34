package tasklife

import (
	"context"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxLeaderChanges is how many changes of the leader one Read looks for.
const maxLeaderChanges = 20

// findLeaders finds when the leader changed during the task's life. Events have the term in which
// they happened, and terms only rise: between two events of different terms, the first event of
// the later one is searched for.
func (r *EventReader) findLeaders(ctx context.Context, list Lister, t *taskraftv1.Task) error {
	now, err := list(ctx, &taskraftv1.ListEventsRequest{Since: "now", PageSize: 1})
	if err != nil {
		return err
	}
	last, term := now.GetPosition().GetIndex(), now.GetPosition().GetTerm()
	if n := len(r.taskEvents.events); n > 0 && r.hasReadFinish(t) {
		last, term = r.taskEvents.events[n-1].GetIndex(), r.taskEvents.events[n-1].GetTerm()
	}
	if r.term == 0 {
		r.term = term
	}
	for low := max(now.GetOldestIndex(), 1); r.term < term && len(r.leaderChanges) < maxLeaderChanges; {
		e, err := searchEvents(ctx, list, low, last, func(e *taskraftv1.Event) bool { return e.GetTerm() > r.term })
		if e == nil || err != nil {
			return err // nothing has happened in the new term so far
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

// leaderAt returns who led when an event happened, "" if that is not told: masters give their name
// to what they do by themselves, as to assign tasks.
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
