package top

import (
	"fmt"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"charm.land/lipgloss/v2"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/timeline"
)

// ShowTask shows the timeline of a task until the user returns to the lists.
func (m *Model) ShowTask(id uint64) { m.timelineTask, m.timelineOffset = id, 0 }

// handleTimelineKey handles a key while a timeline is shown, and Enter on a list, which opens a
// timeline. If handled is false, the caller processes the key.
func (m *Model) handleTimelineKey(k string) (handled bool, cmd tea.Cmd) {
	if m.timelineTask == 0 {
		if k != "enter" || m.rowCount() == 0 || m.showHelp {
			return false, nil
		}
		switch row := min(m.offset[m.page], m.rowCount()-1); m.page {
		case tasksPage:
			m.ShowTask(m.sortedTasks()[row].ID)
		case failuresPage:
			m.ShowTask(m.sortedFailures()[row].Example)
		default:
			return false, nil
		}
		if m.refreshing || m.paused {
			return true, nil
		}
		return true, m.startRefresh()
	}
	pageLines := max(m.height-headerLines-footerLines-4, 1)
	switch k {
	case "esc", "backspace", "1", "2", "3", "4", "5", "6", "7", "tab", "shift+tab":
		m.timelineTask = 0
		return k == "esc" || k == "backspace", nil
	case "down", "j":
		m.timelineOffset++
	case "up", "k":
		m.timelineOffset--
	case "pgdown":
		m.timelineOffset += pageLines
	case "pgup":
		m.timelineOffset -= pageLines
	case "home", "g":
		m.timelineOffset = 0
	case "end", "G":
		m.timelineOffset = 1 << 20 // drawTimeline clamps this to the last row
	default:
		return false, nil
	}
	m.timelineOffset = max(m.timelineOffset, 0)
	return true, nil
}

// drawTimeline renders a line that describes the task, a bar for its whole timeline, and a row for
// each period or instant in that timeline, such as an attempt or a wait.
func (m *Model) drawTimeline(height int) []string {
	tl := m.snapshot.Life
	switch {
	case tl == nil || (tl.Fault == "" && tl.Task.GetId() != m.timelineTask):
		return []string{"", " " + faintStyle.Render(fmt.Sprintf("asking for task %d …", m.timelineTask))}
	case tl.Fault != "":
		return []string{"", " " + badStyle.Render(show.Truncate(fmt.Sprintf("task %d: %s", m.timelineTask, tl.Fault), m.width-2))}
	}
	state := strings.ToLower(tl.Task.GetState().String())
	end := formatDuration(tl.To.Sub(tl.From))
	if tl.Live {
		end += " so far"
	}
	lines := []string{
		justify(fmt.Sprintf(" %s  %s  %s", boldStyle.Render(fmt.Sprintf("task %d", m.timelineTask)), stateStyle(state).Render(state), tl.displayName()), faintStyle.Render(end)+" ", m.width),
		m.drawTimelineBar(tl),
	}
	if !tl.KnownFrom.IsZero() {
		lines = append(lines, faintStyle.Render(" older events are gone: the timeline before "+tl.KnownFrom.In(m.now().Location()).Format("Jan _2 15:04:05")+" comes from the task record"))
	}
	rows := m.drawTimelineRows(tl, height-len(lines))
	m.timelineOffset = max(min(m.timelineOffset, len(rows)-(height-len(lines))), 0)
	return append(lines, rows[m.timelineOffset:]...)
}

// drawTimelineBar renders the whole timeline as one line.
func (m *Model) drawTimelineBar(tl *TaskTimeline) string {
	width := max(m.width-2, 1)
	parts := tl.Folded(width / 3)
	scale := timeline.NewScale(parts, 1.5/float64(width))
	cells := make([]*timeline.Part, width)
	for i := range parts {
		p := &parts[i]
		if p.Kind == timeline.Moment {
			continue
		}
		from := int(scale.At(p.From) * float64(width))
		to := int(scale.At(p.To) * float64(width))
		for col := from; col < min(max(to, from+1), width); col++ {
			cells[col] = p
		}
	}
	var b strings.Builder
	b.WriteByte(' ')
	for _, p := range cells {
		switch {
		case p == nil:
			b.WriteByte(' ')
		case p.Kind == timeline.Run:
			b.WriteString(partStyle(p).Render("█"))
		case p.Kind == timeline.Fold:
			b.WriteString(partStyle(p).Render("▓"))
		case p.Bad:
			b.WriteString(warnStyle.Render("▒"))
		default:
			b.WriteString(faintStyle.Render("░"))
		}
	}
	return b.String()
}

// partStyle returns the colour of a period or instant in a task's timeline. The colour shows
// whether it is running, went wrong or succeeded.
func partStyle(p *timeline.Part) lipgloss.Style {
	switch {
	case p.Open && p.Kind == timeline.Run:
		return accentStyle
	case p.Kind == timeline.Wait && p.Bad:
		return warnStyle
	case p.Bad:
		return badStyle
	case p.Cause == "completed":
		return goodStyle
	}
	return plainStyle
}

// drawTimelineRows renders one row for each period or instant in a task's timeline. The details of
// each go on a second line if the result still fits into height.
func (m *Model) drawTimelineRows(tl *TaskTimeline, height int) []string {
	const timeWidth = 25
	zone := m.now().Location()
	textWidth := max(m.width-timeWidth-9, 10)
	day := ""
	var short, long []string
	for _, p := range tl.Folded(max(height, 12)) {
		at := p.From.In(zone)
		if d := at.Format("Jan _2"); (d != day && d != tl.To.In(zone).Format("Jan _2")) || (day != "" && d != day) {
			short = append(short, " "+faintStyle.Render(d))
			long = append(long, " "+faintStyle.Render(d))
			day = d
		}
		took := ""
		if p.Kind != timeline.Moment {
			took = formatDuration(p.Took())
		}
		prefix := " " + at.Format("15:04:05.000") + faintStyle.Render(show.Pad("+"+strings.Replace(formatDuration(p.From.Sub(tl.From)), "·", "0", 1), timeWidth-14, true)) + " "
		title, detail := partText(&p, zone)
		end := show.Pad(took, 8, true)
		long = append(long, prefix+show.Pad(partStyle(&p).Render(show.Truncate(title, textWidth)), textWidth, false)+end)
		if detail != "" {
			long = append(long, strings.Repeat(" ", timeWidth+2)+faintStyle.Render(show.Truncate(detail, textWidth+6)))
			title += ": " + detail
		}
		short = append(short, prefix+show.Pad(partStyle(&p).Render(show.Truncate(title, textWidth)), textWidth, false)+end)
	}
	if len(long) <= height {
		return long
	}
	return short
}

// partText returns a title for a part of a timeline, and details such as its cause.
func partText(p *timeline.Part, zone *time.Location) (title, detail string) {
	words := []string{p.What, show.Clean(p.Name)}
	if p.Task != 0 {
		words = append(words, fmt.Sprint(p.Task))
	}
	if p.Kind == timeline.Run {
		words = append(words, p.Outcome())
	}
	if p.Worker != "" && p.Why == "" {
		words = append(words, "on "+show.Clean(p.Worker))
	}
	if p.By != "" {
		words = append(words, "by "+show.Clean(p.Who()))
	}
	more := []string{p.Why}
	if p.Why != "" {
		more = append(more, show.Clean(p.Worker))
	}
	more = append(more, show.Clean(p.Text))
	if !p.Until.IsZero() {
		more = append(more, "until "+p.Until.In(zone).Format("Jan _2 15:04:05"))
	}
	return joinNonEmpty(words), joinNonEmpty(more)
}

// joinNonEmpty joins the non-empty words with spaces.
func joinNonEmpty(words []string) string {
	var out []string
	for _, w := range words {
		if w != "" {
			out = append(out, w)
		}
	}
	return strings.Join(out, " ")
}

func (m *Model) drawTimelineFooter() string {
	var parts []string
	for _, k := range [][2]string{{"esc", "back"}, {"↑ ↓", "scroll"}, {"p", "pause"}, {"q", "quit"}} {
		parts = append(parts, boldStyle.Render(k[0])+" "+faintStyle.Render(k[1]))
	}
	return " " + strings.Join(parts, "  ")
}
