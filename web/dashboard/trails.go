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

// maxCachedTrails is how many tasks' events are remembered: an open page reads on where it was.
const maxCachedTrails = 64

// trailKey is a task with the scopes that decide which of its events and errors a viewer gets.
type trailKey struct {
	task        uint64
	watch, read stateview.Key
}

// taskEventCache remember the events of the tasks that were looked at last. To find those of one task, a
// master goes through those of all that have happened since its submit.
type taskEventCache struct {
	mu      sync.Mutex
	entries map[trailKey]*cachedTrail
}

type cachedTrail struct {
	lastUsed time.Time // guarded by taskEventCache.mu

	mu    sync.Mutex // guards the rest
	trail tasklife.EventReader
}

// getOrCreate returns the trail of a task. The one that nobody has looked at for longest makes room.
func (c *taskEventCache) getOrCreate(key trailKey) *cachedTrail {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.entries[key]
	if entry == nil {
		if c.entries == nil {
			c.entries = make(map[trailKey]*cachedTrail)
		}
		if len(c.entries) >= maxCachedTrails {
			var oldest trailKey
			for other, x := range c.entries {
				if o := c.entries[oldest]; o == nil || x.lastUsed.Before(o.lastUsed) {
					oldest = other
				}
			}
			delete(c.entries, oldest)
		}
		entry = new(cachedTrail)
		c.entries[key] = entry
	}
	entry.lastUsed = time.Now()
	return entry
}

// read reads what has happened to a task since the last time; complete: there is no more.
func (c *taskEventCache) read(ctx context.Context, events taskraftv1.EventServiceClient, t *taskraftv1.Task) (f tasklife.Facts, complete bool, err error) {
	entry := c.getOrCreate(trailKey{t.GetId(), viewerScope(ctx, rights.Watch).Key(), viewerScope(ctx, rights.Read).Key()})
	entry.mu.Lock()
	defer entry.mu.Unlock()
	err = entry.trail.Read(ctx, func(ctx context.Context, req *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error) {
		return events.ListEvents(ctx, req)
	}, t)
	return entry.trail.Facts(), entry.trail.Complete(), err
}
