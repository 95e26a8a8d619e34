package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/explain/tasklife"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// trailsKept is how many tasks' events are remembered: an open page reads on where it was.
const trailsKept = 64

// trailKey is a task with the scopes that decide which of its events and errors a viewer gets.
type trailKey struct {
	task        uint64
	watch, read stateview.Key
}

// trails remember the events of the tasks that were looked at last. To find those of one task, a
// master goes through those of all that have happened since its submit.
type trails struct {
	mu  sync.Mutex
	all map[trailKey]*keptTrail
}

type keptTrail struct {
	used time.Time // guarded by trails.mu

	mu    sync.Mutex // guards the rest
	trail tasklife.EventReader
}

// of returns the trail of a task. The one that nobody has looked at for longest makes room.
func (s *trails) of(key trailKey) *keptTrail {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.all[key]
	if k == nil {
		if s.all == nil {
			s.all = make(map[trailKey]*keptTrail)
		}
		if len(s.all) >= trailsKept {
			var oldest trailKey
			for other, x := range s.all {
				if o := s.all[oldest]; o == nil || x.used.Before(o.used) {
					oldest = other
				}
			}
			delete(s.all, oldest)
		}
		k = new(keptTrail)
		s.all[key] = k
	}
	k.used = time.Now()
	return k
}

// read reads what has happened to a task since the last time; complete: there is no more.
func (s *trails) read(ctx context.Context, events taskraftv1.EventServiceClient, t *taskraftv1.Task) (f tasklife.Facts, complete bool, err error) {
	k := s.of(trailKey{t.GetId(), scopeOf(ctx, rights.Watch).Key(), scopeOf(ctx, rights.Read).Key()})
	k.mu.Lock()
	defer k.mu.Unlock()
	err = k.trail.Read(ctx, func(ctx context.Context, req *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error) {
		return events.ListEvents(ctx, req)
	}, t)
	return k.trail.Facts(), k.trail.Complete(), err
}
