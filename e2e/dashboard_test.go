package e2e

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// hostileTexts are inputs that a page must display as plain text and never interpret: markup,
// templates, terminal escape sequences, a Unicode direction override and a long string.
var hostileTexts = []string{
	`<script>window.hurt=1</script>`, `"><img src=x onerror=window.hurt=1>`, `javascript:window.hurt=1`, `{{.}}${window.hurt=1}`,
	"\x1b[31mred\x07", "abc\u202etxt.exe", strings.Repeat("wide ", 24),
}

// startPopulatedCluster starts a cluster with workers, schedules, a batch, a broadcast and tasks in
// various states, so that the dashboard's pages have content. It returns the leader's HTTP URL.
func startPopulatedCluster(t testing.TB) string {
	t.Helper()
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	url := "http://" + leader.HTTP
	post := func(path, body string) *jsonResponse {
		t.Helper()
		a, err := doHTTP(withTimeout(t, time.Minute), "POST", url+path, body)
		must(t, err)
		if a.status >= 300 {
			t.Fatalf("POST %s %s: %d %v", path, body, a.status, a.body)
		}
		return a
	}
	post("/v1/schedules", `{"name": "nightly-backup", "spec": {"cron": "30 2 * * MON-FRI", "time_zone": "Europe/Berlin", "task": {"queue": "reports", "cmd": "backup --all"}}}`)
	post("/v1/schedules", `{"name": "invoices", "spec": {"cron": "0 6 1 * *", "task": {"queue": "billing", "cmd": "invoice --month last"}}}`)
	for i, q := range []string{"mail=4", "thumbnails=3", "reports=2"} {
		queue, _, _ := strings.Cut(q, "=")
		startWorker(t, c, fmt.Sprintf("%s-%d", queue, i+1), c.Addrs(), "--queue", q, "--queue", "default", "--slots", "4", "--label", "zone=eu-"+fmt.Sprint(i+1))
	}
	for range 30 {
		post("/tasks", `{"queue": "mail", "cmd": "sleep 0.15"}`)
		post("/tasks", `{"queue": "thumbnails", "cmd": "sleep 0.4"}`)
	}
	for range 6 {
		post("/tasks", `{"queue": "reports", "cmd": "sleep 300"}`)
		post("/tasks", `{"queue": "billing", "kind": "invoice", "payload": "eyJtb250aCI6IDExLCAiY3VzdG9tZXIiOiAxNzR9", "priority": 5}`)
	}
	for range 3 {
		post("/tasks", `{"queue": "thumbnails", "cmd": "ls /photos/missing.jpg", "max_attempts": 1}`)
	}
	post("/tasks", `{"queue": "mail", "cmd": "false", "max_attempts": 2, "backoff": {"base": "0.2s"}}`)
	post("/tasks", `{"queue": "billing", "delay": "3600s", "kind": "remind"}`)
	post("/v1/batches", `{"batch": {"name": "Spring mailing", "on_success": [{"queue": "reports", "kind": "tell"}]}, "tasks": [
		{"queue": "mail", "cmd": "sleep 0.1", "labels": {"tenant": "7"}}, {"queue": "mail", "cmd": "false", "max_attempts": 1}, {"queue": "billing", "kind": "invoice"}]}`)
	post("/tasks", `{"cmd": "hostname", "broadcast": {"selector": {"zone": "eu-1"}}}`)
	return url
}

// TestDashboard opens every page in a real browser, uses its controls, and checks its live updates.
// No page may violate its Content Security Policy, throw an exception, contact other hosts, or fail
// the accessibility audit.
func TestDashboard(t *testing.T) {
	url := startPopulatedCluster(t)
	b := newBrowser(t, 1280, 860)
	b.open(url + "/")
	b.waitUntil("document.querySelectorAll('.graph').length === 5")
	b.mu.Lock()
	if b.receivedBytes > 150<<10 || b.receivedBytes < 10<<10 {
		t.Errorf("the first page takes %.0f bytes, want at most 150 KiB", b.receivedBytes)
	}
	t.Logf("first load: %.1f KiB in %d requests", b.receivedBytes/1024, len(b.requestURLs))
	b.mu.Unlock()
	b.waitUntil("[...document.querySelectorAll('[data-graph=rates] path')].some((line) => line.getAttribute('d').includes('l'))") // wait until the charts have data
	b.saveScreenshot("dashboard")
	t.Run("charts", func(t *testing.T) { checkChartInteraction(t, b, url) })
	for _, page := range []string{"", "tasks", "tasks?state=DEAD", "tasks/1", "queues", "queues/mail", "workers", "schedules", "dead", "cluster", "submit"} {
		b.open(url + "/ui/" + page)
		b.checkAccessibility(page)
		name, _, _ := strings.Cut(page, "?")
		if name != "" && name != "tasks/1" && name != "queues/mail" {
			b.saveScreenshot(name)
		}
	}
	t.Run("live", func(t *testing.T) { checkLiveUpdates(t, b, url) })
	t.Run("actions", func(t *testing.T) { checkActions(t, b, url) })
	t.Run("hostile texts", func(t *testing.T) { checkHostileTextsEscaped(t, b, url) })
	b.checkNoErrors()
	b.mu.Lock()
	for _, r := range b.requestURLs {
		if !strings.HasPrefix(r, url+"/") {
			t.Errorf("the page asked %s", r)
		}
	}
	b.mu.Unlock()

	t.Run("things", func(t *testing.T) { checkExtraPages(t, url) })
	t.Run("dark and narrow", func(t *testing.T) {
		b := newBrowser(t, 1280, 860)
		b.open(url + "/ui/")
		b.checkOnDisplays("dashboard", darkDesktop, phone)
		for page, displays := range map[string][]display{
			"tasks": {darkDesktop, phone}, "cluster": {darkDesktop, phone}, "submit": {darkDesktop, phone}, "dead": {darkDesktop},
			"tasks/1": {phone}, "queues": {phone}, "workers": {phone}, "schedules": {phone},
		} {
			b.open(url + "/ui/" + page)
			b.checkOnDisplays("", displays...)
		}
		b.checkNoErrors()
	})
	t.Run("without scripts", func(t *testing.T) {
		b := newBrowser(t, 1280, 860)
		b.run(cdpAction(emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}))
		b.open(url + "/ui/queues")
		html, err := chromedp.Run(b.ctx, chromedp.OuterHTML("main"))
		must(t, err)
		if !strings.Contains(html, "thumbnails") || !strings.Contains(html, "Pause") {
			t.Errorf("queues without scripts: %s", html)
		}
		b.open(url + "/ui/?span=24h")
		html, err = chromedp.Run(b.ctx, chromedp.OuterHTML(".graphs"))
		must(t, err)
		if !strings.Contains(html, "<path") || !strings.Contains(html, "succeeded") {
			t.Errorf("charts without scripts: %s", html)
		}
	})
}

// checkChartInteraction moves the pointer over the charts and checks the values that appear. It
// then switches to other time spans.
func checkChartInteraction(t *testing.T, b *browser, url string) {
	point := `(() => {
		const at = document.querySelector(%q).getBoundingClientRect();
		document.querySelector(%q).dispatchEvent(new PointerEvent("pointermove", {bubbles: true, clientX: at.right - 2, clientY: at.top + 50}));
		return document.querySelector(".values").innerText.includes(%q);
	})()`
	for _, x := range [][2]string{{"rates", "succeeded"}, {"running", "reports"}, {"runs", "UTC"}} {
		area := "[data-graph=" + x[0] + "] .area"
		b.waitUntil(fmt.Sprintf(point, area, area, x[1]))
	}
	for _, span := range []string{"1 hour", "7 days"} {
		evalJS[bool](b, fmt.Sprintf(`[...document.querySelectorAll(".choices a")].find((x) => x.innerText === %q).click() ?? true`, span))
		b.waitUntil(fmt.Sprintf(`document.querySelector(".choices [aria-current]")?.innerText === %q`, span))
	}
	b.checkAccessibility("the charts of a week")
	b.open(url + "/")
}

// checkLiveUpdates changes the state while a page is open, and checks that the page shows the
// change. BenchmarkDashboardUpdate measures the delay.
func checkLiveUpdates(t *testing.T, b *browser, url string) {
	b.open(url + "/ui/queues")
	sleepFor(t, time.Second) // let the page open its event stream
	a := mustHTTP(t, 201, "POST", url+"/tasks", `{"queue": "brand-new", "kind": "none"}`)
	b.waitForText("main", "brand-new")
	b.open(url + "/ui/tasks/" + a.stringField("id"))
	b.waitForText("main", "ready")
	sleepFor(t, time.Second)
	mustHTTP(t, 200, "POST", url+"/v1/tasks/"+a.stringField("id")+":cancel", `{"reason": "seen live"}`)
	b.waitForText("main", "seen live")
}

// checkActions clicks each action button once, and checks its effect.
func checkActions(t *testing.T, b *browser, url string) {
	b.open(url + "/ui/queues")
	b.clickButton("Pause billing")
	b.waitForText("#says", "paused")
	b.waitForText("#q-billing", "Resume")
	b.clickButton("Resume billing")
	b.waitForText("#q-billing", "Pause")

	b.open(url + "/ui/schedules")
	b.waitForText("main", "2")
	b.clickButton("Pause invoices")
	b.clickButton("Resume invoices")
	b.clickButton("Run now: invoices")
	b.waitForText("#s-invoices", "last task")

	b.open(url + "/ui/dead")
	b.waitForText("main", "3 tasks")
	b.clickButton("Retry all 3 of this group")
	b.waitForText("main", "Retry 3 tasks?")
	b.checkAccessibility("the question")
	b.clickButton("Retry all")
	b.waitForText("#says", "retried")

	b.open(url + "/ui/tasks?queue=billing&state=READY")
	evalJS[bool](b, "[...document.querySelectorAll('input[name=target][type=checkbox]')].slice(0, 2).forEach((x) => x.click()); true")
	sleepFor(t, time.Second) // the selection must survive the page's live updates
	b.clickButton("Cancel selected")
	b.waitForText("main", "Cancel 2 tasks?")
	b.clickButton("Yes, cancel")
	b.waitForText("#says", "2 tasks cancelled")

	b.open(url + "/ui/submit")
	b.run(chromedp.SendKeys("[name=cmd]", "echo 'from the page'"), chromedp.SendKeys("[name=queue]", "mail"), chromedp.SendKeys("[name=delay]", "1h"))
	b.clickButton("Submit")
	b.waitForText("main", "from the page")
	b.clickButton("Cancel")
	b.clickButton("Yes, cancel")
	b.waitForText("main", "cancelled")
	b.clickButton("Retry")
	b.clickButton("Retry")
	b.waitForText("main", "from the page")

	b.open(url + "/ui/submit")
	b.run(chromedp.SendKeys("[name=cmd]", "a | b"))
	b.clickButton("Submit")
	b.waitForText("main", "without a shell")
}

// checkHostileTextsEscaped puts hostileTexts into the fields of tasks and into query parameters,
// and checks that no page interprets them.
func checkHostileTextsEscaped(t *testing.T, b *browser, url string) {
	var lastID string
	for _, text := range hostileTexts {
		// A kind must not contain control characters, but an error may.
		printable := strings.Map(func(r rune) rune {
			if r < ' ' {
				return -1
			}
			return r
		}, text)
		kind := jsonQuote(printable)
		payload := base64.StdEncoding.EncodeToString([]byte(text))
		lastID = mustHTTP(t, 201, "POST", url+"/tasks", `{"queue": "hostile", "kind": `+kind+`, "payload": "`+payload+`", "content_type": `+kind+`}`).stringField("id")
		poll := mustHTTP(t, 200, "POST", url+"/v1/workers/h:poll", `{"boot_id": "h", "queues": [{"queue": "hostile"}], "max": 1, "poll_seq": "`+lastID+`", "wait": "20s"}`)
		x := poll.body["assignments"].([]any)[0].(map[string]any)
		mustHTTP(t, 200, "POST", url+"/v1/workers/h:fail", fmt.Sprintf(`{"boot_id": "h", "failure": {"task": %q, "fence": %q, "error": %s, "result": %q, "permanent": true}}`, x["task"], x["fence"], jsonQuote(text), payload))
		b.open(url + "/ui/tasks/" + lastID)
		b.waitForText("main", "dead")
	}
	for _, page := range []string{
		"tasks?queue=hostile", "dead", "queues/hostile", "workers", "tasks/" + lastID, "workers/h", "events?queue=hostile", "find?q=hurt",
		"tasks?kind=%3Cscript%3Ewindow.hurt%3D1%3C/script%3E&label=%3Cscript%3Ewindow.hurt%3D1%3C/script%3E",
		"tasks?queue=%3Cscript%3Ewindow.hurt%3D1%3C/script%3E", "queues?said=%3Cscript%3Ewindow.hurt=1%3C/script%3E", "nothing/%3Cscript%3E",
	} {
		b.open(url + "/ui/" + page)
		sleepFor(t, 300*time.Millisecond)
		text := evalJS[string](b, "document.body.innerText")
		if injected := evalJS[bool](b, "'hurt' in window || [...document.scripts].some((x) => !x.src.includes('/ui/static/'))"); injected || strings.ContainsAny(text, "\x1b\x07\u202e") {
			t.Errorf("%s obeys what it should show:\n%s", page, text)
		}
	}
	b.open(url + "/ui/dead")
	b.waitForText("main", "<script>window.hurt")
	b.waitForText("main", "U+202E")
}

// isServedBy reports whether the master m served the open page.
func (b *browser) isServedBy(m *localcluster.Master) bool {
	return evalJS[string](b, "document.body.dataset.name") == m.Name
}

// jsonQuote returns s as a JSON string literal, without escaping HTML characters.
func jsonQuote(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for _, r := range s {
		if r < 0x20 || r == '"' || r == '\\' {
			fmt.Fprintf(&b, "\\u%04x", r)
		} else {
			b.WriteRune(r)
		}
	}
	return b.String() + `"`
}

// TestDashboardSurvivesLeaderKill kills the leader while two pages are open, one served by the
// leader and one by a follower. Both must keep updating.
func TestDashboardSurvivesLeaderKill(t *testing.T) {
	c := newCluster(t)
	leaderTab := newBrowser(t, 1280, 860)
	followerTab := newBrowser(t, 1280, 860)
	var leader *localcluster.Master
	for stable := false; !stable; { // on a busy machine the leader may change during the setup
		var err error
		leader, err = c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		followers, err := c.Followers(withTimeout(t, time.Minute))
		must(t, err)
		leaderTab.open("http://" + leader.HTTP + "/ui/")
		followerTab.open("http://" + followers[0].HTTP + "/ui/")
		sleepFor(t, 2*time.Second)
		current, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		stable = current == leader && followerTab.isServedBy(followers[0]) && leaderTab.isServedBy(leader)
	}

	must(t, leader.Kill())
	successor, err := c.NextLeader(withTimeout(t, time.Minute), leader)
	must(t, err)
	t.Logf("a follower's page tells of the new leader after %v", followerTab.waitForText("#says", successor.Name+" leads now"))
	followerTab.waitForLeader(successor.Name)
	t.Logf("the leader's page goes on elsewhere after %v", leaderTab.waitForText("#says", leader.Name+" was lost"))
	leaderTab.waitForLeader(successor.Name)

	// Both pages must still get live updates.
	sleepFor(t, time.Second)
	mustHTTP(t, 201, "POST", "http://"+successor.HTTP+"/tasks", `{"queue": "after-the-kill"}`)
	leaderTab.waitForText("main", "after-the-kill")
	followerTab.waitForText("main", "after-the-kill")
	sleepFor(t, 6*time.Second)
	followerTab.saveScreenshot("failover")
	leaderTab.checkNoErrors()
	followerTab.checkNoErrors()
}

// TestDashboardFollowsLeadershipTransfer transfers leadership while a page of each master is open.
// Each page must show the new leader without reloading, and must not report a master as lost.
func TestDashboardFollowsLeadershipTransfer(t *testing.T) {
	c := newCluster(t)
	ctx := withTimeout(t, 2*time.Minute)
	leader, err := c.Leader(ctx)
	must(t, err)
	if got, want := mustRunCLI(t, c, "ui", "--no-browser"), "http://"+leader.HTTP+"/ui/\n"; got != want {
		t.Errorf("taskraft ui prints %q, want %q", got, want)
	}
	var tabs []*browser
	for _, m := range c.Masters() {
		b := newBrowser(t, 1280, 860)
		b.open("http://" + m.HTTP + "/ui/")
		b.waitUntil(`(window.stays = true)`) // a reload would clear this flag
		tabs = append(tabs, b)
	}
	l := startCLI(ctx, t, c, "cluster", "transfer")
	if code := l.waitExitCode(t); code != 0 {
		t.Fatalf("cluster transfer: exit code %d, %s", code, l.stderr.String())
	}
	successor, err := c.NextLeader(ctx, leader)
	must(t, err)
	for i, b := range tabs {
		t.Logf("the page of %s tells of the hand-over after %v", c.Masters()[i].Name, b.waitForText("#says", successor.Name+" leads now"))
		b.waitForLeader(successor.Name)
		b.waitUntil(`window.stays && !document.querySelector("#says").textContent.includes("lost")`)
		b.checkNoErrors()
	}
}

// waitForLeader waits until the collapsed details in the page's footer name the leader.
func (b *browser) waitForLeader(name string) {
	b.t.Helper()
	b.waitUntil(`document.querySelector("footer .internals").textContent.includes("` + name + ` leads")`)
}
