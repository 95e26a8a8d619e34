package top

import (
	"context"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"
	"charm.land/lipgloss/v2"
	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
)

var update = flag.Bool("update", false, "rewrite the golden screens from what the code draws")

var startTime = time.Date(2026, 11, 26, 14, 3, 0, 0, time.UTC)

// snapshotAt returns a Snapshot of a busy cluster, s seconds after startTime.
func snapshotAt(s int) *Snapshot {
	now := startTime.Add(time.Duration(s) * time.Second)
	n := uint64(s)
	master := func(name, role string, lag uint64) Master {
		return Master{
			Address: "127.0.0.1:74" + name[1:] + "0", Name: name, Role: role, Leads: role == "leader", Term: 2, Applied: 1_204_000 + n - lag, Lag: lag,
			FsyncP50: 412 * time.Microsecond, FsyncP99: 2100 * time.Microsecond, Commits: 100 * n, CommitNanos: 130_000_000 * n,
			Records: 120_331, Started: startTime.Add(-3 * time.Hour), Version: "v1.0.0",
		}
	}
	return &Snapshot{
		At: now, Cluster: "06a978840a047d59",
		Masters: []Master{master("n1", "leader", 0), master("n2", "follower", 3), master("n3", "follower", 0)},
		Queues: []Queue{
			{Name: "default", Scheduled: 12, Ready: 1204, Running: 30, Dead: 3, Records: 90_000, Submitted: 5000 + 1300*n, Ended: 4000 + (1200+n%7*100)*n, Oldest: now.Add(-4200 * time.Millisecond)},
			{Name: "mail", Running: 2, Records: 30_000, Submitted: 700, Ended: 698, Held: "rate"},
			{Name: "a-queue-with-quite-a-long-name.of.the.kind.that.generators.make-0001", Ready: 7, Oldest: now.Add(-7 * time.Minute)},
		},
		Workers: []Worker{
			{ID: "w1", State: "online", Mode: "stream", Queues: "default,mail=3", Host: "host-a", Version: "v1.0.0", Slots: 64, Held: 31, Completed: 40_000 + 1000*n, Silent: 300 * time.Millisecond},
			{ID: "w2", State: "away", Mode: "stream", Queues: "default", Host: "host-b", Slots: 8, Held: 1, Completed: 12, Failed: 2, Silent: 8 * time.Second},
			{ID: "漢字-worker", State: "drained", Mode: "pull", Queues: "mail", Slots: 4},
		},
		Tasks: []Task{
			{ID: 120_331, State: "running", Queue: "default", Kind: "command", Worker: "w1", Attempt: 1, Started: now.Add(-300 * time.Millisecond), Deadline: now.Add(5 * time.Minute)},
			{ID: 119_002, State: "stopping", Queue: "mail", Kind: "send", Worker: "w2", Attempt: 3, Started: now.Add(-2 * time.Minute), Deadline: now.Add(7 * time.Second), Progress: "40/100 converting"},
		},
		More: true,
		Failures: []Failure{
			{Queue: "mail", Kind: "send", Title: "mailbox # is full", Dead: 1, Example: 90_114, First: startTime.Add(-5 * time.Hour), Last: startTime.Add(-5 * time.Hour)},
			{Queue: "default", Kind: "pay", Title: "KeyError in charge (billing.py)", Dead: 2, Example: 120_009, First: startTime, Last: now},
		},
		Batches: []Batch{
			{ID: 7, Name: "Spring mail", Total: 300, Finished: 300, Submitted: startTime.Add(-time.Hour)},
			{ID: 8, Name: "Thumbnails", Total: 2000, Finished: 840, Running: 30, Dead: 2, Submitted: startTime},
		},
	}
}

// modelAfter returns a Model that has received one Snapshot per second for the given number of
// seconds.
func modelAfter(width, height, seconds int) *Model {
	m := New(context.Background(), nil)
	m.Update(tea.WindowSizeMsg{Width: width, Height: height})
	for s := range seconds {
		m.feedSnapshot(snapshotAt(s))
	}
	return m
}

func (m *Model) feedSnapshot(snap *Snapshot) {
	m.now = func() time.Time { return snap.At }
	m.Update(refreshDoneMsg{snapshot: snap, elapsed: time.Millisecond})
}

func press(m *Model, keys ...string) {
	for _, k := range keys {
		m.handleKey(k)
	}
}

var stylePattern = regexp.MustCompile("\x1b\\[[0-9;]*m")

// renderScreen returns the drawn screen without styles, and checks that it fits the Model's size.
func renderScreen(t *testing.T, m *Model) string {
	t.Helper()
	lines := strings.Split(m.draw(), "\n")
	if len(lines) != m.height {
		t.Errorf("%d lines on a screen of %d", len(lines), m.height)
	}
	for i, line := range lines {
		if w := lipgloss.Width(line); w > m.width {
			t.Errorf("line %d is %d wide on a screen of %d: %q", i, w, m.width, line)
		}
		lines[i] = strings.TrimRight(stylePattern.ReplaceAllString(line, ""), " ")
	}
	return strings.Join(lines, "\n") + "\n"
}

func TestScreens(t *testing.T) {
	killed := func(m *Model) {
		snap := snapshotAt(30)
		snap.Masters[0] = Master{Address: snap.Masters[0].Address, Fault: "connection refused"}
		m.feedSnapshot(snap)
		snap = snapshotAt(31)
		snap.Masters[0] = Master{Address: snap.Masters[0].Address, Fault: "connection refused"}
		snap.Masters[1].Leads = true
		snap.Masters[1].Role = "leader"
		snap.Masters[1].Lag = 0
		snap.Masters[1].Term, snap.Masters[2].Term = 3, 3
		m.feedSnapshot(snap)
	}
	stale := func(m *Model) {
		snap := snapshotAt(30)
		snap.Masters[0] = Master{Address: snap.Masters[0].Address, Fault: "connection refused"}
		snap.Stale = true
		m.feedSnapshot(snap)
	}
	for _, tt := range []struct {
		name          string
		width, height int
		then          func(*Model)
	}{
		{"overview", 80, 24, func(*Model) {}},
		{"overview-large", 132, 43, func(*Model) {}},
		{"leader-killed", 80, 24, killed},
		{"stale", 80, 24, stale},
		{"queues", 80, 24, func(m *Model) { press(m, "2") }},
		{"queues-wide", 160, 24, func(m *Model) { press(m, "2", "s", "s", "s", "s", "s", "s", "r") }},
		{"workers", 80, 24, func(m *Model) { press(m, "3", "s") }},
		{"tasks", 80, 24, func(m *Model) { press(m, "4") }},
		{"masters", 120, 24, func(m *Model) { press(m, "5", "p") }},
		{"failures", 80, 24, func(m *Model) { press(m, "6") }},
		{"batches", 80, 24, func(m *Model) { press(m, "7", "p") }},
		{"help", 80, 24, func(m *Model) { press(m, "?") }},
		{"scrolled", 80, 12, func(m *Model) { press(m, "2", "down", "down") }},
		{"small", 40, 10, func(*Model) {}},
		{"too-small", 39, 9, func(*Model) {}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := modelAfter(tt.width, tt.height, 30)
			tt.then(m)
			var got string
			if tt.name == "too-small" {
				got = m.draw() + "\n"
			} else {
				got = renderScreen(t, m)
			}
			checkGolden(t, tt.name, got)
		})
	}
}

func checkGolden(t *testing.T, name, got string) {
	t.Helper()
	file := filepath.Join("testdata", name+".txt")
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("the screen differs (-want +got), see -update:\n%s", diff)
	}
}

// Every page fits every screen size, with no data, a little data and a lot of data.
func TestEverySizeFits(t *testing.T) {
	for width := 40; width <= 200; width += 7 {
		for _, height := range []int{10, 11, 24, 25, 60} {
			for p := range numPages {
				for _, seconds := range []int{0, 1, 30} {
					m := modelAfter(width, height, seconds)
					m.page = p
					renderScreen(t, m)
				}
			}
		}
	}
}

func TestLeadershipNotices(t *testing.T) {
	m := modelAfter(80, 24, 3)
	silent := snapshotAt(3)
	silent.Masters[0] = Master{Address: silent.Masters[0].Address, Fault: "no answer"}
	m.feedSnapshot(silent)
	back := snapshotAt(4)
	back.Masters[0].Term = 3
	back.Masters[1].Term = 3
	back.Masters[2].Term = 3
	m.feedSnapshot(back)
	moved := snapshotAt(5)
	moved.Masters[0].Leads, moved.Masters[0].Role = false, "follower"
	moved.Masters[2].Leads = true
	moved.Masters[2].Role = "leader"
	moved.Masters[2].Term = 4
	m.feedSnapshot(moved)
	var got []string
	for _, n := range m.history.notices {
		got = append(got, n.text)
	}
	want := []string{"n1 does not answer: no answer", "no leader", "n1 is back", "n1 leads again, in term 3", "n3 leads now, in term 4, after n1"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("news (-want +got):\n%s", diff)
	}
	if m.history.banner(moved.At) == nil || m.history.banner(moved.At.Add(bannerDuration)) != nil {
		t.Error("the banner does not come and go")
	}
}

// Only one refresh runs at a time. A failed refresh keeps the previous data, and a pause freezes
// the screen.
func TestRefreshes(t *testing.T) {
	reads := 0
	m := New(context.Background(), func(_ context.Context, _ ReadOptions) (*Snapshot, error) {
		reads++
		return snapshotAt(reads), nil
	})
	cmd := m.Init()
	if cmd2 := m.switchPage(tasksPage); cmd2 != nil {
		t.Error("two refreshes at a time")
	}
	m.Update(cmd())
	if reads != 1 || m.snapshot == nil || m.refreshing {
		t.Fatalf("%d reads, look %v", reads, m.snapshot)
	}
	m.Update(refreshDoneMsg{snapshot: &Snapshot{At: startTime.Add(time.Minute)}, err: errors.New("no leader")})
	if len(m.snapshot.Queues) != 3 || !strings.Contains(renderScreen(t, m), "! no leader") {
		t.Errorf("the last answer is gone, or nobody is told:\n%s", renderScreen(t, m))
	}
	press(m, "p")
	shown := m.snapshot
	m.feedSnapshot(snapshotAt(90))
	if m.snapshot != shown || !strings.Contains(renderScreen(t, m), "PAUSED") {
		t.Error("a paused screen moves")
	}
	press(m, "p")
	if m.snapshot == shown {
		t.Error("it does not go on after the pause")
	}
	for _, k := range []string{"q", "ctrl+c", "esc"} {
		if m.handleKey(k) == nil {
			t.Errorf("%s does not quit", k)
		}
	}
}

// A token that may see only its own queue gets that queue without an error. A page that the token
// may not see explains why.
func TestForbiddenListsAreExplained(t *testing.T) {
	if got := deniedMessage(&client.Error{Code: codes.PermissionDenied, Message: "ada may watch build"}); got != "ada may watch build" {
		t.Errorf("a refusal is %q", got)
	}
	if got := deniedMessage(errors.New("no leader")); got != "" {
		t.Errorf("another error is a refusal: %q", got)
	}
	m := modelAfter(80, 24, 1)
	snap := snapshotAt(2)
	snap.Workers = nil
	snap.NoWorkers = "ada may watch build, not all queues"
	m.feedSnapshot(snap)
	if s := renderScreen(t, m); strings.Contains(s, "!") || !strings.Contains(s, "mail") {
		t.Errorf("the queues are gone, or something is said to be wrong:\n%s", s)
	}
	press(m, "3")
	if s := renderScreen(t, m); strings.Contains(s, "no worker") || !strings.Contains(s, snap.NoWorkers) {
		t.Errorf("workers that may not be seen:\n%s", s)
	}
}

func TestCharts(t *testing.T) {
	for _, tt := range []struct {
		values        []float64
		width, height int
		want          []string
	}{
		{nil, 3, 1, []string{"   "}},
		{[]float64{0, 1, 2, 4, 8}, 4, 1, []string{"▁▂▄█"}},
		{[]float64{0, 0.001, 8}, 4, 1, []string{"  ▁█"}},
		{[]float64{4, 8, 6}, 3, 2, []string{" █▄", "███"}},
		{[]float64{0, 0}, 2, 1, []string{"  "}},
	} {
		if diff := cmp.Diff(tt.want, drawChart(tt.values, tt.width, tt.height)); diff != "" {
			t.Errorf("%v (-want +got):\n%s", tt.values, diff)
		}
	}
}

// A page switch that refreshes immediately schedules its own tick. The tick that was already
// pending no longer triggers a refresh.
func TestTicksDoNotMultiply(t *testing.T) {
	m := New(t.Context(), func(context.Context, ReadOptions) (*Snapshot, error) { return snapshotAt(2), nil })
	m.Update(refreshDoneMsg{snapshot: snapshotAt(0)})
	if m.handleKey("4") == nil {
		t.Fatal("running tasks are not read at once")
	}
	m.Update(refreshDoneMsg{snapshot: snapshotAt(1)})
	if _, cmd := m.Update(tickMsg{1}); cmd != nil {
		t.Error("the tick from before refreshes, too")
	}
	if _, cmd := m.Update(tickMsg{2}); cmd == nil {
		t.Error("no tick refreshes")
	}
}

func TestStuckSlotsAreShown(t *testing.T) {
	m := modelAfter(160, 40, 2)
	if screen := renderScreen(t, m); strings.Contains(strings.ToLower(screen), "stuck") {
		t.Errorf("no slot is stuck:\n%s", screen)
	}
	snap := snapshotAt(3)
	snap.Workers[0].Stuck = 2
	snap.Workers[0].StuckTasks = "task 17 (fetch)"
	m.feedSnapshot(snap)
	if screen := renderScreen(t, m); !strings.Contains(screen, "stuck 2") {
		t.Errorf("the overview lacks the stuck slots:\n%s", screen)
	}
	m.page = workersPage
	if screen := renderScreen(t, m); !strings.Contains(screen, "task 17 (fetch)") {
		t.Errorf("the list of workers lacks the stuck task:\n%s", screen)
	}
}
