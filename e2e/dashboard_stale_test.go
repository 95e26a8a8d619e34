package e2e

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// newMasterProxy returns a reverse proxy to the master that target returns for each request.
func newMasterProxy(target func() *localcluster.Master) http.Handler {
	forward := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: target().HTTP})
		r.SetXForwarded()
	}, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0)}
	// MaxBytesHandler wraps the request body in a reader that keeps returning EOF. Without it,
	// ReverseProxy can truncate a response that arrives very quickly.
	return http.MaxBytesHandler(forward, 1<<20)
}

// serveUntilCleanup serves h on a loopback port, and returns its URL. Call it before newBrowser, so
// that the browser has closed its streams when the server stops.
func serveUntilCleanup(t *testing.T, h http.Handler) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}

// Masters and workers come and go without a log entry. Pages must show that, also on a follower,
// which has no connections to workers.
func TestDashboardFollowsAnIdleCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	b := newBrowser(t, 1280, 860)
	b.openLive("http://" + followers[0].HTTP + "/ui/cluster")
	b.waitForText("main", "3 of 3")
	must(t, followers[1].Kill())
	b.waitForText("main", "2 of 3")
	must(t, followers[1].Start())
	b.waitForText("main", "3 of 3")

	w := startWorker(t, c, "mail-1", c.Addrs())
	b.openLive("http://" + followers[0].HTTP + "/ui/workers")
	b.waitForText("#w-mail-1", "online")
	must(t, w.Kill())
	b.waitForText("#w-mail-1", "disconnected")
	b.checkNoErrors()
}

// A frozen master keeps its connections open, and responds to nothing.
func TestDashboardLeavesAFrozenMaster(t *testing.T) {
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	var proxyTarget atomic.Pointer[localcluster.Master]
	proxyTarget.Store(leader)
	proxy := serveUntilCleanup(t, newMasterProxy(proxyTarget.Load))
	paused, pressed, proxied := newBrowser(t, 1280, 860), newBrowser(t, 1280, 860), newBrowser(t, 1280, 860)
	paused.openLive("http://" + leader.HTTP + "/ui/tasks?queue=mail")
	paused.run(chromedp.Click("[data-pause]"))
	for b, base := range map[*browser]string{pressed: "http://" + leader.HTTP, proxied: proxy} {
		b.openLive(base + "/ui/submit")
		b.run(chromedp.SendKeys("[name=kind]", "typed-before-the-freeze"))
	}

	must(t, leader.Process().Freeze())
	defer func() { must(t, leader.Process().Thaw()) }()
	pressed.pressButton("Submit")
	t.Logf("a page has left its frozen master after %v", paused.waitForText("#says", leader.Name+" was lost"))
	paused.waitForText("#held", "Paused")
	if query := evalJS[string](paused, "location.search + location.hash"); query != "?queue=mail" {
		t.Errorf("the page's address ends in %q", query)
	}
	pressed.waitForText("h1", "Task ")

	proxied.waitForText("#says", "This page has been stale since")
	if status := evalJS[string](proxied, `document.getElementById("where").innerText`); !strings.Contains(status, "No contact") || strings.Contains(status, "available") {
		t.Errorf("a page without contact shows %q", status)
	}
	proxied.checkAccessibility("a stale page")
	proxied.pressButton("Submit")
	proxied.waitForText("#says", "will be sent as soon as")
	successor, err := c.NextLeader(withTimeout(t, time.Minute), leader)
	must(t, err)
	proxyTarget.Store(successor)
	proxied.waitForText("h1", "Task ")
	proxied.waitForText("#where", "Cluster available")
	if n := countTasks(t, "http://"+successor.HTTP, "default"); n != 2 {
		t.Errorf("two presses have submitted %d tasks", n)
	}
	for _, b := range []*browser{paused, pressed, proxied} {
		b.checkNoErrors()
	}
}

// countTasks returns the number of tasks in a queue.
func countTasks(t *testing.T, url, queue string) int {
	t.Helper()
	tasks, _ := mustHTTP(t, 200, "GET", url+"/v1/tasks?filter=queue%3D"+queue, "").body["tasks"].([]any)
	return len(tasks)
}

// Each page loses its master, and continues at another origin after a login with a ticket.
func TestDashboardInputSurvivesItsMaster(t *testing.T) {
	c, key, _ := startDashboardWithKey(t)
	mustRunCLI(t, c, "schedule", "create", "hourly", "--cron", "0 * * * *", "--queue", "runs", "--kind", "none", "--cluster-key-file", key)
	b := newTrustingBrowser(t, 1280, 860)
	logIn := true
	// moveAway prepares a page on a follower, kills the follower, and checks the page's form afterwards.
	moveAway := func(page string, prepare func()) {
		t.Helper()
		followers, err := c.Followers(withTimeout(t, time.Minute))
		must(t, err)
		m := followers[0]
		b.open(dashboardURL(m) + page)
		if logIn {
			code, _, _ := strings.Cut(mustRunCLI(t, c, "ui", "--code", "--http", m.HTTP, "--cluster-key-file", key), "\n")
			b.logIn(code)
			logIn = false
		}
		prepare()
		b.waitUntil("document.body.dataset.tickets === '2'")
		const form = "main form.card, #says form"
		fields, heading := b.formFields(form), evalJS[string](b, `document.querySelector("h1").innerText`)
		must(t, m.Kill())
		b.waitForText("#says", m.Name+" was lost")
		b.waitForFields(form, fields)
		b.waitForText("h1", heading)
		must(t, m.Start())
		must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), m))
	}

	const secret = "4111-1111"
	moveAway("submit", func() {
		b.run(chromedp.SendKeys("[name=cmd]", "a | b"))
		b.clickButton("Submit") // the response is the form with an error
		b.run(chromedp.SendKeys("[name=payload]", `{"card": "`+secret+`", "note": "50% & #1"}`))
	})
	b.waitForText("main", "Nothing was saved")

	moveAway("backfill/hourly", func() {
		b.run(chromedp.SetValue("[name=start_time]", "2026-01-01T00:00"), chromedp.SetValue("[name=end_time]", "2026-01-01T03:00"))
		b.clickButton("Preview")
	})
	b.clickButton("Submit 3 tasks")

	moveAway("tasks?queue=mail&state=READY", func() {
		b.clickButton("Cancel all that match")
		mustRunCLI(t, c, "submit", "--kind", "none", "--queue", "mail", "--cluster-key-file", key)
	})
	b.clickButton("Cancel all")
	b.waitForText("#says", "1 task cancelled")

	moveAway("queues", func() { b.clickButton("Pause reports") })
	b.clickButton("Undo")
	b.waitForText("#q-reports", "Pause")

	b.mu.Lock()
	for _, r := range b.requestURLs {
		if strings.Contains(r, secret) {
			t.Errorf("a request has typed input in its URL: %s", r)
		}
	}
	b.mu.Unlock()
	b.checkNoErrors()
}

// Input travels between masters in a URL. A link from anywhere else must not fill in a form, or send it.
func TestDashboardIgnoresInputInALink(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	base := "http://" + leader.HTTP
	handover := `{"path": "/ui/submit", "proof": "none", "forms": [], "request": {"action": "ui/submit", "fields": [["kind", "unwanted"]]}}`
	b := newBrowser(t, 1280, 860)
	b.openLive(fmt.Sprintf("%s/ui/submit#&handover=%s", base, url.PathEscape(handover)))
	b.waitUntil(`performance.getEntriesByName(new URL("ui/handover", document.baseURI))[0]?.responseStatus === 403`)
	b.run(chromedp.SendKeys("[name=kind]", "wanted"))
	b.clickButton("Submit")
	if n := countTasks(t, base, "default"); n != 1 {
		t.Errorf("there are %d tasks, want only the one that was typed", n)
	}
}
