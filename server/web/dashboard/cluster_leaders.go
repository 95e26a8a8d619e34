package dashboard

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

// maxLeaderChanges is the number of leader changes that leaderLog retains.
const maxLeaderChanges = 100

// maxLeaderGap is the longest time without a known leader after which the first sight of a new
// leader still counts as the time of its election. After a longer gap, this master may have been
// down or disconnected during the election.
const maxLeaderGap = 3 * timeseries.StepLength

// leaderLog records the leader changes that this master has observed, as events for the timelines
// of tasks and for the Events page.
type leaderLog struct {
	mu       sync.Mutex
	current  leaderTenure // of the latest leader; its term is 0 until a leader is seen
	lastSeen time.Time    // when a leader was last observed
	changes  []*taskraftv1.Event
}

// observe records the leader at a given time. The first leader that it sees does not count as a
// change.
func (l *leaderLog) observe(name string, term uint64, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if name == "" || term < l.current.Term {
		return
	}
	sawElection := at.Sub(l.lastSeen) <= maxLeaderGap
	l.lastSeen = at
	if term == l.current.Term {
		return
	}
	if l.current.Term > 0 {
		l.changes = append(l.changes, &taskraftv1.Event{Type: timeline.LeaderChanged, Term: term, Member: name, Time: timestamppb.New(at)})
		l.changes = l.changes[max(len(l.changes)-maxLeaderChanges, 0):]
	}
	l.current = leaderTenure{Name: name, Term: term, Since: at, Seen: sawElection}
}

// correct returns a tenure with the start that the log has for its term. Unlike the health monitor,
// the log outlasts a restart, and a loss of contact with the leader.
func (l *leaderLog) correct(t leaderTenure) leaderTenure {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case t.Name == "":
	case t.Term == l.current.Term:
		t.Since, t.Seen = l.current.Since, l.current.Seen
	default: // the log has not observed this leader yet
		t.Seen = t.Since.Sub(l.lastSeen) <= maxLeaderGap
	}
	return t
}

// load replays the last hour's leaders from the time series store.
func (l *leaderLog) load(h *timeseries.Store, now time.Time) {
	for _, s := range h.Read(now.Add(-time.Hour).Unix(), now.Unix(), int64(timeseries.StepLength/time.Second)) {
		l.observe(s.Leader, s.Term, time.Unix(s.At, 0))
	}
}

func (l *leaderLog) leaders() []*taskraftv1.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.changes)
}

// mergeLeaderChanges merges the leader changes that this master has observed with those derived
// from events, ordered by term. Of two changes with the same term it takes the earlier time: the
// events reveal a leader only with the first event of its term, and this master may have been down.
func mergeLeaderChanges(fromEvents, observed []*taskraftv1.Event) []*taskraftv1.Event {
	all := slices.Clone(observed)
	for _, e := range fromEvents {
		i := slices.IndexFunc(observed, func(s *taskraftv1.Event) bool { return s.GetTerm() == e.GetTerm() })
		switch {
		case i < 0:
			all = append(all, e)
		case e.GetTime().AsTime().Before(all[i].GetTime().AsTime()):
			all[i] = &taskraftv1.Event{Type: e.GetType(), Term: e.GetTerm(), Member: all[i].GetMember(), Time: e.GetTime()}
		}
	}
	slices.SortFunc(all, func(a, b *taskraftv1.Event) int { return cmp.Compare(a.GetTerm(), b.GetTerm()) })
	return all
}
