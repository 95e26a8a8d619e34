package rpc

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/archive"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// searchTimeout is how long a page looks through the table, and then again through the archive.
	searchTimeout = time.Second
	// A scan releases the table's lock after so many tasks or bytes.
	scanBatchTasks = 256
	scanBatchBytes = 512 << 10
	// maxScanMatches is how many tasks a bulk operation can select with terms that need a scan.
	maxScanMatches = 100_000
)

const incompleteArchiveWarning = "this master lacks a part of the archive, and no other master could supply it, so tasks may be missing, or still on their way from a backup: see taskraft archive status"

// matchesKey reports whether t has the filter's unique key, if that has one.
func (f *taskFilter) matchesKey(t *fsm.Task) bool {
	return f.uniqueKey == "" || (t.Extras != nil && t.Extras.UniqueKey == f.uniqueKey)
}

// matcher returns the test for the terms that need a scan. Encrypted data is never searched, and large values are left to a
// largeValueSearch.
func (f *taskFilter) matcher() func(*fsm.Task) bool {
	needle := f.text
	if needle != nil {
		needle = needle.Clone()
	}
	return func(t *fsm.Task) bool {
		if !f.matchesKey(t) {
			return false
		}
		return needle == nil ||
			t.ContentType != fsm.SealedType && valueContains(needle, t.Kind, t.Payload) ||
			t.ResultContentType != fsm.SealedType && needle.In(t.Result) ||
			needle.InString(t.Error) || needle.InString(t.RequestID) ||
			t.Extras != nil && needle.InString(t.Extras.UniqueKey) ||
			slices.ContainsFunc(t.Ended, func(e fsm.EndedAttempt) bool { return needle.InString(e.Error) })
	}
}

// taskSearch finds one page of tasks, in the table and in the archive, greatest id first.
type taskSearch struct {
	read        leader.ReadOptions
	filter      *taskFilter
	visible     rowFilter
	before      uint64 // 0: from the newest
	size        int
	withContent bool // with payloads and results
	alwaysYield bool // the scan releases the table's lock at intervals, whatever the filter is

	tasks    []*taskraftv1.Task
	low      uint64 // all matches from this id up are in tasks; above 1, more may follow
	timedOut bool
	warning  string
	position leader.Position
}

// searchTasks reads the table first: a task that moves meanwhile is then found twice, and never missed.
func (s *Server) searchTasks(ctx context.Context, q *taskSearch) (err error) {
	var page pageBudget
	q.position, q.low, q.timedOut, err = s.scanState(ctx, q, searchTimeout, func(explainer *waitExplainer, t *fsm.Task) bool {
		if len(q.tasks) == q.size {
			return false
		}
		row := s.toLiveTask(t, q.withContent)
		row.Summary, row.WaitsBehind = cmdline.Summary(t.Kind, t.Payload), explainer.m.WaitsBehind(t)
		row.WaitsForWorker, row.HeldBy = explainer.explain(t)
		if !page.add(row) {
			return false
		}
		q.tasks = append(q.tasks, row)
		return true
	})
	if err != nil || q.filter.archived != nil && !*q.filter.archived {
		return err
	}
	match, start := q.filter.candidateMatcher(), time.Now()
	found, err := s.node.SearchArchive(ctx, archive.Query{
		Low: q.low, High: q.before - 1, Filter: q.filter.TaskFilter, UniqueKey: q.filter.uniqueKey, Limit: q.size + 1, For: searchTimeout,
		Match: func(t *fsm.Task) bool { return q.visible.allowsQueue(t.Queue) && match(t) },
	})
	if err != nil {
		return err
	}
	large := &largeValueSearch{filter: q.filter, read: s.readValue}
	if err := large.filterCandidates(ctx, &found, start.Add(searchTimeout)); err != nil {
		return err
	}
	if large.skipped {
		q.warning = valuesNotSearchedWarning
	}
	q.merge(&found)
	return nil
}

// merge adds the archive's tasks, and cuts the page to its size.
func (q *taskSearch) merge(found *archive.SearchResult) {
	if found.Incomplete {
		q.warning = incompleteArchiveWarning
	}
	if found.Low > q.low {
		q.low, q.timedOut = found.Low, found.TimedOut
	}
	for _, r := range found.Records {
		row := toAPIArchivedTask(r, q.withContent)
		row.Summary = cmdline.Summary(r.Kind, r.Payload)
		q.tasks = append(q.tasks, row)
	}
	slices.SortStableFunc(q.tasks, func(a, b *taskraftv1.Task) int { return cmp.Compare(b.GetId(), a.GetId()) })
	q.tasks = slices.CompactFunc(q.tasks, func(a, b *taskraftv1.Task) bool { return a.GetId() == b.GetId() })
	var page pageBudget
	for i, t := range q.tasks {
		if t.GetId() < q.low {
			q.tasks = q.tasks[:i]
			return
		}
		if i == q.size || len(found.Records) > 0 && !page.add(t) {
			q.tasks, q.low, q.timedOut = q.tasks[:i], q.tasks[i-1].GetId(), false
			return
		}
	}
}

// scanState gives the table's matches to take, under the table's lock, until it declines one or the time is
// up. It returns the id from which up it has taken all.
func (s *Server) scanState(ctx context.Context, q *taskSearch, limit time.Duration, take func(*waitExplainer, *fsm.Task) bool) (pos leader.Position, low uint64, timedOut bool, err error) {
	f, match, start := q.filter, q.filter.matcher(), time.Now()
	large := &largeValueSearch{filter: f, read: s.readValue}
	for read, before := q.read, q.before; ; read = (leader.ReadOptions{Level: leader.Stale}) {
		paused := false
		var unread []largeValue // of the task at which the scan has paused
		var owner uint64
		at, err := s.node.Read(ctx, read, func(m *fsm.Machine) {
			if f.archived != nil && *f.archived {
				return
			}
			tasks, bytes, explainer := 0, 0, waitExplainer{m: m}
			histories := 0
			for t := range q.visible.find(m, f.TaskFilter, before) {
				batchFull := (q.alwaysYield || f.needsScan()) && (tasks >= scanBatchTasks || bytes >= scanBatchBytes)
				paused = batchFull || histories >= stateview.HistoryBytes
				if paused {
					return
				}
				matches, known := match(t), true
				if !matches {
					matches, known = large.cachedMatch(f.largeValues(t))
				}
				if !known {
					paused, owner, unread = true, t.ID, f.largeValues(t)
					return
				}
				if matches && !take(&explainer, t) {
					low = t.ID + 1
					return
				}
				before, tasks, bytes = t.ID, tasks+1, bytes+len(t.Payload)+len(t.Result)
				histories += t.Steps().MemorySize()
			}
		})
		switch pos = cmp.Or(pos, at); {
		case err != nil || !paused:
			return pos, low, false, err
		case ctx.Err() != nil:
			return pos, 0, false, ctx.Err()
		case time.Since(start) >= limit && before != q.before:
			return pos, before, true, nil
		}
		if _, err := large.matches(ctx, owner, unread); err != nil {
			return pos, 0, false, err
		}
	}
}

// resolveSweepFilter returns the filter as the state machine can apply it. Terms that need a scan become the ids of
// the tasks that match now.
func (s *Server) resolveSweepFilter(ctx context.Context, f *taskFilter) (*fsmpb.TaskFilter, error) {
	switch {
	case f.archived != nil && *f.archived:
		return nil, invalidFieldError("filter", "archived=true: bulk operations do not apply to archived tasks, but a retry by id does")
	case !f.needsScan():
		return f.TaskFilter, nil
	case !s.hasFeatureLevel(ctx, feature.Archive):
		return nil, featureLevelError(feature.Archive, "a bulk operation with text= or unique=")
	}
	var ids []uint64
	_, low, _, err := s.scanState(ctx, &taskSearch{filter: f}, math.MaxInt64, func(_ *waitExplainer, t *fsm.Task) bool {
		ids = append(ids, t.ID)
		return len(ids) <= maxScanMatches
	})
	switch {
	case err != nil:
		return nil, s.toStatus(err)
	case low != 0:
		return nil, invalidFieldError("filter", fmt.Sprintf("text= or unique= match more than %d tasks: add a term such as id>=%d, and repeat the call for the rest", maxScanMatches, low))
	case len(ids) == 0:
		f.First = math.MaxUint64
	}
	f.Runs = fsm.EncodeIDRuns(ids)
	return f.TaskFilter, nil
}
