package kindstats

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// maxReportRows limits the rows of a Report. The table alone cannot reach it, but running and ready tasks
// can have any number of kinds.
const maxReportRows = 2 * maxPairs

// Query selects the statistics of a Report.
type Query struct {
	// Queue selects one queue. If it is empty, the report has all visible queues.
	Queue string
	// Window is how far back the report goes, from MinWindow to MaxWindow.
	Window time.Duration
	// Visible reports whether the caller may see a queue. The name "" stands for all queues.
	Visible func(queue string) bool
}

// Report holds the statistics of a window.
type Report struct {
	// Covered is the time that the rows describe, up to now. It starts at a whole minute, so it can
	// exceed the window by up to a minute. It is shorter if this master lacks older entries.
	Covered time.Duration
	// Rows is sorted by run time, the largest first.
	Rows []*Row
	// Incomplete is set if the rows may lack attempts, because the overflow row that several queues
	// share is in use, and is not part of this report.
	Incomplete bool
}

// Row holds the statistics of one pair of queue and kind, or of an overflow row. Its RunSeconds
// include the attempts that are still running.
type Row struct {
	Key
	Counts
	// Running is the number of attempts that occupy a slot now, and LongestRunning is the age of
	// the oldest of them.
	Running        uint64
	LongestRunning time.Duration
	Stuck          uint64 // how many of the running handlers were told to stop, and have not returned

	Ready  uint64         // the tasks that are ready now
	Limit  fsm.KindLimit  // the limit that workers announce; unset in an overflow row
	HeldBy fsm.HoldReason // why that limit keeps the ready tasks from starting
}

// Report returns the statistics that q selects. m is the state to which the recorded entries were
// applied, and now is the cluster's time in Unix nanoseconds. The cost grows with the number of
// queues, pairs and running attempts, but not with the backlog.
func (c *Collector) Report(m *fsm.Machine, q Query, now int64) Report {
	if c.coveredFrom == 0 {
		return Report{}
	}
	_, _, stateNow := m.Position()
	now = max(now, stateNow)
	firstMinute := startOfMinute(now - int64(q.Window))
	from := max(firstMinute, c.coveredFrom)
	report := Report{Covered: time.Duration(now - from)}

	rows := make(rowSet)
	for _, seriesByKey := range []map[Key]*series{c.table.pairs, c.table.overflow} {
		for key, s := range seriesByKey {
			switch {
			case s.isIdleSince(firstMinute):
			case (q.Queue == "" || key.Queue == q.Queue) && q.Visible(key.Queue):
				row := rows.rowFor(key)
				for counts := range s.minutesSince(firstMinute) {
					row.merge(&counts.Counts)
				}
			case key == sharedOverflow:
				report.Incomplete = true
			}
		}
	}
	rows.addRunningAttempts(m, q, from, now)
	rows.addStuckHandlers(m, q, from, now)
	rows.addBacklogs(m, q)
	for key, row := range rows {
		if !key.Overflow {
			row.Limit = m.KindLimit(key.Queue, key.Kind)
		}
	}
	report.Rows = slices.SortedFunc(maps.Values(rows), func(a, b *Row) int {
		return cmp.Or(cmp.Compare(b.RunSeconds, a.RunSeconds), cmp.Compare(b.Ready, a.Ready), compareKeys(a.Key, b.Key))
	})
	return report
}

// rowSet holds the rows of a report while it is built.
type rowSet map[Key]*Row

// rowFor returns the row with a key, and creates it if necessary.
func (rows rowSet) rowFor(key Key) *Row {
	row := rows[key]
	if row == nil {
		row = &Row{Key: key}
		rows[key] = row
	}
	return row
}

// addRunningAttempts adds the attempts that occupy a slot, with their run time since the time from.
// Without them, a kind whose attempts take hours would seem idle while it fills every worker.
func (rows rowSet) addRunningAttempts(m *fsm.Machine, q Query, from, now int64) {
	filter := &fsmpb.TaskFilter{Queue: q.Queue, States: []uint32{uint32(fsm.Running), uint32(fsm.Stopping)}}
	for t := range m.Find(filter, 0) {
		if !t.IsHeldBySession() { // an open broadcast is RUNNING, but only its targets have slots
			continue
		}
		if row := rows.visibleRow(q, t.Queue, t.Kind); row != nil {
			row.addRunning(t.StartedAt, max(t.StartedAt, from), now)
		}
	}
}

// addStuckHandlers adds the handlers that still occupy a slot after their attempts have ended. The
// time until such an attempt ended is already counted.
func (rows rowSet) addStuckHandlers(m *fsm.Machine, q Query, from, now int64) {
	for _, h := range m.StuckHandlers(now) {
		if h.Task == 0 || (q.Queue != "" && h.Queue != q.Queue) {
			continue
		}
		row := rows.visibleRow(q, h.Queue, h.Kind)
		if row == nil {
			continue
		}
		row.Stuck++
		if h.Stopping { // addRunningAttempts has counted it
			continue
		}
		startedAt, endedAt := now, now // unknown if the task has been removed
		if t, _ := m.Task(h.Task); t != nil {
			for _, a := range t.Ended {
				if a.Fence == h.Fence {
					startedAt, endedAt = a.StartedAt, a.At
				}
			}
		}
		row.addRunning(startedAt, max(endedAt, from), now)
	}
}

// addBacklogs adds the ready tasks, so that a kind is listed even if it has never run.
func (rows rowSet) addBacklogs(m *fsm.Machine, q Query) {
	queues := []string{q.Queue}
	if q.Queue == "" {
		queues = m.QueuesWithReadyTasks()
	}
	for _, queue := range queues {
		for _, backlog := range m.ReadyKinds(queue) {
			row := rows.visibleRow(q, queue, backlog.Kind)
			if row == nil {
				break
			}
			row.Ready += uint64(backlog.Ready)
			if !row.Overflow {
				row.HeldBy = backlog.HeldBy
			}
		}
	}
}

// visibleRow returns the row that counts the running and ready tasks of a queue and kind, or nil if the
// caller may not see the queue.
func (rows rowSet) visibleRow(q Query, queue, kind string) *Row {
	key := Key{Queue: queue, Kind: kind}
	switch row := rows[key]; {
	case row != nil:
		return row
	case !q.Visible(queue):
		return nil
	case len(rows) >= maxReportRows:
		key = Key{Queue: q.Queue, Overflow: true}
	}
	return rows.rowFor(key)
}

// addRunning counts a handler that is running now, with its run time from the time countFrom on.
func (r *Row) addRunning(startedAt, countFrom, now int64) {
	r.Running++
	r.LongestRunning = max(r.LongestRunning, time.Duration(now-startedAt))
	r.RunSeconds += seconds(now - countFrom)
}
