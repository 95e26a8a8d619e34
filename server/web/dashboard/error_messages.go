package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/internal/explain/errortally"
	"github.com/taskraft/taskraft/internal/explain/scheduled"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	messagesPerPage      = 10
	examinedTasksPerLock = 100
)

// errorMessages is one page of the distinct messages of an error, the most frequent first.
type errorMessages struct {
	listRange
	Rows     []errortally.Message
	Examined int // the number of tasks whose messages were counted
}

// loadErrorMessages counts the messages of the newest tasks that have an error. It starts with the
// dead and the retrying tasks, which an index finds. If those are few, it also searches the newest
// tasks of the same queues and kinds, for tasks that have recovered from the error.
//
// The cause has only queues that the viewer may read, and the viewer's scope hides the errors of
// child tasks in other queues.
func (h *Handler) loadErrorMessages(r *http.Request, c *errorCause) errorMessages {
	ctx := r.Context()
	indexed := c.deadFilters()
	var nearby []*fsmpb.TaskFilter
	for _, p := range c.Places {
		indexed = append(indexed, &fsmpb.TaskFilter{
			Queue: p.Queue, Group: c.groupIn(p), States: []uint32{uint32(fsm.Scheduled)}, ScheduledFor: scheduledForNumber(scheduled.Retry),
		})
		nearby = append(nearby, &fsmpb.TaskFilter{Queue: p.Queue, Kind: p.Kind})
	}
	var tally errortally.Tally
	seen := make(map[uint64]bool)
	examine := func(ids []uint64, messageOf func(stateview.View, *fsm.Task) (string, bool)) {
		for chunk := range slices.Chunk(ids, examinedTasksPerLock) {
			h.readState(ctx, func(m stateview.View) {
				for _, id := range chunk {
					if seen[id] || tally.Examined() == errortally.DefaultSample {
						continue
					}
					seen[id] = true
					t, _ := m.Task(id)
					if t == nil { // the task was removed after the search
						continue
					}
					if message, ok := messageOf(m, t); ok {
						tally.Add(id, traceback.Summary(message))
					}
				}
			})
		}
	}
	examine(h.newestTaskIDs(ctx, indexed, errortally.DefaultSample), func(m stateview.View, t *fsm.Task) (string, bool) {
		if o := findOrigin(m, t); o != nil && o.causeID == c.causeID {
			return o.message, true
		}
		return cmp.Or(t.Error, t.Reason), true
	})
	if tally.Examined() < errortally.DefaultSample {
		examine(h.newestTaskIDs(ctx, nearby, maxScannedTasks), func(_ stateview.View, t *fsm.Task) (string, bool) {
			message := findMessage(t, c.Title)
			return message, message != "" && c.Scope.contains(t.Queue, t.Kind) && newCauseID(t.Kind, c.Title) == c.causeID
		})
	}

	paging := newListPaging(r, messagesPerPage)
	paging.query, paging.anchor = c.Scope.query(), "#messages"
	out := errorMessages{Examined: tally.Examined()}
	out.Rows, out.listRange = paginate(tally.Messages(), paging, "messages")
	return out
}

// findMessage returns the latest full error with a title among the errors of a task, its attempts
// and its workflow steps. It returns "" if there is none.
func findMessage(t *fsm.Task, title string) string {
	if t.Error != "" && traceback.Title(t.Error) == title {
		return t.Error
	}
	for _, e := range slices.Backward(t.Ended) {
		if e.Error != "" && traceback.Title(e.Error) == title {
			return e.Error
		}
	}
	return findFailedTry(t.Steps().Done, title)
}

// newestMatches returns the n newest tasks that match any of the filters, as the API shows them to
// the viewer.
func (h *Handler) newestMatches(ctx context.Context, filters []*fsmpb.TaskFilter, n int) (out []*taskraftv1.Task, err error) {
	for _, id := range h.newestTaskIDs(ctx, filters, n) {
		tasks, err := h.newestTasks(ctx, fmt.Sprintf("id>=%d id<=%[1]d", id), 1)
		if err != nil {
			return nil, err
		}
		out = append(out, tasks...)
	}
	return out, nil
}

// newestTaskIDs returns the n highest ids of the tasks that match any of the filters, in descending
// order.
func (h *Handler) newestTaskIDs(ctx context.Context, filters []*fsmpb.TaskFilter, n int) (ids []uint64) {
	for _, f := range filters {
		floor := uint64(0) // a task must be newer than this to displace another
		if len(ids) == n {
			floor = ids[n-1]
		}
		h.readState(ctx, func(m stateview.View) {
			for t := range takeFirst(m.Sample().Find(f, 0), n) {
				if t.ID <= floor {
					break
				}
				ids = append(ids, t.ID)
			}
		})
		slices.SortFunc(ids, func(a, b uint64) int { return cmp.Compare(b, a) })
		ids = slices.Compact(ids)
		ids = ids[:min(len(ids), n)]
	}
	return ids
}
