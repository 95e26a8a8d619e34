package dashboard

import (
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// maxEventCacheTasks is the number of tasks whose events are cached. With the cache, a page that
// refreshes itself reads only new events.
const maxEventCacheTasks = 64

// taskEventsKey is the cache key for a task's events. It includes the viewer's permissions, because
// they decide which events and errors the viewer gets.
type taskEventsKey struct {
	task                  uint64
	watchScope, readScope stateview.Key
}

// taskEventCache is an LRU cache of the events of recently viewed tasks. Finding the events of one
// task is expensive, because a master scans all events since the task's submit.
type taskEventCache struct {
	mu      sync.Mutex
	entries map[taskEventsKey]*cachedTaskEvents
}

type cachedTaskEvents struct {
	lastUsed time.Time // guarded by taskEventCache.mu

	mu     sync.Mutex // guards reader
	reader timeline.EventReader
}

// getOrCreate returns the entry of a task. If the cache is full, a new entry evicts the least
// recently used one.
func (c *taskEventCache) getOrCreate(key taskEventsKey) *cachedTaskEvents {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry := c.entries[key]
	if entry == nil {
		if c.entries == nil {
			c.entries = make(map[taskEventsKey]*cachedTaskEvents)
		}
		if len(c.entries) >= maxEventCacheTasks {
			var oldest taskEventsKey
			for other, x := range c.entries {
				if o := c.entries[oldest]; o == nil || x.lastUsed.Before(o.lastUsed) {
					oldest = other
				}
			}
			delete(c.entries, oldest)
		}
		entry = new(cachedTaskEvents)
		c.entries[key] = entry
	}
	entry.lastUsed = time.Now()
	return entry
}

// read fetches a task's new events into the cache, and returns the input for the task's timeline
// from all its cached events. complete is false if more events remain to be read.
func (c *taskEventCache) read(ctx context.Context, events taskraftv1.EventServiceClient, t *taskraftv1.Task) (f timeline.Facts, complete bool, err error) {
	entry := c.getOrCreate(taskEventsKey{t.GetId(), viewerScope(ctx, rights.Watch).Key(), viewerScope(ctx, rights.Read).Key()})
	entry.mu.Lock()
	defer entry.mu.Unlock()
	err = entry.reader.Read(ctx, func(ctx context.Context, req *taskraftv1.ListEventsRequest) (*taskraftv1.ListEventsResponse, error) {
		return events.ListEvents(ctx, req)
	}, t)
	return entry.reader.Facts(), entry.reader.Complete(), err
}
