package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// clickLink clicks the first link that contains text within the elements that match selector, and
// waits for the next page to load.
func (b *browser) clickLink(selector, text string) {
	b.t.Helper()
	b.waitUntil(fmt.Sprintf(`(() => {
		const link = [...document.querySelectorAll(%q)].find((x) => x.textContent.includes(%q));
		if (link) { window.old = true; link.click(); }
		return !!link;
	})()`, selector+" a", text))
	b.waitUntil("!window.old && document.readyState === 'complete'")
}

// search submits text in the search box repeatedly, until the resulting page contains want.
func (b *browser) search(text, want string) {
	b.t.Helper()
	b.waitUntil(fmt.Sprintf(`(() => {
		if (document.readyState !== "complete" || window.old) return false;
		if (document.querySelector("main").innerText.includes(%q)) return true;
		window.old = true;
		document.getElementById("find").value = %q;
		document.getElementById("find").form.requestSubmit();
		return false;
	})()`, want, text))
}

// TestDashboardAfterABadDeployment deploys a faulty release, and answers seven of an operator's
// questions. Each answer takes at most three clicks or one search from the overview.
func TestDashboardAfterABadDeployment(t *testing.T) {
	s := newStore(t)
	b := newBrowser(t, 1280, 900)
	b.run(cdpAction(emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: "Asia/Kolkata"}))
	home := func() { b.open(s.url + "/ui/") }
	pages := make(map[string]string)
	recordPage := func(name string) {
		pages[name] = evalJS[string](b, "location.href")
		b.saveScreenshot("triage-" + name)
	}

	// Create the history from before the deployment.
	mustHTTP(t, 200, "PATCH", s.url+"/v1/queues/reports", `{"archive": "ARCHIVING_ALL"}`)
	ledger := s.post("/tasks", `{"queue": "reports", "retain": "1s", "argv": ["sh", "-c", "echo $((4700 + 11)) rows", "close-ledger"]}`).stringField("id")
	mustHTTP(t, 200, "PATCH", s.url+"/v1/queues/ledger", `{"archive": "ARCHIVING_ALL"}`)
	statement := s.post("/tasks", `{"queue": "ledger", "kind": "reconcile", "retain": "1s"}`).stringField("id")
	for _, to := range []string{"ada@example.org", "full-1@example.org", "full-2@example.net", "grace@example.com"} {
		s.post("/tasks", `{"queue": "mail", "kind": "send", "payload": {"to": %q}}`, to)
	}
	order := s.post("/tasks", `{"queue": "orders", "kind": "fulfil", "unique_key": "order-1042", "payload": {"order": 1042}}`).stringField("id")
	s.post("/v1/schedules", `{"name": "nightly-backup", "spec": {"cron": "30 2 1 1 *", "task": {"queue": "reports", "cmd": "ls /backups/today", "max_attempts": 1}}}`)
	s.post("/v1/schedules", `{"name": "sitemap", "spec": {"cron": "0 5 1 1 *", "task": {"queue": "reports", "cmd": "echo 1204 pages"}}}`)
	for range 4 {
		s.post("/v1/schedules/nightly-backup:trigger", `{}`)
		s.post("/v1/schedules/sitemap:trigger", `{}`)
	}
	pipeline := s.post("/v1/tasks:batch", `{"tasks": [{"queue": "reports", "cmd": "echo extract"},
		{"queue": "reports", "cmd": "echo orders", "after_items": [0]}, {"queue": "reports", "cmd": "echo refunds", "after_items": [0]},
		{"queue": "reports", "cmd": "echo join", "after_items": [1, 2]}, {"queue": "reports", "cmd": "echo publish", "after_items": [3], "delay": "1h"}]}`).body["ids"].([]any)
	b.open(s.url + "/ui/queues")
	s.submitOrdersUntil(b, fmt.Sprintf(`(() => {
		const enough = (queue) => {
			const request = new XMLHttpRequest();
			request.open("GET", "ui/charts?queue=" + queue, false);
			request.send();
			// The first step is partial, and the last one can still get attempts of the next release.
			const whole = JSON.parse(request.response).lines[0].lines[0].values.filter((v) => v > 0).slice(1, -1);
			return whole.reduce((sum, v) => sum + 5 * v, 0) > %d;
		};
		return enough("thumbnails") && enough("billing");
	})()`, 20))

	// Deploy the faulty release.
	s.deploy("42")
	rows := strings.Repeat(`{"queue": "imports", "kind": "import", "max_attempts": 1, "payload": {"columns": ["a", "b", "c"]}},`, 9) +
		strings.Repeat(`{"queue": "imports", "kind": "import", "max_attempts": 1, "payload": {"columns": ["a", "b"]}},`, 3)
	s.post("/v1/batches", `{"batch": {"name": "Catalogue import"}, "tasks": [%s]}`, strings.TrimSuffix(rows, ","))
	s.submitOrdersUntil(b, `["slow since", "failing since"].every((text) => document.querySelector("main").innerText.includes(text))`)
	home()
	for _, text := range []string{"New error", "Queue billing is failing", "Schedule nightly-backup is failing"} {
		b.waitForText("#trouble", text)
	}
	recordPage("overview")

	t.Log("which error began after the deployment?")
	b.clickLink("#trouble", "View new errors")
	b.waitForText("main", "KeyError in convert (shop.py)")
	b.waitForText("main", "panic: index out of range [#] with length # in e2e.(*store).importRow")
	titles := evalJS[[]string](b, `[...document.querySelectorAll("tbody th")].map((x) => x.innerText)`)
	if newest := strings.Join(titles[:2], " "); len(titles) != 4 || !strings.Contains(newest, "shop-v42") || !strings.Contains(newest, "panic") {
		t.Errorf("want four causes, with the deployment's two first, got %q", titles)
	}
	recordPage("errors")
	b.clickLink("main", "KeyError in convert")
	b.waitForText(".trace", "return amount * RATES[currency]")
	b.waitForText(".trace", "1 library frame")
	recordPage("error")

	t.Log("what did this task print yesterday?")
	home()
	b.search("close-ledger", "4711 rows")
	b.waitForText("h1", "Task "+ledger)
	b.waitForText(".top", "archived")
	home()
	b.search("No such host", "312 payments matched") // this text occurs only in the output of a handler's first attempt
	b.waitForText("h1", "Task "+statement)
	b.waitForText(".top", "archived")
	b.waitForText(".printed + .printed .err.hit", "lookup bank.example: no such host")
	recordPage("output")

	t.Log("where is the task for this customer's address?")
	home()
	b.search("grace@example.com", `"to": "grace@example.com"`)
	home()
	b.search("1204 pages", "In output")
	b.waitForText("main", "In payloads, results, errors and keys")
	recordPage("search")

	t.Log("does this schedule succeed?")
	home()
	b.clickLink("nav", "Schedules")
	b.waitForText("main section", "The last 4 runs failed")
	b.waitForText("#s-sitemap", "4 of 4 runs succeeded")
	recordPage("schedules")

	t.Log("which queue is slow, and since when?")
	home()
	b.clickLink("nav", "Queues")
	b.waitForText("#q-thumbnails", "slow since")
	if !evalJS[bool](b, `[document.querySelector("#q-thumbnails .marks time")].every((x) =>
		x.textContent.includes(new Date(x.dateTime).toLocaleTimeString("en-GB", {timeZone: "Asia/Kolkata"}).slice(0, 5)))`) {
		t.Error("the time is not in the viewer's zone")
	}
	recordPage("queues")
	b.clickLink("main", "thumbnails")
	b.waitForText("main", "The typical run time rose from")
	recordPage("queue")

	t.Log("retry all that failed in this batch")
	home()
	b.clickLink("nav", "Batches")
	b.waitForText("#b-1", "100 %")
	recordPage("batches")
	s.broken.Store(false)
	b.clickButton("Retry failed")
	b.waitForText("h1", "Retry 3 tasks?")
	b.clickButton("Retry all") // confirms the preview
	b.waitForText("main", "12 succeeded")
	recordPage("batch")

	b.open(s.url + "/ui/tasks/" + fmt.Sprint(pipeline[3]))
	b.waitUntil(`document.querySelectorAll(".pipeline a").length === 5 && document.querySelectorAll(".pipeline path").length === 5`)
	recordPage("pipeline")
	checkListPausesUpdates(t, s, b)
	recordPage("tasks")
	pages["workflow"] = s.url + "/ui/tasks/" + order
	pages["limits"] = s.url + "/ui/limits/mail"
	pages["rerun"] = s.url + "/ui/rerun/" + ledger
	pages["workflows"] = s.url + "/ui/workflows"
	pages["backfill"] = s.url + "/ui/backfill/sitemap"
	for name, url := range pages {
		b.open(url)
		b.checkOnDisplays("triage-"+name, darkPhone, desktop)
	}

	t.Log("approve this order")
	home()
	b.search("order-1042", "Waiting for the signal")
	b.waitForText(".flow .depth1", "pick")
	b.run(chromedp.Click("[aria-label='Dismiss: New error']"))
	home()
	b.waitForText("#trouble", "is failing")
	if strings.Contains(evalJS[string](b, "document.getElementById('trouble').innerText"), "New error") {
		t.Error("a dismissed banner is back")
	}
	b.open(pages["workflow"])
	recordPage("workflow")
	b.run(chromedp.SendKeys("[name=payload]", `{"by": "finance"}`))
	b.clickButton("Send signal")
	b.waitForText("main", "shipped, approved by finance")

	b.checkNoErrors()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range b.requestURLs {
		if !strings.HasPrefix(r, s.url+"/") {
			t.Errorf("the page asked %s", r)
		}
	}
}

// checkListPausesUpdates checks that the task list does not change while a task is selected or
// updates are paused, and that it catches up afterwards.
func checkListPausesUpdates(t *testing.T, s *store, b *browser) {
	b.open(s.url + "/ui/tasks")
	for _, control := range []string{"tbody [type=checkbox]", "[data-pause]"} {
		toggle := fmt.Sprintf("document.querySelector(%q).click(); true", control)
		evalJS[bool](b, toggle)
		b.waitForText("#held", "Paused")
		row := "t" + s.post("/tasks", `{"queue": "mail", "kind": "send", "payload": {"to": "linus@example.org"}}`).stringField("id")
		b.waitUntil(fmt.Sprintf(`(fetch(location.href).then((r) => r.text()).then((page) => window.has = page.includes('id="%s"') && %[1]q), window.has === %[1]q)`, row))
		if evalJS[bool](b, fmt.Sprintf("!!document.getElementById(%q)", row)) {
			t.Errorf("the list has changed after a click on %s", control)
		}
		evalJS[bool](b, toggle)
		b.waitForText("#"+row, "linus@example.org")
	}
}
