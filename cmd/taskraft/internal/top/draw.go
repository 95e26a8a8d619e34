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
	// roomy is from how many lines of body on the overview has a chart.
	roomy = 26
)

// draw is the whole screen.
func (m *Model) draw() string {
	if m.width < 40 || m.height < 10 {
		return show.Truncate(fmt.Sprintf("taskraft top: %d × %d is too small; it needs 80 × 24", m.width, m.height), max(m.width, 1))
	}
	body := m.height - headerLines - footerLines
	lines := m.header()
	switch {
	case m.help:
		lines = append(lines, helpText...)
	case m.look == nil:
		lines = append(lines, "", " "+m.waiting())
	case m.task != 0:
		lines = append(lines, m.lifeBody(body)...)
	default:
		lines = append(lines, m.body(body)...)
	}
	for len(lines) < headerLines+body {
		lines = append(lines, "")
	}
	lines = append(lines[:headerLines+body], m.footer())
	for i := range lines {
		lines[i] = clip(lines[i], m.width)
	}
	return strings.Join(lines, "\n")
}

// waiting is what there is before the first answer.
func (m *Model) waiting() string {
	if m.fault != nil {
		return bad.Render(show.Truncate("no answer yet: "+m.fault.Error(), m.width-2))
	}
	return faint.Render("asking the masters …")
}

// header is the state of the cluster in five lines, the last of them the tabs.
func (m *Model) header() []string {
	l := m.look
	if l == nil {
		l = &Snapshot{At: m.now()}
	}
	s := l.sums()
	title := " " + bold.Render("taskraft top")
	if l.Cluster != "" {
		title += faint.Render("  cluster " + l.Cluster)
	}
	if l.Stale {
		title += "  " + bad.Render("stale")
	}
	lines := []string{
		between(title, m.leadership(l)+"  "+faint.Render(m.now().Format("15:04:05"))+" ", m.width),
		m.counters(s),
		m.rates(),
	}
	if n := m.history.banner(m.now()); n != nil {
		style := good
		if n.bad {
			style = bad
		}
		lines = append(lines, style.Reverse(true).Render(show.Pad(show.Truncate(" ◆ "+n.text, m.width), m.width, false)))
	} else {
		lines = append(lines, "")
	}
	return append(lines, m.tabs())
}

// leadership is the line about the leader.
func (m *Model) leadership(l *Snapshot) string {
	if leader := l.leader(); leader != nil {
		return good.Render("● "+leader.Name+" leads") + faint.Render(fmt.Sprintf("  term %d", leader.Term))
	}
	if len(l.Masters) == 0 {
		return ""
	}
	return bad.Render("✗ no leader")
}

func (m *Model) counters(s sums) string {
	var parts []string
	add := func(label, value string, style interface{ Render(...string) string }) {
		parts = append(parts, faint.Render(label)+" "+style.Render(value))
	}
	add("ready", count(s.ready), bold)
	running := count(s.running)
	if s.slots > 0 {
		running = fmt.Sprintf("%s of %s slots", running, count(s.slots))
	}
	add("running", running, bold)
	add("scheduled", count(s.scheduled), bold)
	add("dead", count(s.dead), when(s.dead > 0, bad).Bold(true))
	add("oldest", span(s.oldest), ageStyle(s.oldest).Bold(true))
	return " " + strings.Join(parts, "   ")
}

// rates are the two sparklines and how long a commit takes.
func (m *Model) rates() string {
	now := m.history.newest()
	labels := []string{"in " + show.Pad(each(now.in), 9, true), "done " + show.Pad(each(now.done), 9, true)}
	end := faint.Render("commit ") + bold.Render(show.Pad(span(m.history.commit), 6, true))
	width := (m.width - len(labels[0]) - len(labels[1]) - len("commit ") - 6 - 8) / 2
	spark := func(pick func(sample) float64) string { return chart(m.history.series(pick), max(width, 4), 1)[0] }
	return " " + labels[0] + " " + accent.Render(spark(func(s sample) float64 { return s.in })) +
		"  " + labels[1] + " " + good.Render(spark(func(s sample) float64 { return s.done })) + "  " + end
}

// tabs names the pages. Where the names do not fit, the other pages show only their keys.
func (m *Model) tabs() string {
	state := ""
	switch {
	case m.paused:
		state = warn.Bold(true).Render("PAUSED ")
	case m.fault != nil:
		state = bad.Render(show.Truncate("! "+m.fault.Error(), max(m.width-60, 12)) + " ")
	}
	tabs := func(named bool) string {
		var line strings.Builder
		line.WriteString(" ")
		for p, name := range pageNames {
			switch {
			case page(p) == m.page:
				line.WriteString(picked.Render(fmt.Sprintf(" %d %s ", p+1, name)))
			case named:
				line.WriteString(faint.Render(fmt.Sprintf(" %d %s ", p+1, name)))
			default:
				line.WriteString(faint.Render(fmt.Sprintf(" %d ", p+1)))
			}
		}
		return line.String()
	}
	return between(tabs(ansi.StringWidth(tabs(true)+state) < m.width), state, m.width)
}

// body is the page.
func (m *Model) body(height int) []string {
	l, offset, order := m.look, m.offset[m.page], m.order()
	switch m.page {
	case failuresPage:
		return m.selected(m.list(table(failureColumns(l.At), m.sortedFailures(), max(offset-height+2, 0), m.width, height, order), cmp.Or(l.NoFailures, "no dead tasks")), height)
	case batchesPage:
		return m.list(table(batchColumns(l.At), m.sortedBatches(), offset, m.width, height, order), cmp.Or(l.NoBatches, "no batches"))
	case queuesPage:
		return m.list(table(queueColumns(l.At), m.sortedQueues(), offset, m.width, height, order), cmp.Or(l.NoQueues, "no queue has been used yet: taskraft submit -- echo hello"))
	case workersPage:
		return m.list(table(workerColumns(), m.sortedWorkers(), offset, m.width, height, order), cmp.Or(l.NoWorkers, "no worker is connected: taskraft worker run --allow-command '*'"))
	case tasksPage:
		return m.selected(m.list(table(taskColumns(l.At), m.sortedTasks(), max(offset-height+2, 0), m.width, height, order), cmp.Or(l.NoTasks, "no running tasks")), height)
	case mastersPage:
		return m.list(table(m.history.masterColumns(l.At, true), l.Masters, offset, m.width, height, order), "")
	}
	return m.overview(height)
}

// list draws a table; an empty one has a sentence on what that means.
func (m *Model) list(lines []string, empty string) []string {
	if len(lines) > 1 {
		return lines
	}
	return append(lines, "", " "+faint.Render(empty))
}

// selected highlights the row that Enter opens.
func (m *Model) selected(lines []string, height int) []string {
	if at := min(m.offset[m.page], height-2) + 1; at < len(lines) && m.rows() > 0 {
		lines[at] = picked.Render(show.Pad(ansi.Strip(lines[at]), m.width, false))
	}
	return lines
}

// overview is masters, queues, what happened and, where there is room, a chart.
func (m *Model) overview(height int) []string {
	l := m.look
	lines := table(m.history.masterColumns(l.At, false), l.Masters, 0, m.width, height, "")
	lines = append(lines, "")
	left := height - len(lines)
	news := m.newsLines(min(max(left/4, 1), 6))
	if height >= roomy {
		drawn := m.throughput(6)
		lines = append(lines, drawn...)
		left -= len(drawn)
	}
	if len(news) > 0 {
		left -= len(news) + 1
	}
	queues := m.list(table(queueColumns(l.At), m.sortedQueues(), m.offset[m.page], m.width, left, m.order()), cmp.Or(l.NoQueues, "no queue has been used yet: taskraft submit -- echo hello"))
	lines = append(lines, queues...)
	if len(news) > 0 {
		for range left - len(queues) {
			lines = append(lines, "")
		}
		lines = append(append(lines, ""), news...)
	}
	return lines
}

// newsLines are the newest news, the last one lowest.
func (m *Model) newsLines(most int) []string {
	all := m.history.news
	var lines []string
	for _, n := range all[max(len(all)-most, 0):] {
		style := plain
		if n.bad {
			style = bad
		}
		lines = append(lines, " "+faint.Render(n.at.Format("15:04:05"))+"  "+style.Render(show.Truncate(n.text, m.width-12)))
	}
	return lines
}

// throughput is the chart of what was done, with its scale.
func (m *Model) throughput(height int) []string {
	values := m.history.series(func(s sample) float64 { return s.done })
	width := m.width - 14
	shown := values[max(len(values)-width, 0):]
	top := 0.0
	for _, v := range shown {
		top = max(top, v)
	}
	lines := []string{" " + faint.Render(fmt.Sprintf("DONE/S, the last %s", span(time.Duration(min(width, kept))*every)))}
	for i, row := range chart(values, width, height) {
		scale := ""
		switch i {
		case 0:
			scale = perSecond(top)
		case height - 1:
			scale = "0"
		}
		lines = append(lines, " "+good.Render(row)+"  "+faint.Render(scale))
	}
	return append(lines, "")
}

func (m *Model) footer() string {
	if m.task != 0 {
		return m.lifeFooter()
	}
	keys := [][2]string{{"q", "quit"}, {"?", "help"}, {"tab", "next view"}}
	if len(orders[m.page]) > 0 {
		keys = append(keys, [2]string{"s", "sort: " + strings.ToLower(m.order())}, [2]string{"r", "reverse"})
	}
	if m.page == tasksPage || m.page == failuresPage {
		keys[2][1] = "next" // there is more to say
		keys = append(keys, [2]string{"enter", "open"})
	}
	if m.paused {
		keys = append(keys, [2]string{"p", "go on"})
	} else {
		keys = append(keys, [2]string{"p", "pause"})
	}
	var parts []string
	for _, k := range keys {
		parts = append(parts, bold.Render(k[0])+" "+faint.Render(k[1]))
	}
	return between(" "+strings.Join(parts, "  "), faint.Render(m.place())+" ", m.width)
}

// place is which rows are shown when not all are.
func (m *Model) place() string {
	n := m.rows()
	if m.look == nil || m.page == overviewPage || n == 0 {
		return ""
	}
	more := ""
	if m.page == tasksPage && m.look.More {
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
