package stateview

import (
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// maxSkippedTasks is how many tasks of other queues Find skips before it switches to searching each of
// the scope's queues separately.
const maxSkippedTasks = 64

// Find is m.Find restricted to the scope's queues. Its cost does not grow with the backlog of other
// queues.
func (s Scope) Find(m *fsm.Machine, f *fsmpb.TaskFilter, before uint64, subsets ...fsm.Subset) iter.Seq[*fsm.Task] {
	if s.Queue(f.GetQueue()) {
		return m.Find(f, before, subsets...)
	}
	return func(yield func(*fsm.Task) bool) {
		skipped := 0
		for t := range m.Find(f, before, subsets...) {
			if s.Queue(t.Queue) {
				if !yield(t) {
					return
				}
			} else {
				skipped++
				if skipped == maxSkippedTasks {
					s.mergeQueues(m, f, t.ID, subsets, yield)
					return
				}
			}
		}
	}
}

// mergeQueues yields the matching tasks of the scope's queues, newest first.
func (s Scope) mergeQueues(m *fsm.Machine, f *fsmpb.TaskFilter, before uint64, subsets []fsm.Subset, yield func(*fsm.Task) bool) {
	type head struct {
		// task is the next task to yield from this queue: the newest one that has not been yielded
		// yet.
		task *fsm.Task
		next func() (*fsm.Task, bool)
	}
	var heads []head
	for _, one := range s.splitFilter(m, f) {
		next, stop := iter.Pull(m.Find(one, before, subsets...))
		defer stop()
		if t, ok := next(); ok {
			heads = append(heads, head{t, next})
		}
	}
	for len(heads) > 0 {
		newest := 0
		for i := range heads {
			if heads[i].task.ID > heads[newest].task.ID {
				newest = i
			}
		}
		h, more := &heads[newest], false
		if !yield(h.task) {
			return
		}
		h.task, more = h.next()
		if !more {
			heads = slices.Delete(heads, newest, newest+1)
		}
	}
}

// splitFilter returns filters that together match the tasks that f matches in the scope's queues.
func (s Scope) splitFilter(m *fsm.Machine, f *fsmpb.TaskFilter) (out []*fsmpb.TaskFilter) {
	switch {
	case s.Queue(f.GetQueue()):
		out = append(out, f)
	case f.GetQueue() == "":
		for q := range s.queues(m) {
			one := proto.CloneOf(f)
			one.Queue = q.Name
			out = append(out, one)
		}
	}
	return out
}

// queues yields the scope's queues, sorted by name. It seeks to each name and prefix in the token's
// grants, because a cluster can have 100,000 other queues.
func (s Scope) queues(m *fsm.Machine) iter.Seq[*fsm.Queue] {
	if s.All() {
		return m.QueuesAfter("")
	}
	var starts []string
	if s.caller != nil {
		for _, grant := range s.caller.Token.Rights {
			for _, pattern := range grant.Queues {
				starts = append(starts, strings.TrimSuffix(pattern, "*"))
			}
		}
	}
	slices.Sort(starts)
	return func(yield func(*fsm.Queue) bool) {
		last := ""
		for _, start := range starts {
			if start <= last {
				continue
			}
			if q := m.Queue(start); q != nil && s.Queue(start) && !yield(q) {
				return
			}
			last = start
			for q := range m.QueuesAfter(start) {
				if !s.Queue(q.Name) {
					break
				}
				last = q.Name
				if !yield(q) {
					return
				}
			}
		}
	}
}

// MatchingIDs is m.MatchingIDs restricted to the scope's queues.
func (s Scope) MatchingIDs(m *fsm.Machine, f *fsmpb.TaskFilter) (ids []uint64) {
	for _, one := range s.splitFilter(m, f) {
		ids = append(ids, m.MatchingIDs(one)...)
	}
	slices.Sort(ids)
	return ids
}
