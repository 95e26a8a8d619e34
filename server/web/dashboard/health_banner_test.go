package dashboard

import (
	"html"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/explain/healthcheck"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// allFindings returns every kind of finding, collected from several unhealthy clusters.
func allFindings() []healthcheck.Finding {
	status := func(name string) *taskraftv1.GetStatusResponse {
		return &taskraftv1.GetStatusResponse{Name: name, ClusterId: "c", FeatureLevel: 1, Security: "mixed"}
	}
	a := status("a")
	b := status("b")
	c := status("c")
	a.Alarms = append(cluster.AllAlarms(), "ON_FIRE")
	b.Role = "isolated"
	b.ClusterId = "other"
	c.Role = "joining"
	a.Warnings = cluster.AllWarnings()
	a.Archive = &taskraftv1.ArchiveStatus{TasksRemovedUntil: timestamppb.Now()}
	a.Role, a.Blobs = "leader", &taskraftv1.BlobStatus{HeldQueues: 1}
	a.HandshakeFailures = []*taskraftv1.HandshakeFailure{{Port: "http", Last: timestamppb.Now()}}
	masters := []healthcheck.Master{{Name: "a", Status: a}, {Name: "b", Status: b, Lag: 5000}, {Name: "c", Status: c, Stalled: true, Sees: []*taskraftv1.Member{{Name: "b"}}}, {Name: "d", Address: "d:1", Error: "no answer"}}
	var l healthcheck.List
	l.CheckMasters(&healthcheck.Cluster{Masters: masters})
	l.CheckMasters(&healthcheck.Cluster{Leader: "a", Masters: masters, Members: []*taskraftv1.Member{
		{Name: "a", Reachable: true, Version: "v1", FeatureLevel: 2}, {Name: "b", Reachable: true, Version: "v2", FeatureLevel: 2, ClockOffset: durationpb.New(time.Hour)}, {Name: "d", FeatureLevel: 2},
	}})
	l.CheckMasters(&healthcheck.Cluster{Leader: "a", Masters: masters[:1], Members: []*taskraftv1.Member{{Name: "a", Voter: true, Reachable: true, FeatureLevel: 2}}})
	l.CheckWorkers([]*taskraftv1.Worker{
		{WorkerId: "w", State: taskraftv1.WorkerState_WORKER_AWAY},
		{WorkerId: "w", Slots: 2, Stuck: 1},
		{WorkerId: "w", Slots: 2, Stuck: 2},
	})
	l.CheckQueues([]*taskraftv1.Queue{{Name: "mail", RequestIds: 18_000_000, Unserved: []*taskraftv1.Unserved{{Kind: "<b>send</b>", Tasks: 3}}}})
	l.Finish()
	return l.Findings
}

// Every finding has an explanation, and links to a page that exists.
func TestEveryFindingHasImpact(t *testing.T) {
	seen := map[string]bool{}
	bad := true
	var all healthBanner
	for _, f := range allFindings() {
		all.Shown = append(all.Shown, newHealthBanner(&healthSnapshot{results: healthcheck.List{Findings: []healthcheck.Finding{f}}}, rootViewer).Shown...)
	}
	for i, a := range all.Shown {
		check, _, _ := strings.Cut(a.Key, " ")
		seen[check] = true
		page := strings.NewReplacer("ui/", "", "queues/mail", "queue", "workers/w", "worker").Replace(a.To)
		if a.Means == "" || len(a.Do) == 0 || a.At == "" || templates[page] == nil {
			t.Errorf("%+v lacks something", a)
		}
		if check == healthcheck.StuckWorker { // a note for scripts, but a problem in the dashboard
			continue
		}
		if a.Bad && !bad {
			t.Errorf("%d: a problem stands behind a note", i)
		}
		bad = a.Bad
	}
	for check := range impactByCheck {
		if !seen[check] {
			t.Errorf("%s has a meaning, but no finding here", check)
		}
	}
}

// Whatever the finding, the banner mentions internals only in its collapsed details, which have the
// finding's original text.
func TestBannerCollapsesInternals(t *testing.T) {
	internals := regexp.MustCompile(`(?i)\braft|divergence|quorum|feature level|entries|\bterm\b`)
	details := regexp.MustCompile(`(?s)<details class="internals">.*?</details>`)
	tags := regexp.MustCompile(`<[^>]*>`)
	for _, f := range allFindings() {
		banner := new(Handler).renderBanner(&healthSnapshot{results: healthcheck.List{Findings: []healthcheck.Finding{f}}}, rootViewer)
		if shown := tags.ReplaceAllString(details.ReplaceAllString(banner, ""), ""); internals.MatchString(shown) {
			t.Errorf("the check %s shows %s", f.Check, shown)
		}
		if !strings.Contains(html.UnescapeString(banner), f.Text[1:]) {
			t.Errorf("%q is missing from %s", f.Text, banner)
		}
	}
}

// The banner shows the most severe finding first, collapses the rest, and escapes user input.
func TestBanner(t *testing.T) {
	h := &Handler{}
	html := h.renderBanner(&healthSnapshot{results: healthcheck.List{Findings: allFindings()}}, rootViewer)
	if first, _, _ := strings.Cut(html, "<details>"); !strings.Contains(first, "There is no leader: 3 of 4 masters respond") || !strings.Contains(first, `href="ui/cluster"`) {
		t.Errorf("first comes %s", first)
	}
	var typed healthcheck.List
	typed.CheckQueues([]*taskraftv1.Queue{{Name: "mail", Unserved: []*taskraftv1.Unserved{{Kind: "<b>send</b>", Tasks: 3}}}})
	html = h.renderBanner(&healthSnapshot{results: typed}, rootViewer)
	if !strings.Contains(html, "&lt;b&gt;send") || strings.Contains(html, "<b>send") {
		t.Errorf("a kind is not text: %s", html)
	}
	lacking := healthcheck.List{Findings: allFindings()[:1]}
	for range 1000 {
		lacking.CheckQueues([]*taskraftv1.Queue{{Name: "q", Unserved: []*taskraftv1.Unserved{{Tasks: 1}}}})
	}
	html = h.renderBanner(&healthSnapshot{results: lacking}, rootViewer)
	if !strings.Contains(html, "and 1\u202f000 notes more") || len(html) > 20<<10 {
		t.Errorf("a thousand notes take %d bytes: %.2000s", len(html), html)
	}
	if got := strings.TrimSpace(h.renderBanner(nil, rootViewer)); got != "" {
		t.Errorf("without a sight there is %q", got)
	}
}

// A page does not wait if there is a recent snapshot. It waits at most a second for the first
// snapshot.
func TestPagesDoNotWaitForHealthSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newHealthMonitor()
		start := time.Now()
		if s := w.get(t.Context()); s != nil || time.Since(start) != firstSnapshotTimeout {
			t.Errorf("got %v after %v", s, time.Since(start))
		}
		old := &healthSnapshot{takenAt: time.Now()}
		w.publish(old)
		start = time.Now()
		if s := w.get(t.Context()); s != old || time.Since(start) > 0 {
			t.Errorf("got %v after %v", s, time.Since(start))
		}
	})
}

func TestProblemLeadsTheBanner(t *testing.T) {
	var l healthcheck.List
	l.CheckWorkers([]*taskraftv1.Worker{{WorkerId: "partly", Slots: 2, Stuck: 1}, {WorkerId: "wholly", Slots: 2, Stuck: 2}})
	banner := newHealthBanner(&healthSnapshot{results: l}, rootViewer)
	if first := banner.Shown[0]; !first.Bad || !strings.HasPrefix(first.Text, "wholly") || banner.Others() != "1 note" {
		t.Errorf("the banner starts with %q, followed by %s", first.Text, banner.Others())
	}
}

func TestHoldBannerSuitsTheDashboard(t *testing.T) {
	until := time.Date(2100, 1, 2, 3, 4, 5, 0, time.UTC)
	const key = "until 2001-01-01T00:00:00Z"
	s := new(healthSnapshot)
	s.results.CheckQueues([]*taskraftv1.Queue{{Name: "crm", HeldKey: key, HeldByTask: 63, HeldSince: timestamppb.Now(), HeldUntil: timestamppb.New(until)}})
	got := new(Handler).renderBanner(s, rootViewer)
	for _, want := range []string{`holds it until <time datetime="2100-01-02T03:04:05`, key, "resume the queue on its page"} {
		if !strings.Contains(got, want) {
			t.Errorf("the banner lacks %q: %s", want, got)
		}
	}
}

func TestWorkersGetTimeToFindANewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const away = taskraftv1.WorkerState_WORKER_AWAY
		m := newHealthMonitor()
		m.observeLeader(leader.Leader{Name: "a", Term: 1}, true)
		m.publish(&healthSnapshot{disconnected: map[uint64]bool{1: true}})
		lead := leader.Leader{Name: "b", Term: 2}
		m.observeLeader(lead, false)
		reported := func() map[uint64]bool {
			return disconnectedSessions(m.withoutReconnecting([]*taskraftv1.Worker{{Session: 1, State: away}, {Session: 2, State: away}}, lead))
		}
		if got := reported(); !got[1] || got[2] {
			t.Errorf("right after the change the sessions %v are disconnected, want only 1", got)
		}
		time.Sleep(reconnectGracePeriod)
		if got := reported(); !got[1] || !got[2] {
			t.Errorf("after the grace period the sessions %v are disconnected, want 1 and 2", got)
		}
	})
}
