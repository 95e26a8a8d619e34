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
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// searchTimeout is how long the search for one page may spend on the state, and then again on
	// the archive.
	searchTimeout = time.Second
	// A scan releases the state's lock after this many tasks or bytes.
	scanBatchTasks = 256
	scanBatchBytes = 512 << 10
	// maxScanMatches limits the tasks that a bulk operation can select with terms that need a scan.
	maxScanMatches = 100_000
)

const incompleteArchiveWarning = "this master lacks a part of the archive, and no other master could supply it, so tasks may be missing, or still on their way from a backup: see taskraft archive status"

// matchesKeyAndSelection reports whether t has the filter's unique key and request id, and is in its
// selection, as far as the filter has those terms.
func (f *taskFilter) matchesKeyAndSelection(t *fsm.Task) bool {
	return (f.uniqueKey.Key == "" || f.uniqueKey.Matches(t)) && (f.requestID == "" || f.requestID == t.RequestID) && f.selection.has(t.ID)
}

// matcher returns a predicate for the terms that need a scan. It never searches encrypted data, and
// leaves large values to a largeValueSearch.
func (f *taskFilter) matcher() func(*fsm.Task) bool {
	needle := f.text
	if needle != nil {
		needle = needle.Clone()
	}
	return func(t *fsm.Task) bool {
		if !f.matchesKeyAndSelection(t) {
			return false
		}
		return needle == nil ||
			(t.ContentType != fsm.SealedType && valueContains(needle, t.Kind, t.Payload)) ||
			(t.ResultContentType != fsm.SealedType && needle.In(t.Result)) ||
			needle.InString(t.Error) || needle.InString(t.RequestID) || needle.InString(t.ConcurrencyKey()) ||
			(t.Extras != nil && needle.InString(t.Extras.UniqueKey)) ||
			slices.ContainsFunc(t.Ended, func(e fsm.EndedAttempt) bool { return needle.InString(e.Error) })
	}
}

// taskSearch holds the parameters and the results of a search for one page of tasks. The search
// covers the state and the archive, in descending order of id.
type taskSearch struct {
	read        leader.ReadOptions
	filter      *taskFilter
	visible     rowFilter
	before      uint64 // only ids below this; 0 starts at the newest task
	size        int
	withContent bool // include payloads and results
	// alwaysScanInBatches makes the search release the state's lock after every batch of tasks.
	// Otherwise it does so only if the filter has a term without an index.
	alwaysScanInBatches bool

	tasks []*taskraftv1.Task
	// lowestSearchedID is how far down the search has come: the tasks field has every match with
	// this id or a higher one. If it is above 1, there may be further matches with lower ids.
	lowestSearchedID uint64
	timedOut         bool
	warning          string
	position         leader.Position
}

// searchTasks runs a search and stores the results in q. It reads the state before the archive, so
// that a task that is archived concurrently is found twice instead of being missed.
func (s *Server) searchTasks(ctx context.Context, q *taskSearch) (err error) {
	var page pageBudget
	q.position, q.lowestSearchedID, q.timedOut, err = s.scanState(ctx, q, searchTimeout, func(explainer *waitExplainer, t *fsm.Task) bool {
		if len(q.tasks) == q.size {
			return false
		}
		row := s.toLiveTask(explainer.m.WithNextRetryPolicy(t), q.withContent)
		row.Summary, row.WaitsBehind = cmdline.Summary(t.Kind, t.Payload), explainer.m.WaitsBehind(t)
		row.WaitsForWorker, row.HeldBy = explainer.explain(t)
		if !page.add(row) {
			return false
		}
		q.tasks = append(q.tasks, row)
		return true
	})
	if err != nil || (q.filter.archived != nil && !*q.filter.archived) {
		return err
	}
	match, start := q.filter.candidateMatcher(), time.Now()
	found, err := s.node.SearchArchive(ctx, archive.Query{
		Low: q.lowestSearchedID, High: q.before - 1, Filter: q.filter.TaskFilter, UniqueKey: q.filter.uniqueKey.Key, RequestID: q.filter.requestID,
		Limit: q.size + 1, For: searchTimeout,
		Match: func(t *fsm.Task) bool { return q.visible.allowsQueue(t.Queue) && match(t) },
	})
	if err != nil {
		return err
	}
	large := &largeValueSearch{filter: q.filter, read: s.readValue}
	if err := large.removeNonMatching(ctx, &found, start.Add(searchTimeout)); err != nil {
		return err
	}
	if large.skipped {
		q.warning = valuesNotSearchedWarning
	}
	q.merge(&found)
	return nil
}

// merge adds the tasks found in the archive, removes duplicates, and truncates the page to its
// size.
func (q *taskSearch) merge(found *archive.SearchResult) {
	if found.Incomplete {
		q.warning = incompleteArchiveWarning
	}
	if found.Low > q.lowestSearchedID {
		q.lowestSearchedID, q.timedOut = found.Low, found.TimedOut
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
		if t.GetId() < q.lowestSearchedID {
			q.tasks = q.tasks[:i]
			return
		}
		if i == q.size || (len(found.Records) > 0 && !page.add(t)) {
			q.tasks, q.lowestSearchedID, q.timedOut = q.tasks[:i], q.tasks[i-1].GetId(), false
			return
		}
	}
}

// scanState calls take for each matching task in the state, while holding the state's lock, until
// take returns false or limit has elapsed. All matches with an id of low or higher have been taken.
func (s *Server) scanState(ctx context.Context, q *taskSearch, limit time.Duration, take func(*waitExplainer, *fsm.Task) bool) (pos leader.Position, low uint64, timedOut bool, err error) {
	f := q.filter
	match := q.filter.matcher()
	start := time.Now()
	large := &largeValueSearch{filter: f, read: s.readValue}
	var subsets []fsm.Subset
	if f.uniqueKey.Key != "" {
		subsets = append(subsets, fsm.CandidatesForUniqueKey(f.uniqueKey.Key))
	}
	if f.requestID != "" {
		subsets = append(subsets, fsm.WithRequestID(f.requestID))
	}
	for read, before := q.read, q.before; ; read = (leader.ReadOptions{Level: leader.Stale}) {
		paused := false
		var unread []largeValue // values to read outside the lock, for the task at which the scan paused
		var owner uint64
		at, err := s.node.Read(ctx, read, func(m *fsm.Machine) {
			if f.archived != nil && *f.archived {
				return
			}
			tasks := 0
			bytes := 0
			explainer := waitExplainer{m: m}
			histories := 0
			for t := range q.visible.find(m, f.TaskFilter, before, subsets...) {
				batchFull := (q.alwaysScanInBatches || f.needsScan()) && (tasks >= scanBatchTasks || bytes >= scanBatchBytes)
				paused = batchFull || histories >= stateview.HistoryBytes
				if paused {
					return
				}
				matches, known := match(t), true
				if !matches {
					matches, known = large.cachedMatch(f.largeValues(t))
				}
				if !known {
					paused = true
					owner = t.ID
					unread = f.largeValues(t)
					return
				}
				if matches && !take(&explainer, t) {
					low = t.ID + 1
					return
				}
				before = t.ID
				tasks++
				bytes = bytes + len(t.Payload) + len(t.Result)
				histories += t.Steps().MemorySize()
			}
		})
		pos = cmp.Or(pos, at)
		switch {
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

// resolveSweepFilter converts a filter to a form that the state machine can apply. It replaces the
// terms that need a scan with the ids of the tasks that currently match.
func (s *Server) resolveSweepFilter(ctx context.Context, f *taskFilter, read leader.ReadOptions) (*fsmpb.TaskFilter, error) {
	switch {
	case f.archived != nil && *f.archived:
		return nil, invalidFieldError("filter", "archived=true: leave it out, because a bulk retry covers the archived tasks within their retention period, and retry older ones by id")
	case !f.needsScan():
		return f.TaskFilter, nil
	}
	var ids []uint64
	_, low, _, err := s.scanState(ctx, &taskSearch{read: read, filter: f, visible: newRowFilter(ctx, roleForFilter(f))}, math.MaxInt64, func(_ *waitExplainer, t *fsm.Task) bool {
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
