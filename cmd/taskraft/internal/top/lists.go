package top

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"charm.land/lipgloss/v2"
)

// sortColumns lists the columns by which each page can be sorted. The first is the default.
var sortColumns = [numPages][]string{
	overviewPage: {"READY", "RUNNING", "DONE/S", "IN/S", "OLDEST", "QUEUE"},
	queuesPage:   {"READY", "RUNNING", "DONE/S", "IN/S", "OLDEST", "DEAD", "QUEUE"},
	workersPage:  {"WORKER", "HELD", "DONE/S", "DONE", "FAILED", "SILENT"},
	tasksPage:    {"FOR", "TASK", "QUEUE", "WORKER", "ATTEMPT"},
	mastersPage:  nil,
	failuresPage: {"DEAD", "FIRST", "LAST", "QUEUE"},
	batchesPage:  {"BATCH", "LEFT", "DEAD"},
}

// sortColumn returns the column by which the current page is sorted, or "" if the page cannot be
// sorted.
func (m *Model) sortColumn() string {
	if all := sortColumns[m.page]; len(all) > 0 {
		return all[m.sortIndex[m.page]]
	}
	return ""
}

// sortRows returns a copy of rows in the current page's order. Numbers sort in descending order and
// names in ascending order, unless the user has reversed the order. defaultOrder breaks ties, and
// is used for a column without a comparator.
func sortRows[T any](m *Model, rows []T, comparators map[string]func(a, b T) int, defaultOrder func(a, b T) int) []T {
	out := slices.Clone(rows)
	order := comparators[m.sortColumn()]
	slices.SortStableFunc(out, func(a, b T) int {
		n := 0
		if order != nil {
			n = -order(a, b)
		} else {
			n = defaultOrder(a, b)
		}
		if m.reverse[m.page] {
			n = -n
		}
		return cmp.Or(n, defaultOrder(a, b))
	})
	return out
}

var queueOrders = map[string]func(a, b Queue) int{
	"READY":   func(a, b Queue) int { return cmp.Compare(a.Ready, b.Ready) },
	"RUNNING": func(a, b Queue) int { return cmp.Compare(a.Running, b.Running) },
	"DONE/S":  func(a, b Queue) int { return cmp.Compare(a.Done, b.Done) },
	"IN/S":    func(a, b Queue) int { return cmp.Compare(a.In, b.In) },
	"DEAD":    func(a, b Queue) int { return cmp.Compare(a.Dead, b.Dead) },
	"OLDEST":  compareOldestReady,
}

// compareOldestReady compares queues by the age of their oldest ready task. A queue without ready
// tasks is the smallest.
func compareOldestReady(a, b Queue) int {
	switch {
	case a.Oldest.Equal(b.Oldest):
		return 0
	case a.Oldest.IsZero():
		return -1
	case b.Oldest.IsZero():
		return 1
	}
	return b.Oldest.Compare(a.Oldest)
}

func (m *Model) sortedQueues() []Queue {
	return sortRows(m, m.snapshot.Queues, queueOrders, func(a, b Queue) int { return cmp.Compare(a.Name, b.Name) })
}

func queueColumns(now time.Time) []column[Queue] {
	return []column[Queue]{
		{heading: "QUEUE", flex: true, cell: func(q Queue) string { return q.Name }},
		{heading: "READY", alignRight: true, cell: func(q Queue) string { return formatCountOrDot(q.Ready) }},
		{heading: "RUNNING", alignRight: true, cell: func(q Queue) string { return formatCountOrDot(q.Running) }, style: func(q Queue) lipgloss.Style { return styleIf(q.Running > 0, goodStyle) }},
		{heading: "SCHEDULED", alignRight: true, dropPriority: 2, cell: func(q Queue) string { return formatCountOrDot(q.Scheduled) }},
		{heading: "DEAD", alignRight: true, cell: func(q Queue) string { return formatCountOrDot(q.Dead) }, style: func(q Queue) lipgloss.Style { return styleIf(q.Dead > 0, badStyle) }},
		{heading: "IN/S", alignRight: true, cell: func(q Queue) string { return formatRate(q.In) }},
		{heading: "DONE/S", alignRight: true, cell: func(q Queue) string { return formatRate(q.Done) }},
		{heading: "OLDEST", alignRight: true, cell: func(q Queue) string { return formatDuration(q.oldestReadyAge(now)) }, style: func(q Queue) lipgloss.Style { return ageStyle(q.oldestReadyAge(now)) }},
		{heading: "RECORDS", alignRight: true, dropPriority: 3, cell: func(q Queue) string { return formatCountOrDot(q.Records) }},
		{heading: "HELD BY", dropPriority: 1, cell: func(q Queue) string { return q.Held }, style: func(Queue) lipgloss.Style { return warnStyle }},
	}
}

// styleIf returns s if on is set, and the plain style otherwise.
func styleIf(on bool, s lipgloss.Style) lipgloss.Style {
	if on {
		return s
	}
	return plainStyle
}

// ageStyle returns the style that indicates how serious a task's waiting time is.
func ageStyle(d time.Duration) lipgloss.Style {
	switch {
	case d >= 5*time.Minute:
		return badStyle
	case d >= 30*time.Second:
		return warnStyle
	}
	return plainStyle
}

var workerOrders = map[string]func(a, b Worker) int{
	"HELD":   func(a, b Worker) int { return cmp.Compare(a.Held, b.Held) },
	"DONE/S": func(a, b Worker) int { return cmp.Compare(a.Rate, b.Rate) },
	"DONE":   func(a, b Worker) int { return cmp.Compare(a.Completed, b.Completed) },
	"FAILED": func(a, b Worker) int { return cmp.Compare(a.Failed, b.Failed) },
	"SILENT": func(a, b Worker) int { return cmp.Compare(a.Silent, b.Silent) },
}

func (m *Model) sortedWorkers() []Worker {
	return sortRows(m, m.snapshot.Workers, workerOrders, func(a, b Worker) int { return cmp.Compare(a.ID, b.ID) })
}

// workerColumns returns the columns for a list of these workers. It has columns for stuck slots
// only if there are any.
func workerColumns(workers []Worker) []column[Worker] {
	columns := []column[Worker]{
		{heading: "WORKER", flex: true, cell: func(w Worker) string { return w.ID }},
		{heading: "STATE", cell: func(w Worker) string { return w.State }, style: func(w Worker) lipgloss.Style { return stateStyle(w.State) }},
		{heading: "HELD", alignRight: true, cell: func(w Worker) string { return formatCountOrDot(w.Held) + "/" + formatCount(w.Slots) }, style: func(w Worker) lipgloss.Style { return styleIf(w.Held > 0, goodStyle) }},
		{heading: "DONE/S", alignRight: true, cell: func(w Worker) string { return formatRate(w.Rate) }},
		{heading: "DONE", alignRight: true, dropPriority: 1, cell: func(w Worker) string { return formatCountOrDot(w.Completed) }},
		{heading: "FAILED", alignRight: true, dropPriority: 2, cell: func(w Worker) string { return formatCountOrDot(w.Failed) }, style: func(w Worker) lipgloss.Style { return styleIf(w.Failed > 0, warnStyle) }},
		{heading: "SILENT", alignRight: true, dropPriority: 3, cell: func(w Worker) string { return formatDuration(w.Silent) }},
		{heading: "MODE", dropPriority: 6, cell: func(w Worker) string { return w.Mode }},
		{heading: "QUEUES", flex: true, cell: func(w Worker) string { return w.Queues }},
		{heading: "HOST", dropPriority: 4, cell: func(w Worker) string { return w.Host }},
		{heading: "VERSION", dropPriority: 5, cell: func(w Worker) string { return w.Version }},
	}
	if !slices.ContainsFunc(workers, func(w Worker) bool { return w.Stuck > 0 }) {
		return columns
	}
	const afterHeld = 3
	return slices.Insert(columns, afterHeld,
		column[Worker]{heading: "STUCK", alignRight: true, cell: func(w Worker) string { return formatCountOrDot(w.Stuck) }, style: func(w Worker) lipgloss.Style { return styleIf(w.Stuck > 0, badStyle) }},
		column[Worker]{heading: "STUCK IN", flex: true, cell: func(w Worker) string { return w.StuckTasks }},
	)
}

func stateStyle(state string) lipgloss.Style {
	switch state {
	case "online", "running":
		return goodStyle
	case "away", "stopping":
		return badStyle
	}
	return warnStyle
}

var taskOrders = map[string]func(a, b Task) int{
	"FOR":     func(a, b Task) int { return b.Started.Compare(a.Started) },
	"TASK":    func(a, b Task) int { return cmp.Compare(a.ID, b.ID) },
	"QUEUE":   func(a, b Task) int { return -strings.Compare(a.Queue, b.Queue) },
	"WORKER":  func(a, b Task) int { return -strings.Compare(a.Worker, b.Worker) },
	"ATTEMPT": func(a, b Task) int { return cmp.Compare(a.Attempt, b.Attempt) },
}

func (m *Model) sortedTasks() []Task {
	return sortRows(m, m.snapshot.Tasks, taskOrders, func(a, b Task) int { return cmp.Compare(a.ID, b.ID) })
}

func taskColumns(now time.Time) []column[Task] {
	left := func(t Task) time.Duration { return t.Deadline.Sub(now) }
	return []column[Task]{
		{heading: "TASK", alignRight: true, cell: func(t Task) string { return strconv.FormatUint(t.ID, 10) }},
		{heading: "STATE", dropPriority: 3, cell: func(t Task) string { return t.State }, style: func(t Task) lipgloss.Style { return stateStyle(t.State) }},
		{heading: "QUEUE", flex: true, cell: func(t Task) string { return t.Queue }},
		{heading: "KIND", flex: true, cell: func(t Task) string { return t.Kind }},
		{heading: "ATTEMPT", alignRight: true, dropPriority: 4, cell: func(t Task) string { return strconv.Itoa(int(t.Attempt)) }, style: func(t Task) lipgloss.Style { return styleIf(t.Attempt > 1, warnStyle) }},
		{heading: "FOR", alignRight: true, cell: func(t Task) string { return formatDuration(now.Sub(t.Started)) }},
		{heading: "LEFT", alignRight: true, dropPriority: 2, cell: func(t Task) string { return formatDuration(left(t)) }, style: func(t Task) lipgloss.Style { return styleIf(left(t) < 10*time.Second, warnStyle) }},
		{heading: "WORKER", flex: true, cell: func(t Task) string { return t.Worker }},
		{heading: "PROGRESS", flex: true, dropPriority: 1, cell: func(t Task) string { return t.Progress }, style: func(Task) lipgloss.Style { return accentStyle }},
	}
}

func (h *history) masterColumns(now time.Time, detailed bool) []column[Master] {
	ifReachable := func(m Master, text string) string {
		if m.Fault != "" {
			return ""
		}
		return text
	}
	all := []column[Master]{
		{heading: "MASTER", cell: func(m Master) string { return masterSymbol(m) + " " + h.masterName(&m) }, style: masterStyle},
		{heading: "ROLE", cell: roleText, style: masterStyle, flex: true},
		{heading: "TERM", alignRight: true, cell: func(m Master) string { return ifReachable(m, formatCount(m.Term)) }},
		{heading: "APPLIED", alignRight: true, dropPriority: 3, cell: func(m Master) string { return ifReachable(m, formatCount(m.Applied)) }},
		{heading: "LAG", alignRight: true, cell: func(m Master) string { return ifReachable(m, formatCountOrDot(m.Lag)) }, style: func(m Master) lipgloss.Style { return styleIf(m.Lag > 1000, warnStyle) }},
		{heading: "FSYNC P50", alignRight: true, cell: func(m Master) string { return ifReachable(m, formatDuration(m.FsyncP50)) }},
		{heading: "P99", alignRight: true, cell: func(m Master) string { return ifReachable(m, formatDuration(m.FsyncP99)) }},
		{heading: "UP", alignRight: true, dropPriority: 4, cell: func(m Master) string { return ifReachable(m, formatDuration(now.Sub(m.Started).Truncate(time.Second))) }},
	}
	if detailed {
		all = append(all,
			column[Master]{heading: "RECORDS", alignRight: true, dropPriority: 5, cell: func(m Master) string { return ifReachable(m, formatCount(m.Records)) }},
			column[Master]{heading: "ADDRESS", dropPriority: 1, cell: func(m Master) string { return m.Address }},
			column[Master]{heading: "VERSION", dropPriority: 6, flex: true, cell: func(m Master) string { return m.Version }},
		)
	}
	return append(all, column[Master]{heading: "ALARMS", cell: func(m Master) string { return strings.Join(m.Alarms, " ") }, style: func(Master) lipgloss.Style { return badStyle }})
}

func masterSymbol(m Master) string {
	switch {
	case m.Fault != "":
		return "✗"
	case m.Leads:
		return "●"
	}
	return "○"
}

func roleText(m Master) string {
	switch {
	case m.Fault != "":
		return m.Fault
	case m.Role == "leader" && !m.Leads:
		return "leader (starting)"
	}
	return m.Role
}

func masterStyle(m Master) lipgloss.Style {
	switch {
	case m.Fault != "":
		return badStyle
	case m.Leads:
		return goodStyle
	}
	return plainStyle
}
