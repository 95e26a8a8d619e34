package top

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/charmbracelet/x/ansi"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

const (
	headerLines = 5
	footerLines = 1
	// minChartBodyLines is the smallest body height at which the overview includes a chart.
	minChartBodyLines = 26
)

// draw renders the whole screen.
func (m *Model) draw() string {
	if m.width < 40 || m.height < 10 {
		return show.Truncate(fmt.Sprintf("taskraft top: %d × %d is too small; it needs 80 × 24", m.width, m.height), max(m.width, 1))
	}
	body := m.height - headerLines - footerLines
	lines := m.drawHeader()
	switch {
	case m.showHelp:
		lines = append(lines, helpText...)
	case m.snapshot == nil:
		lines = append(lines, "", " "+m.loadingText())
	case m.timelineTask != 0:
		lines = append(lines, m.drawTimeline(body)...)
	default:
		lines = append(lines, m.drawPage(body)...)
	}
	for len(lines) < headerLines+body {
		lines = append(lines, "")
	}
	lines = append(lines[:headerLines+body], m.drawFooter())
	for i := range lines {
		lines[i] = clip(lines[i], m.width)
	}
	return strings.Join(lines, "\n")
}

// loadingText returns the message that is shown before the first refresh has finished.
func (m *Model) loadingText() string {
	if m.refreshErr != nil {
		return badStyle.Render(show.Truncate("no answer yet: "+m.refreshErr.Error(), m.width-2))
	}
	return faintStyle.Render("asking the masters …")
}

// drawHeader renders the state of the cluster in five lines. The last line holds the tabs.
func (m *Model) drawHeader() []string {
	snap := m.snapshot
	if snap == nil {
		snap = &Snapshot{At: m.now()}
	}
	s := snap.totals()
	title := " " + boldStyle.Render("taskraft top")
	if snap.Cluster != "" {
		title += faintStyle.Render("  cluster " + snap.Cluster)
	}
	if snap.Stale {
		title += "  " + badStyle.Render("stale")
	}
	lines := []string{
		justify(title, m.leaderText(snap)+"  "+faintStyle.Render(m.now().Format("15:04:05"))+" ", m.width),
		m.drawCounters(s),
		m.drawRates(),
	}
	if n := m.history.banner(m.now()); n != nil {
		style := goodStyle
		if n.isProblem {
			style = badStyle
		}
		lines = append(lines, style.Reverse(true).Render(show.Pad(show.Truncate(" ◆ "+n.text, m.width), m.width, false)))
	} else {
		lines = append(lines, "")
	}
	return append(lines, m.drawTabs())
}

// leaderText names the leader and its term, or says that there is no leader.
func (m *Model) leaderText(snap *Snapshot) string {
	if leader := snap.leader(); leader != nil {
		return goodStyle.Render("● "+leader.Name+" leads") + faintStyle.Render(fmt.Sprintf("  term %d", leader.Term))
	}
	if len(snap.Masters) == 0 {
		return ""
	}
	return badStyle.Render("✗ no leader")
}

func (m *Model) drawCounters(s totals) string {
	var parts []string
	add := func(label, value string, style interface{ Render(...string) string }) {
		parts = append(parts, faintStyle.Render(label)+" "+style.Render(value))
	}
	add("ready", formatCount(s.ready), boldStyle)
	running := formatCount(s.running)
	if s.slots > 0 {
		running = fmt.Sprintf("%s of %s slots", running, formatCount(s.slots))
	}
	add("running", running, boldStyle)
	if s.stuck > 0 {
		add("stuck", formatCount(s.stuck), badStyle.Bold(true))
	}
	add("scheduled", formatCount(s.scheduled), boldStyle)
	add("dead", formatCount(s.dead), styleIf(s.dead > 0, badStyle).Bold(true))
	add("oldest", formatDuration(s.oldest), ageStyle(s.oldest).Bold(true))
	return " " + strings.Join(parts, "   ")
}

// drawRates renders the sparklines of submitted and finished tasks, and the commit latency.
func (m *Model) drawRates() string {
	now := m.history.newest()
	labels := []string{"in " + show.Pad(formatRateWithUnit(now.in), 9, true), "done " + show.Pad(formatRateWithUnit(now.done), 9, true)}
	end := faintStyle.Render("commit ") + boldStyle.Render(show.Pad(formatDuration(m.history.commitLatency), 6, true))
	width := (m.width - len(labels[0]) - len(labels[1]) - len("commit ") - 6 - 8) / 2
	spark := func(pick func(rateSample) float64) string {
		return drawChart(m.history.series(pick), max(width, 4), 1)[0]
	}
	return " " + labels[0] + " " + accentStyle.Render(spark(func(s rateSample) float64 { return s.in })) +
		"  " + labels[1] + " " + goodStyle.Render(spark(func(s rateSample) float64 { return s.done })) + "  " + end
}

// drawTabs renders the names of the pages. If the names do not fit, the inactive pages show only
// their keys.
func (m *Model) drawTabs() string {
	state := ""
	switch {
	case m.paused:
		state = warnStyle.Bold(true).Render("PAUSED ")
	case m.refreshErr != nil:
		state = badStyle.Render(show.Truncate("! "+m.refreshErr.Error(), max(m.width-60, 12)) + " ")
	}
	tabs := func(named bool) string {
		var line strings.Builder
		line.WriteString(" ")
		for p, name := range pageNames {
			switch {
			case page(p) == m.page:
				line.WriteString(selectedStyle.Render(fmt.Sprintf(" %d %s ", p+1, name)))
			case named:
				line.WriteString(faintStyle.Render(fmt.Sprintf(" %d %s ", p+1, name)))
			default:
				line.WriteString(faintStyle.Render(fmt.Sprintf(" %d ", p+1)))
			}
		}
		return line.String()
	}
	return justify(tabs(ansi.StringWidth(tabs(true)+state) < m.width), state, m.width)
}

// drawPage renders the current page.
func (m *Model) drawPage(height int) []string {
	snap := m.snapshot
	offset := m.offset[m.page]
	order := m.sortColumn()
	switch m.page {
	case failuresPage:
		return m.highlightSelection(m.withEmptyMessage(drawTable(failureColumns(snap.At), m.sortedFailures(), max(offset-height+2, 0), m.width, height, order), cmp.Or(snap.NoFailures, "no dead tasks")), height)
	case batchesPage:
		return m.withEmptyMessage(drawTable(batchColumns(snap.At), m.sortedBatches(), offset, m.width, height, order), cmp.Or(snap.NoBatches, "no batches"))
	case queuesPage:
		return m.withEmptyMessage(drawTable(queueColumns(snap.At), m.sortedQueues(), offset, m.width, height, order), cmp.Or(snap.NoQueues, "no queue has been used yet: taskraft submit -- echo hello"))
	case workersPage:
		return m.withEmptyMessage(drawTable(workerColumns(m.snapshot.Workers), m.sortedWorkers(), offset, m.width, height, order), cmp.Or(snap.NoWorkers, "no worker is connected: taskraft worker run --allow-command '*'"))
	case tasksPage:
		return m.highlightSelection(m.withEmptyMessage(drawTable(taskColumns(snap.At), m.sortedTasks(), max(offset-height+2, 0), m.width, height, order), cmp.Or(snap.NoTasks, "no running tasks")), height)
	case mastersPage:
		return m.withEmptyMessage(drawTable(m.history.masterColumns(snap.At, true), snap.Masters, offset, m.width, height, order), "")
	}
	return m.drawOverview(height)
}

// withEmptyMessage returns the lines of a table. If the table has no rows, it appends the text in
// empty, which explains why.
func (m *Model) withEmptyMessage(lines []string, empty string) []string {
	if len(lines) > 1 {
		return lines
	}
	return append(lines, "", " "+faintStyle.Render(empty))
}

// highlightSelection highlights the row that Enter opens.
func (m *Model) highlightSelection(lines []string, height int) []string {
	if line := min(m.offset[m.page], height-2) + 1; line < len(lines) && m.rowCount() > 0 {
		lines[line] = selectedStyle.Render(show.Pad(ansi.Strip(lines[line]), m.width, false))
	}
	return lines
}

// drawOverview renders the masters, the queues, recent notices and, if there is enough space, a
// chart.
func (m *Model) drawOverview(height int) []string {
	snap := m.snapshot
	lines := drawTable(m.history.masterColumns(snap.At, false), snap.Masters, 0, m.width, height, "")
	lines = append(lines, "")
	remaining := height - len(lines)
	notices := m.drawNotices(min(max(remaining/4, 1), 6))
	if height >= minChartBodyLines {
		drawn := m.drawThroughput(6)
		lines = append(lines, drawn...)
		remaining -= len(drawn)
	}
	if len(notices) > 0 {
		remaining -= len(notices) + 1
	}
	queues := m.withEmptyMessage(drawTable(queueColumns(snap.At), m.sortedQueues(), m.offset[m.page], m.width, remaining, m.sortColumn()), cmp.Or(snap.NoQueues, "no queue has been used yet: taskraft submit -- echo hello"))
	lines = append(lines, queues...)
	if len(notices) > 0 {
		for range remaining - len(queues) {
			lines = append(lines, "")
		}
		lines = append(append(lines, ""), notices...)
	}
	return lines
}

// drawNotices renders up to limit of the latest notices, the newest last.
func (m *Model) drawNotices(limit int) []string {
	all := m.history.notices
	var lines []string
	for _, n := range all[max(len(all)-limit, 0):] {
		style := plainStyle
		if n.isProblem {
			style = badStyle
		}
		lines = append(lines, " "+faintStyle.Render(n.at.Format("15:04:05"))+"  "+style.Render(show.Truncate(n.text, m.width-12)))
	}
	return lines
}

// drawThroughput renders the chart of finished tasks per second, with its scale.
func (m *Model) drawThroughput(height int) []string {
	values := m.history.series(func(s rateSample) float64 { return s.done })
	width := m.width - 14
	shown := values[max(len(values)-width, 0):]
	peak := 0.0
	for _, v := range shown {
		peak = max(peak, v)
	}
	lines := []string{" " + faintStyle.Render(fmt.Sprintf("DONE/S, the last %s", formatDuration(time.Duration(min(width, maxSamples))*refreshInterval)))}
	for i, row := range drawChart(values, width, height) {
		scale := ""
		switch i {
		case 0:
			scale = formatRate(peak)
		case height - 1:
			scale = "0"
		}
		lines = append(lines, " "+goodStyle.Render(row)+"  "+faintStyle.Render(scale))
	}
	return append(lines, "")
}

func (m *Model) drawFooter() string {
	if m.timelineTask != 0 {
		return m.drawTimelineFooter()
	}
	keys := [][2]string{{"q", "quit"}, {"?", "help"}, {"tab", "next view"}}
	if len(sortColumns[m.page]) > 0 {
		keys = append(keys, [2]string{"s", "sort: " + strings.ToLower(m.sortColumn())}, [2]string{"r", "reverse"})
	}
	if m.page == tasksPage || m.page == failuresPage {
		keys[2][1] = "next" // shorten the label of tab, to make room for that of enter
		keys = append(keys, [2]string{"enter", "open"})
	}
	if m.paused {
		keys = append(keys, [2]string{"p", "go on"})
	} else {
		keys = append(keys, [2]string{"p", "pause"})
	}
	var parts []string
	for _, k := range keys {
		parts = append(parts, boldStyle.Render(k[0])+" "+faintStyle.Render(k[1]))
	}
	return justify(" "+strings.Join(parts, "  "), faintStyle.Render(m.positionText())+" ", m.width)
}

// positionText returns the scroll position, such as "3 of 200+". The plus means that not all tasks
// or batches were fetched.
func (m *Model) positionText() string {
	n := m.rowCount()
	if m.snapshot == nil || m.page == overviewPage || n == 0 {
		return ""
	}
	more := ""
	if (m.page == tasksPage && m.snapshot.More) || (m.page == batchesPage && m.snapshot.MoreBatches) {
		more = "+"
	}
	return fmt.Sprintf("%d of %d%s", m.offset[m.page]+1, n, more)
}

var helpText = []string{
	"",
	" 1 … 7, tab, ← →   go to a view, the next one or the previous one",
	" s, r              sort by the next column, in the other direction",
	" ↑ ↓, pgup pgdn    scroll; g and G go to the ends",
	" enter, esc        open the timeline of the selected task or example; go back",
	" p, space          pause or resume the display; the charts keep recording",
	" ?                 this help",
	" q, ctrl-c         quit",
	"",
	" in and done are tasks submitted and finished per second; commit is the mean",
	" time from proposing a log entry to applying it, on the leader, since the last",
	" refresh; oldest is the age of the task that has been ready the longest.",
	"",
	" The first line says stale while no leader confirms the lists. Unreachable",
	" masters and leader changes are reported in the line above the tabs.",
}
