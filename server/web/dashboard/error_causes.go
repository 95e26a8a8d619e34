package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/traceback"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

const (
	noMessageTitle    = "(no message)"
	newErrorAge       = 24 * time.Hour // how long an error counts as new
	deadGroupsPerLock = 500
	// maxTriesSearched is how many of a task's failed workflow steps are searched for the full
	// message of an error.
	maxTriesSearched = 20
)

// errorCause is one row of the Errors page: a distinct error, with its occurrences in all queues.
// It combines two sources. The replicated state has the dead tasks with this error, and this
// master's time series store counts the attempts and workflow steps that failed with it.
type errorCause struct {
	causeID
	Scope errorScope // the queues and kinds that the other fields cover
	// Message is the full error of the task that failed last. It is "" if that task has since
	// succeeded or was removed.
	Message        string
	Example        uint64 // the task that failed last
	First, Last    time.Time
	Dead, Failures uint64
	Groups         []*fsm.DeadGroup
	Places         []queueKind
	Workers        []string
	Steps          []string // names of workflow steps

	propagatedCount uint64 // dead tasks that got the error from a child task
	failureCounts   []timeseries.Error
}

// queueKind is a queue and a task kind in which an error occurs.
type queueKind struct{ Queue, Kind string }

// To returns the URL of the error's page, with the same scope.
func (c *errorCause) To() string { return pageURL(c.UnscopedURL(), c.Scope.query()) }

// UnscopedURL returns the URL of the error's page for all queues and kinds.
func (c *errorCause) UnscopedURL() string { return c.causeID.To() }

// Archived returns the URL of the list of archived tasks that failed with this error in one queue
// and kind.
func (c *errorCause) Archived(p queueKind) string {
	id := c.groupIn(p)
	for _, g := range c.Groups {
		// A workflow that failed because of a step or a child task is grouped under its own error,
		// not the underlying one. Use the id of that group.
		if g.Queue == p.Queue && g.Kind == p.Kind && g.Error != c.Title {
			id = g.ID
		}
	}
	return fmt.Sprintf("ui/tasks?archived=true&error=%016x&queue=%s", id, p.Queue)
}

// groupIn returns the id of the group that tasks with this error have in one queue and kind.
func (c *errorCause) groupIn(p queueKind) uint64 {
	if c.Title == noMessageTitle {
		return fsm.GroupID(p.Queue, p.Kind, "")
	}
	return fsm.GroupID(p.Queue, p.Kind, c.Title)
}

// deadFilters returns a filter for each group of dead tasks with this error.
func (c *errorCause) deadFilters() (out []*fsmpb.TaskFilter) {
	for _, g := range c.Groups {
		out = append(out, &fsmpb.TaskFilter{Queue: g.Queue, Group: g.ID})
	}
	return out
}

// MayLackWorkers reports whether the error may have occurred on more workers than were recorded.
func (c *errorCause) MayLackWorkers() bool {
	return slices.ContainsFunc(c.failureCounts, func(e timeseries.Error) bool { return len(e.Workers) >= timeseries.MaxWorkersPerError })
}

// MayLackSteps reports whether the error may have occurred in more steps than were recorded.
func (c *errorCause) MayLackSteps() bool {
	return slices.ContainsFunc(c.failureCounts, func(e timeseries.Error) bool { return len(e.Steps) >= timeseries.MaxStepsPerError })
}

// New reports whether the error first occurred within newErrorAge.
func (c *errorCause) New() bool { return time.Since(c.First) < newErrorAge }

// Headline returns a one-line summary of the full error message, or "" if that would only repeat
// the error's title.
func (c *errorCause) Headline() string {
	if line := traceback.Summary(c.Message); line != c.Title {
		return line
	}
	return ""
}

// Queues returns the affected queues.
func (c *errorCause) Queues() (out []string) {
	for _, p := range c.Places {
		out = append(out, p.Queue)
	}
	return slices.Compact(out)
}

func (c *errorCause) add(p queueKind, first, last time.Time, example uint64) {
	if c.First.IsZero() || first.Before(c.First) {
		c.First = first
	}
	if last.After(c.Last) {
		c.Last, c.Example = last, example
	}
	c.Places = append(c.Places, p)
}

func (c *errorCause) addGroup(g deadGroup) {
	c.Groups = append(c.Groups, g.DeadGroup)
	c.Dead += uint64(g.Count)
	c.add(queueKind{g.Queue, g.Kind}, time.Unix(0, g.FirstAt), time.Unix(0, g.LastAt), g.Example)
	message := g.Message
	if o := g.origin; o != nil {
		message = o.message
		if o.step != "" {
			c.Steps = append(c.Steps, o.step)
		}
		if len(o.queues) > 0 {
			c.propagatedCount += uint64(g.Count)
		}
	}
	if c.Example == g.Example {
		c.Message = message
	}
}

// listCauses returns the errors in a scope that the viewer may read, unsorted.
func (h *Handler) listCauses(ctx context.Context, scope errorScope) []*errorCause {
	var out []*errorCause
	byID := make(map[causeID]*errorCause)
	causeFor := func(id causeID) *errorCause {
		if byID[id] == nil {
			byID[id] = &errorCause{causeID: id, Scope: scope}
			out = append(out, byID[id])
		}
		return byID[id]
	}
	for _, g := range h.deadGroups(ctx) {
		if scope.contains(g.Queue, g.Kind) {
			causeFor(g.cause()).addGroup(g)
		}
	}
	for _, e := range h.countedErrors(ctx) {
		if scope.contains(e.Queue, e.Kind) {
			c := causeFor(newCauseID(e.Kind, e.Title))
			c.Steps = append(c.Steps, e.Steps...)
			c.failureCounts = append(c.failureCounts, e)
			c.Failures += e.Count
			c.Workers = append(c.Workers, e.Workers...)
			c.add(queueKind{e.Queue, e.Kind}, e.First, e.Last, e.Example)
		}
	}
	for _, c := range out {
		slices.Sort(c.Workers)
		slices.SortFunc(c.Places, func(a, b queueKind) int { return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Kind, b.Kind)) })
		slices.Sort(c.Steps)
		c.Workers = slices.Compact(c.Workers)
		c.Places = slices.Compact(c.Places)
		c.Steps = slices.Compact(c.Steps)
		c.Failures = cmp.Or(max(c.Failures, c.Dead-c.propagatedCount), c.Dead)
	}
	return out
}

// addMessages sets the full error message of each cause, from the task that failed last. The time
// series store cannot supply it, because it keeps only a short title for each error.
func (h *Handler) addMessages(ctx context.Context, causes []*errorCause) {
	h.readState(ctx, func(m stateview.View) {
		for _, c := range causes {
			t, _ := m.Task(c.Example)
			if t == nil {
				continue
			}
			c.Message = cmp.Or(findMessage(t, c.Title), c.Message)
		}
	})
}

// findFailedTry searches a workflow's recorded steps, newest first, for a failure whose error has
// the given title (see traceback.Title). It returns the full error, or "".
func findFailedTry(done []fsm.Step, title string) string {
	for i, remaining := len(done)-1, maxTriesSearched; i >= 0 && remaining > 0; i-- {
		if done[i].Kind != fsm.StepFailure {
			continue
		}
		if traceback.Title(done[i].Error) == title {
			return done[i].Error
		}
		remaining--
	}
	return ""
}

// archivedMessage returns the error of an example task that is no longer in the state, or "" if the
// archive does not have it either.
func (h *Handler) archivedMessage(ctx context.Context, c *errorCause) string {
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

// deadGroupCache caches the groups of dead tasks, if there are so many that reading them takes
// noticeable time.
type deadGroupCache struct {
	mu          sync.Mutex
	expiry      time.Time
	erasedCount uint64 // a change means that tasks were deleted, and invalidates the cache
	groups      []deadGroup

	origins map[originKey]*errorOrigin // from the last read; a nil value means no origin
}

// allDeadGroups returns the groups of dead tasks in all queues, regardless of the viewer. The caller must not modify the result.
func (h *Handler) allDeadGroups(ctx context.Context) []deadGroup {
	c := &h.deadCache
	c.mu.Lock()
	defer c.mu.Unlock()
	start, erased := time.Now(), h.cfg.Node.Erased().Count()
	if start.Before(c.expiry) && erased == c.erasedCount {
		return c.groups
	}
	cached := c.origins
	if erased != c.erasedCount {
		cached = nil
	}
	c.origins = make(map[originKey]*errorOrigin)
	c.groups = nil
	c.expiry = time.Time{}
	c.erasedCount = erased
	for after, more := uint64(0), true; more; {
		more = false
		// Ignore the error, because a stale read fails only if the node has stopped.
		_, _ = stateview.Everything.Read(ctx, h.cfg.Node, 0, func(m stateview.View) {
			for g := range takeFirst(m.DeadGroups(after), deadGroupsPerLock) {
				g.Error = cmp.Or(g.Error, noMessageTitle)
				key := originKey{g.ID, g.Example, g.Count}
				origin, ok := cached[key]
				if !ok {
					origin = findGroupOrigin(m, g)
				}
				c.origins[key] = origin
				c.groups = append(c.groups, deadGroup{g, origin})
				after, more = g.ID, true
			}
		})
	}
	if len(c.groups) > deadGroupsPerLock && ctx.Err() == nil {
		c.expiry = time.Now().Add(min(50*time.Since(start), time.Minute))
	}
	return c.groups
}
