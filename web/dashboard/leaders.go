package dashboard

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/explain/tasklife"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/history"
)

// maxLeaderChanges is how many changes of the leader are remembered.
const maxLeaderChanges = 100

// leaderLog has the changes of the leader that this master has seen, as events of a task's life.
type leaderLog struct {
	mu      sync.Mutex
	term    uint64 // of the newest leader; 0: none was seen
	changes []*taskraftv1.Event
}

// observe takes in who leads at a time. The first one is no change.
func (l *leaderLog) observe(name string, term uint64, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if name == "" || term <= l.term {
		return
	}
	if l.term > 0 {
		l.changes = append(l.changes, &taskraftv1.Event{Type: tasklife.LeaderChanged, Term: term, Member: name, Time: timestamppb.New(at)})
		l.changes = l.changes[max(len(l.changes)-maxLeaderChanges, 0):]
	}
	l.term = term
}

// load takes in what the history knows of the last hour.
func (l *leaderLog) load(h *history.Store, now time.Time) {
	for _, s := range h.Read(now.Add(-time.Hour).Unix(), now.Unix(), int64(history.StepLength/time.Second)) {
		l.observe(s.Leader, s.Term, time.Unix(s.At, 0))
	}
}

func (l *leaderLog) leaders() []*taskraftv1.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.changes)
}

// mergeLeaderChanges adds the leaders that this master has seen to those that the events tell of, which are told
// with the first thing that happens under one.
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
