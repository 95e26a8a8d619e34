package top

import (
	"context"
	"time"

	tea "charm.land/bubbletea/v2"
)

// refreshInterval is the time between refreshes. After a slow refresh, the next one instead waits
// four times as long as the slow one took.
const refreshInterval = time.Second

type page int

const (
	overviewPage page = iota
	queuesPage
	workersPage
	tasksPage
	mastersPage
	failuresPage
	batchesPage
	numPages
)

var pageNames = [numPages]string{"overview", "queues", "workers", "tasks", "masters", "failures", "batches"}

// Model holds everything that is drawn, including the state that keys change. It implements
// tea.Model.
type Model struct {
	read Reader
	ctx  context.Context
	now  func() time.Time

	width, height    int
	page             page
	sortIndex        [numPages]int  // an index into the page's sortColumns
	reverse          [numPages]bool // the sort order is reversed
	offset           [numPages]int  // the number of rows scrolled past
	paused, showHelp bool
	timelineTask     uint64 // the task whose timeline replaces the page; 0 for none
	timelineOffset   int    // the number of timeline lines scrolled past
	refreshing       bool
	ticks            int // the sequence number of the newest refresh timer; older timers are ignored

	history    history
	snapshot   *Snapshot // the snapshot on display; nil before the first refresh
	refreshErr error     // the error of the last refresh
}

// New returns a Model that gets its data from read.
func New(ctx context.Context, read Reader) *Model {
	return &Model{read: read, ctx: ctx, now: time.Now, width: 80, height: 24}
}

// refreshDoneMsg is the result of a refresh.
type refreshDoneMsg struct {
	snapshot *Snapshot
	err      error
	elapsed  time.Duration
}

// tickMsg is sent when a refresh timer fires, and holds the timer's sequence number. It triggers a
// refresh unless a newer timer has been started.
type tickMsg struct{ tick int }

// Init implements tea.Model.
func (m *Model) Init() tea.Cmd { return m.startRefresh() }

// startRefresh returns a command that reads a Snapshot in the background.
func (m *Model) startRefresh() tea.Cmd {
	m.refreshing = true
	want := ReadOptions{Tasks: m.page == tasksPage && m.timelineTask == 0, Life: m.timelineTask}
	want.Failures = m.page == failuresPage && m.timelineTask == 0
	want.Batches = m.page == batchesPage && m.timelineTask == 0
	return func() tea.Msg {
		start := time.Now()
		snap, err := m.read(m.ctx, want)
		return refreshDoneMsg{snap, err, time.Since(start)}
	}
}

// Update implements tea.Model.
func (m *Model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case refreshDoneMsg:
		m.refreshing = false
		m.applyRefresh(msg)
		m.ticks++
		next := tickMsg{m.ticks}
		return m, tea.Tick(max(refreshInterval-msg.elapsed, 4*msg.elapsed), func(time.Time) tea.Msg { return next })
	case tickMsg:
		// Ignore this timer. A key press has started another refresh, which starts its own timer
		// when it finishes.
		if m.refreshing || msg.tick != m.ticks {
			return m, nil
		}
		return m, m.startRefresh()
	case tea.KeyPressMsg:
		return m, m.handleKey(msg.String())
	}
	m.offset[m.page] = max(min(m.offset[m.page], m.rowCount()-1), 0)
	return m, nil
}

// applyRefresh records the result of a refresh. If the refresh failed, the previous queues and
// workers stay on display.
func (m *Model) applyRefresh(r refreshDoneMsg) {
	m.refreshErr = r.err
	if r.err != nil && m.snapshot != nil {
		old := m.history.last
		r.snapshot.Queues, r.snapshot.Workers = old.Queues, old.Workers
	}
	m.history.add(r.snapshot)
	if !m.paused || m.snapshot == nil {
		m.snapshot = r.snapshot
	}
}

// handleKey handles a key press.
func (m *Model) handleKey(k string) tea.Cmd {
	if handled, cmd := m.handleTimelineKey(k); handled {
		return cmd
	}
	body := max(m.height-headerLines-footerLines-2, 1)
	switch k {
	case "q", "ctrl+c":
		return tea.Quit
	case "esc":
		if !m.showHelp {
			return tea.Quit
		}
		m.showHelp = false
	case "?", "h":
		m.showHelp = !m.showHelp
	case "p", "space":
		m.paused = !m.paused
		if !m.paused && m.history.last != nil {
			m.snapshot = m.history.last
		}
	case "1", "2", "3", "4", "5", "6", "7":
		return m.switchPage(page(k[0] - '1'))
	case "tab", "right":
		return m.switchPage((m.page + 1) % numPages)
	case "shift+tab", "left":
		return m.switchPage((m.page + numPages - 1) % numPages)
	case "s":
		if n := len(sortColumns[m.page]); n > 0 {
			m.sortIndex[m.page] = (m.sortIndex[m.page] + 1) % n
		}
	case "r":
		m.reverse[m.page] = !m.reverse[m.page]
	case "down", "j":
		m.scroll(1)
	case "up", "k":
		m.scroll(-1)
	case "pgdown":
		m.scroll(body)
	case "pgup":
		m.scroll(-body)
	case "home", "g":
		m.offset[m.page] = 0
	case "end", "G":
		m.scroll(m.rowCount())
	}
	return nil
}

// switchPage shows page p, and refreshes immediately if that page needs data that the other pages
// do not read.
func (m *Model) switchPage(p page) tea.Cmd {
	m.page, m.showHelp = p, false
	if (p == tasksPage || p >= failuresPage) && !m.refreshing && !m.paused {
		return m.startRefresh()
	}
	return nil
}

func (m *Model) scroll(by int) {
	m.offset[m.page] = max(min(m.offset[m.page]+by, m.rowCount()-1), 0)
}

// rowCount returns the number of rows in the current page's list.
func (m *Model) rowCount() int {
	if m.snapshot == nil {
		return 0
	}
	switch m.page {
	case workersPage:
		return len(m.snapshot.Workers)
	case tasksPage:
		return len(m.snapshot.Tasks)
	case mastersPage:
		return len(m.snapshot.Masters)
	case failuresPage:
		return len(m.snapshot.Failures)
	case batchesPage:
		return len(m.snapshot.Batches)
	}
	return len(m.snapshot.Queues)
}

// View implements tea.Model.
func (m *Model) View() tea.View {
	v := tea.NewView(m.draw())
	v.AltScreen = true
	v.WindowTitle = "taskraft top"
	return v
}
