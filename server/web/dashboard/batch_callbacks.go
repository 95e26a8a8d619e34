package dashboard

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
)

const (
	callbackIDsPerLock   = 4096 // task ids that a search scans each time it locks the state
	callbackLocksPerPage = 64
	maxCallbackSearches  = 256
)

// batchCallback is a task that a batch submits when it finishes.
type batchCallback struct {
	Task        uint64 // 0 until it is submitted
	State       string
	Queue, Kind string
	// When describes the condition under which a pending callback will be submitted.
	When     string
	NewQueue bool // the callback's queue does not exist yet
}

// callbackSearch is the progress of a scan for the callback tasks that a batch has submitted.
// Callbacks have no index. They can be looked up by the time at which the batch finished, but
// retrying the batch erases that time, so earlier callbacks need a scan.
type callbackSearch struct {
	next  uint64 // the first task id that is not scanned yet
	found []uint64
}

// callbackSearchKey identifies a search by its batch and the viewer's scope.
type callbackSearchKey struct {
	id    uint64
	scope stateview.Key
}

// callbackSearchCache lets a page load resume the search of the previous load.
type callbackSearchCache struct {
	mu      sync.Mutex
	byBatch map[callbackSearchKey]callbackSearch
}

func (c *callbackSearchCache) get(batch callbackSearchKey) callbackSearch {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.byBatch[batch]
	return callbackSearch{s.next, slices.Clone(s.found)}
}

func (c *callbackSearchCache) put(batch callbackSearchKey, s callbackSearch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.byBatch[batch]; !known && (c.byBatch == nil || len(c.byBatch) >= maxCallbackSearches) {
		c.byBatch = make(map[callbackSearchKey]callbackSearch)
	}
	c.byBatch[batch] = s
}

// advance scans the next range of task ids, and reports whether more remain.
func (s *callbackSearch) advance(m stateview.View, b *fsm.Batch) (more bool) {
	// Skip the scan if the batch cannot have submitted callbacks yet: it is uncommitted or empty,
	// or its callbacks are still pending.
	if b.CommittedAt == 0 || b.Total == 0 || len(b.FollowUp) > 0 {
		return false
	}
	var last uint64
	for t := range takeFirst(m.Find(&fsmpb.TaskFilter{Until: b.FinishedAt}, 0), 1) {
		last = t.ID
	}
	s.next = max(s.next, b.First+b.Total)
	if s.next > last {
		return false
	}
	end := min(last, s.next+callbackIDsPerLock-1)
	s.found = append(s.found, matchingCallbacks(m, b.ID, &fsmpb.TaskFilter{First: s.next, Last: end})...)
	s.next = end + 1
	return end < last
}

// matchingCallbacks returns the ids of a batch's callbacks among the tasks that match a filter.
func matchingCallbacks(m stateview.View, batch uint64, f *fsmpb.TaskFilter) (ids []uint64) {
	for t := range takeFirst(m.Find(f, 0), callbackIDsPerLock) {
		if t.Extras != nil && t.Extras.FollowsBatch == batch {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// findCallbacks returns the callbacks that a batch has submitted, and those that are still pending.
// If searching is true, the scan is incomplete and the next call may find more.
func (h *Handler) findCallbacks(ctx context.Context, id uint64) (out []batchCallback, searching bool) {
	key := callbackSearchKey{id, viewerScope(ctx, rights.Watch).Key()}
	s, searching := h.callbacks.get(key), true
	for i := 0; i < callbackLocksPerPage && searching; i++ {
		searching = false
		h.readState(ctx, func(m stateview.View) {
			b := m.Batch(id)
			searching = b != nil && s.advance(m, b)
		})
	}
	h.callbacks.put(key, s)
	h.readState(ctx, func(m stateview.View) {
		b := m.Batch(id)
		if b == nil {
			return
		}
		ids := slices.Clone(s.found)
		// The callbacks' submit time equals the batch's finish time, because one log entry does
		// both.
		if b.FinishedAt != 0 {
			ids = append(ids, matchingCallbacks(m, id, &fsmpb.TaskFilter{Since: b.FinishedAt, Until: b.FinishedAt + 1})...)
		}
		slices.Sort(ids)
		for _, task := range slices.Compact(ids) {
			if t, _ := m.Task(task); t != nil {
				out = append(out, batchCallback{Task: t.ID, State: t.State.String(), Queue: t.Queue, Kind: t.Kind})
			}
		}
		addPending := func(specs []*fsmpb.TaskSpec, when string) {
			for _, spec := range specs {
				queue := cmp.Or(spec.GetQueue(), fsm.DefaultQueue)
				out = append(out, batchCallback{Queue: queue, Kind: spec.GetKind(), When: when, NewQueue: m.Queue(queue) == nil})
			}
		}
		addPending(b.FollowUp, "when all tasks have finished")
		addPending(b.OnSuccess, "when all tasks have succeeded")
	})
	return out, searching
}
