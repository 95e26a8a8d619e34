package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/history"
)

const (
	noMessage    = "(no message)"
	newFor       = 24 * time.Hour // after an error was first seen
	groupsAtOnce = 500            // under one lock
)

// cause is an error in all queues: the groups of dead tasks with one causeID, and the failed attempts
// with that causeID that this master has counted.
type cause struct {
	causeID
	Message        string // of the example; "" if that has succeeded or was removed
	Example        uint64 // the task that failed last
	First, Last    time.Time
	Dead, Failures uint64
	Groups         []*fsm.DeadGroup
	Places         []place
	Workers        []string

	counted []history.Error
}

// place is a queue and kind in which an error occurs.
type place struct{ Queue, Kind string }

// Archived is the address of the archived tasks that died here of the error with this title.
func (p place) Archived(title string) string {
	if title == noMessage {
		title = ""
	}
	return fmt.Sprintf("ui/tasks?archived=true&error=%016x&queue=%s", fsm.GroupID(p.Queue, p.Kind, title), p.Queue)
}

// New reports whether the error began recently.
func (c *cause) New() bool { return time.Since(c.First) < newFor }

// Headline is the message of the example, unless it only repeats the title.
func (c *cause) Headline() string {
	if line := traceback.Summary(c.Message); line != c.Title {
		return line
	}
	return ""
}

// Queues are the affected queues.
func (c *cause) Queues() (out []string) {
	for _, p := range c.Places {
		out = append(out, p.Queue)
	}
	return slices.Compact(out)
}

func (c *cause) add(p place, first, last time.Time, example uint64) {
	if c.First.IsZero() || first.Before(c.First) {
		c.First = first
	}
	if last.After(c.Last) {
		c.Last, c.Example = last, example
	}
	c.Places = append(c.Places, p)
}

// causes returns the errors that the viewer may read in a queue, or in all for "", in no order.
func (h *Handler) causes(ctx context.Context, queue string) []*cause {
	var out []*cause
	byID := make(map[causeID]*cause)
	of := func(kind, title string) *cause {
		id := causeOf(kind, title)
		if byID[id] == nil {
			byID[id] = &cause{causeID: id}
			out = append(out, byID[id])
		}
		return byID[id]
	}
	for _, g := range h.deadGroups(ctx) {
		if queue == "" || g.Queue == queue {
			c := of(g.Kind, g.Error)
			c.Groups, c.Dead = append(c.Groups, g), c.Dead+uint64(g.Count)
			if c.add(place{g.Queue, g.Kind}, time.Unix(0, g.FirstAt), time.Unix(0, g.LastAt), g.Example); c.Example == g.Example {
				c.Message = g.Message
			}
		}
	}
	for _, e := range h.countedErrors(ctx) {
		if queue == "" || e.Queue == queue {
			c := of(e.Kind, e.Title)
			c.counted, c.Failures, c.Workers = append(c.counted, e), c.Failures+e.Count, append(c.Workers, e.Workers...)
			c.add(place{e.Queue, e.Kind}, e.First, e.Last, e.Example)
		}
	}
	for _, c := range out {
		slices.Sort(c.Workers)
		slices.SortFunc(c.Places, func(a, b place) int { return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Kind, b.Kind)) })
		c.Workers, c.Places, c.Failures = slices.Compact(c.Workers), slices.Compact(c.Places), max(c.Failures, c.Dead)
	}
	return out
}

// addMessages reads the errors of examples, which the history does not keep.
func (h *Handler) addMessages(ctx context.Context, causes []*cause) {
	h.table(ctx, func(m stateview.View) {
		for _, c := range causes {
			t, _ := m.Task(c.Example)
			if t == nil {
				continue
			}
			for _, e := range t.Ended {
				if traceback.Title(e.Error) == c.Title {
					c.Message = e.Error
				}
			}
			if traceback.Title(t.Error) == c.Title {
				c.Message = t.Error
			}
		}
	})
}

// archivedMessage returns the error of an example that has left memory, or "" if the archive lacks it too.
func (h *Handler) archivedMessage(ctx context.Context, c *cause) string {
	resp, err := h.tasks.GetTask(ctx, &taskraftv1.GetTaskRequest{Id: c.Example, Consistency: stale})
	if err != nil {
		return ""
	}
	if message := resp.GetTask().GetError(); traceback.Title(message) == c.Title {
		return message
	}
	for _, e := range slices.Backward(resp.GetTask().GetEnded()) {
		if traceback.Title(e.GetError()) == c.Title {
			return e.GetError()
		}
	}
	return ""
}

// deadCache keeps the groups of dead tasks if there are so many that reading them takes noticeable time.
type deadCache struct {
	mu     sync.Mutex
	until  time.Time
	erased uint64 // a deletion ends it early
	groups []*fsm.DeadGroup
}

// allDeadGroups returns every group, with the title that it has from feature level 4 on. The caller must
// not change them.
func (h *Handler) allDeadGroups(ctx context.Context) []*fsm.DeadGroup {
	c := &h.deadCache
	c.mu.Lock()
	defer c.mu.Unlock()
	began, erased := time.Now(), h.cfg.Node.Erased().Count()
	if began.Before(c.until) && erased == c.erased {
		return c.groups
	}
	c.groups, c.until, c.erased = nil, time.Time{}, erased
	for after, more := uint64(0), true; more; {
		more = false
		_, _ = stateview.Everything.Read(ctx, h.cfg.Node, 0, func(m stateview.View) { // as in table
			for g := range first(m.DeadGroups(after), groupsAtOnce) {
				if m.FeatureLevel() < feature.ErrorTitles {
					g.Error = traceback.Title(g.Message)
				}
				g.Error = cmp.Or(g.Error, noMessage)
				c.groups, after, more = append(c.groups, g), g.ID, true
			}
		})
	}
	if len(c.groups) > groupsAtOnce && ctx.Err() == nil {
		c.until = time.Now().Add(min(50*time.Since(began), time.Minute))
	}
	return c.groups
}
