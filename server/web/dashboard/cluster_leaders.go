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

// leaderLog records the leader changes that this master has observed, as events for the timelines
// of tasks.
type leaderLog struct {
	mu      sync.Mutex
	term    uint64 // the term of the latest leader; 0 until a leader is seen
	changes []*taskraftv1.Event
}

// observe records the leader at a given time. The first leader that it sees does not count as a
// change.
func (l *leaderLog) observe(name string, term uint64, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if name == "" || term <= l.term {
		return
	}
	if l.term > 0 {
		l.changes = append(l.changes, &taskraftv1.Event{Type: timeline.LeaderChanged, Term: term, Member: name, Time: timestamppb.New(at)})
		l.changes = l.changes[max(len(l.changes)-maxLeaderChanges, 0):]
	}
	l.term = term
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
// from events, ordered by term. It prefers an observed change, because the events reveal a new
// leader only with the first event of its term.
func mergeLeaderChanges(fromEvents, observed []*taskraftv1.Event) []*taskraftv1.Event {
	all := slices.Clone(observed)
	for _, e := range fromEvents {
		if !slices.ContainsFunc(observed, func(s *taskraftv1.Event) bool { return s.GetTerm() == e.GetTerm() }) {
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b *taskraftv1.Event) int { return cmp.Compare(a.GetTerm(), b.GetTerm()) })
	return all
}
