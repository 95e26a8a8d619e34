package top

import (
	"fmt"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"charm.land/lipgloss/v2"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/explain/tasklife"
)

// ShowTask shows the life of a task until somebody goes back to the lists.
func (m *Model) ShowTask(id uint64) { m.task, m.scrolled = id, 0 }

// lifeKey does what a key is for while a life is shown, or opens one.
func (m *Model) lifeKey(k string) (done bool, cmd tea.Cmd) {
	if m.task == 0 {
		if k != "enter" || m.rows() == 0 || m.help {
			return false, nil
		}
		switch at := min(m.offset[m.page], m.rows()-1); m.page {
		case tasksPage:
			m.ShowTask(m.sortedTasks()[at].ID)
		case failuresPage:
			m.ShowTask(m.sortedFailures()[at].Example)
		default:
			return false, nil
		}
		if m.reading || m.paused {
			return true, nil
		}
		return true, m.refresh()
	}
	page := max(m.height-headerLines-footerLines-4, 1)
	switch k {
	case "esc", "backspace", "1", "2", "3", "4", "5", "6", "7", "tab", "shift+tab":
		m.task = 0
		return k == "esc" || k == "backspace", nil
	case "down", "j":
		m.scrolled++
	case "up", "k":
		m.scrolled--
	case "pgdown":
		m.scrolled += page
	case "pgup":
		m.scrolled -= page
	case "home", "g":
		m.scrolled = 0
	case "end", "G":
		m.scrolled = 1 << 20 // drawing stops at the end
	default:
		return false, nil
	}
	m.scrolled = max(m.scrolled, 0)
	return true, nil
}

// lifeBody is the task in a line, its life in another, and the parts of it.
func (m *Model) lifeBody(height int) []string {
	l := m.look.Life
	switch {
	case l == nil || l.Fault == "" && l.Task.GetId() != m.task:
		return []string{"", " " + faint.Render(fmt.Sprintf("asking for task %d …", m.task))}
	case l.Fault != "":
		return []string{"", " " + bad.Render(show.Truncate(fmt.Sprintf("task %d: %s", m.task, l.Fault), m.width-2))}
	}
	state := strings.ToLower(l.Task.GetState().String())
	end := span(l.To.Sub(l.From))
	if l.Live {
		end += " so far"
	}
	lines := []string{
		between(fmt.Sprintf(" %s  %s  %s", bold.Render(fmt.Sprintf("task %d", m.task)), stateStyle(state).Render(state), l.name()), faint.Render(end)+" ", m.width),
		m.lane(l),
	}
	if !l.KnownFrom.IsZero() {
		lines = append(lines, faint.Render(" older events are gone: the timeline before "+l.KnownFrom.In(m.now().Location()).Format("Jan _2 15:04:05")+" comes from the task record"))
	}
	rows := m.lifeRows(l, height-len(lines))
	m.scrolled = max(min(m.scrolled, len(rows)-(height-len(lines))), 0)
	return append(lines, rows[m.scrolled:]...)
}

// lane draws the whole life in one line.
func (m *Model) lane(l *TaskTimeline) string {
	width := max(m.width-2, 1)
	parts := l.Folded(width / 3)
	scale := tasklife.NewScale(parts, 1.5/float64(width))
	cells := make([]*tasklife.Part, width)
	for i := range parts {
		p := &parts[i]
		if p.Kind == tasklife.Moment {
			continue
		}
		from, to := int(scale.At(p.From)*float64(width)), int(scale.At(p.To)*float64(width))
		for at := from; at < min(max(to, from+1), width); at++ {
			cells[at] = p
		}
	}
	var b strings.Builder
	b.WriteByte(' ')
	for _, p := range cells {
		switch {
		case p == nil:
			b.WriteByte(' ')
		case p.Kind == tasklife.Run:
			b.WriteString(partStyle(p).Render("█"))
		case p.Kind == tasklife.Fold:
			b.WriteString(partStyle(p).Render("▓"))
		case p.Bad:
			b.WriteString(warn.Render("▒"))
		default:
			b.WriteString(faint.Render("░"))
		}
	}
	return b.String()
}

// partStyle is the colour of a part: of what went wrong, of what went well, and of what goes on.
func partStyle(p *tasklife.Part) lipgloss.Style {
	switch {
	case p.Open && p.Kind == tasklife.Run:
		return accent
	case p.Kind == tasklife.Wait && p.Bad:
		return warn
	case p.Bad:
		return bad
	case p.Cause == "completed":
		return good
	}
	return plain
}

// lifeRows are the parts, each with a second line for why it was if all of them have room.
func (m *Model) lifeRows(l *TaskTimeline, height int) []string {
	const when = 25
	zone, room, day := m.now().Location(), max(m.width-when-9, 10), ""
	var short, long []string
	for _, p := range l.Folded(max(height, 12)) {
		at := p.From.In(zone)
		if d := at.Format("Jan _2"); d != day && d != l.To.In(zone).Format("Jan _2") || day != "" && d != day {
			short, long, day = append(short, " "+faint.Render(d)), append(long, " "+faint.Render(d)), d
		}
		took := ""
		if p.Kind != tasklife.Moment {
			took = span(p.Took())
		}
		begin := " " + at.Format("15:04:05.000") + faint.Render(show.Pad("+"+strings.Replace(span(p.From.Sub(l.From)), "·", "0", 1), when-14, true)) + " "
		what, why := partText(&p, zone)
		end := show.Pad(took, 8, true)
		long = append(long, begin+show.Pad(partStyle(&p).Render(show.Truncate(what, room)), room, false)+end)
		if why != "" {
			long = append(long, strings.Repeat(" ", when+2)+faint.Render(show.Truncate(why, room+6)))
			what += ": " + why
		}
		short = append(short, begin+show.Pad(partStyle(&p).Render(show.Truncate(what, room)), room, false)+end)
	}
	if len(long) <= height {
		return long
	}
	return short
}

// partText is a part in words, and what is behind it.
func partText(p *tasklife.Part, zone *time.Location) (what, why string) {
	words := []string{p.What, show.Clean(p.Name)}
	if p.Task != 0 {
		words = append(words, fmt.Sprint(p.Task))
	}
	if p.Kind == tasklife.Run {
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
	return sentence(words), sentence(more)
}

// sentence joins the words that there are.
func sentence(words []string) string {
	var out []string
	for _, w := range words {
		if w != "" {
			out = append(out, w)
		}
	}
	return strings.Join(out, " ")
}

func (m *Model) lifeFooter() string {
	var parts []string
	for _, k := range [][2]string{{"esc", "back"}, {"↑ ↓", "scroll"}, {"p", "pause"}, {"q", "quit"}} {
		parts = append(parts, bold.Render(k[0])+" "+faint.Render(k[1]))
	}
	return " " + strings.Join(parts, "  ")
}
