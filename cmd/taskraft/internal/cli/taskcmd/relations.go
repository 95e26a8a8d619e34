package taskcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Nearby ids are read with one list call. These are the limits of its range.
const (
	maxRangeGap = 8
	maxRangeIDs = 500
)

// idRange is an inclusive range of task ids.
type idRange struct{ first, last uint64 }

// groupIDs returns ranges that cover the ids, which must be sorted.
func groupIDs(ids []uint64) (ranges []idRange) {
	for _, id := range ids {
		if n := len(ranges) - 1; n >= 0 && id-ranges[n].last <= maxRangeGap && id-ranges[n].first < maxRangeIDs {
			ranges[n].last = id
		} else {
			ranges = append(ranges, idRange{id, id})
		}
	}
	return ranges
}

// visitTasks calls visit with the record of each of the tasks, without its payload. It omits the
// tasks that the caller may not see, and stops at the first error.
func visitTasks(ctx context.Context, a *app.App, c *client.Client, ids []uint64, visit func(*taskraftv1.Task)) error {
	sorted := slices.Sorted(slices.Values(ids))
	return fanout.Calls[idRange, []*taskraftv1.Task]{
		ReadOnly: true,
		Call: fanout.WithTimeout(a, func(ctx context.Context, r idRange) (tasks []*taskraftv1.Task, _ error) {
			// One more than the range holds, so that only large records need a further page.
			search := client.Search{Filter: fmt.Sprintf("id>=%d id<=%d", r.first, r.last), Size: int(r.last-r.first) + 2}
			for {
				page, err := c.Search(ctx, search, client.WithLinearizable())
				tasks, search.Token = append(tasks, page.GetTasks()...), page.GetNextPageToken()
				if search.Token == "" {
					return tasks, err
				}
			}
		}),
		Report: func(_ idRange, tasks []*taskraftv1.Task, err error) error {
			for _, t := range slices.Backward(tasks) {
				if _, isWanted := slices.BinarySearch(sorted, t.GetId()); isWanted {
					visit(t)
				}
			}
			return err
		},
	}.Run(ctx, a, slices.Values(groupIDs(sorted)))
}

// taskLinks has the fields through which a change to a task can affect a change to another task.
type taskLinks struct {
	parents                   []uint64 // its dependencies, workflow and broadcast, in ascending order
	concurrencyKey, uniqueKey string
	queue, kind               string
	generation                uint32
}

// taskRelations has the links of the tasks that a command names, from before its first change. They
// decide which calls must keep their order. A task that is missing counts as related to every task.
type taskRelations map[uint64]*taskLinks

// readRelations reads the links of the tasks, unless there is only one task. After an error, it also
// returns the links that it has read.
func readRelations(ctx context.Context, a *app.App, c *client.Client, ids []uint64) (taskRelations, error) {
	r := make(taskRelations)
	if len(ids) == 1 {
		return r, nil
	}
	return r, visitTasks(ctx, a, c, ids, r.add)
}

// conflicts returns the fanout.Calls.Conflict that applies mayConflict, or nil if no task has a link.
func (r taskRelations) conflicts(ids []uint64, mayConflict func(r taskRelations, x, y uint64) bool) func(x, y uint64) bool {
	if !slices.ContainsFunc(ids, r.mayHaveLinks) {
		return nil
	}
	return func(x, y uint64) bool { return mayConflict(r, x, y) }
}

// hasParents reports whether a change to another task can change this task too.
func (r taskRelations) hasParents(id uint64) bool { return r[id] != nil && len(r[id].parents) > 0 }

func (r taskRelations) mayHaveLinks(id uint64) bool {
	links := r[id]
	return links == nil || len(links.parents) > 0 || links.concurrencyKey != "" || links.uniqueKey != ""
}

func (r taskRelations) add(t *taskraftv1.Task) {
	parents := slices.Concat(t.GetSpec().GetAfter(), []uint64{t.GetCaller(), t.GetTargetOf().GetBroadcast()})
	parents = slices.DeleteFunc(parents, func(id uint64) bool { return id == 0 })
	slices.Sort(parents)
	spec := t.GetSpec()
	r[t.GetId()] = &taskLinks{parents, spec.GetConcurrencyKey(), spec.GetUniqueKey(), spec.GetQueue(), spec.GetKind(), t.GetGeneration()}
}

// mayDescend reports whether one of two tasks may be an ancestor of the other.
func (r taskRelations) mayDescend(x, y uint64) bool {
	older, newer := min(x, y), max(x, y)
	if r[older] == nil || r[newer] == nil {
		return true
	}
	// An ancestor has a lower id than its descendants, so only a parent with a higher id can lead to it.
	for _, parent := range slices.Backward(r[newer].parents) {
		if parent <= older {
			return parent == older
		}
		links := r[parent]
		if links == nil || (len(links.parents) > 0 && links.parents[len(links.parents)-1] >= older) {
			return true
		}
	}
	return false
}

// mayInteract is like mayDescend, but also reports tasks that share a key. An ordered queue starts
// whichever task of a concurrency key is first at that moment, and only one task gets a unique key.
func (r taskRelations) mayInteract(x, y uint64) bool {
	if r.mayDescend(x, y) {
		return true
	}
	a, b := r[x], r[y]
	return (a.concurrencyKey != "" && a.concurrencyKey == b.concurrencyKey) || (a.uniqueKey != "" && a.uniqueKey == b.uniqueKey)
}
