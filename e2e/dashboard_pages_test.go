package e2e

import (
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// extraPages lists further pages of the cluster from startPopulatedCluster: lists, detail pages,
// and the results of searches and filters.
var extraPages = []string{
	"batches", "batches/1", "broadcasts", "workers/mail-1", "workers?gone=1", "events", "events?type=trouble", "events?queue=No+queue&task=x",
	"find", "find?q=mail", "find?q=nothing+of+this+name", "tasks?queue=No+queue&label=tenant%3D7&since=soon&state=READY,DEAD",
}

// checkExtraPages checks that extraPages and a broadcast's page fit the screen and are accessible.
// It then tests the search and the task filter.
func checkExtraPages(t *testing.T, url string) {
	b := newBrowser(t, 1280, 860)
	b.open(url + "/ui/broadcasts")
	broadcast := evalJS[string](b, `document.querySelector("tbody a").getAttribute("href").slice(3)`)
	for _, page := range append([]string{broadcast}, extraPages...) {
		b.open(url + "/ui/" + page)
		b.checkOnDisplays("", phone, darkDesktop, desktop)
	}
	t.Run("find", func(t *testing.T) { checkSearchByKeyboard(t, b, url) })
	t.Run("filter", func(t *testing.T) { checkTaskFilter(t, b, url) })
	b.checkNoErrors()
}

// checkSearchByKeyboard uses only the keyboard to search from another page, and checks which page
// each query opens.
func checkSearchByKeyboard(t *testing.T, b *browser, url string) {
	for text, want := range map[string]string{
		"#1": "Task 1", "1": "Search", "worker mail-1": "Worker mail-1", "Spring mail": "Batch 1", "nightly-back": "Schedules", "tenant=7": "Tasks", "mail": "Search",
		"<img src=x onerror=window.hurt=1>": "Search",
	} {
		b.open(url + "/ui/cluster")
		b.run(chromedp.KeyEvent("/"))
		b.waitUntil(`document.activeElement.id === "find"`)
		evalJS[string](b, `document.getElementById("find").value = ""`) // the DevTools protocol types the slash even though the page has consumed it
		b.run(chromedp.KeyEvent(text + "\r"))
		b.waitForText("h1", want)
	}
	if evalJS[bool](b, "'hurt' in window") {
		t.Error("the search obeys what it should look for")
	}
	b.open(url + "/ui/find?q=mail")
	b.waitUntil(`document.activeElement.href.endsWith("/ui/queues/mail")`) // the first result has the focus, so Enter opens it
}

// checkTaskFilter filters tasks by two fields, and checks that the form keeps its input after a
// validation error.
func checkTaskFilter(t *testing.T, b *browser, url string) {
	b.open(url + "/ui/tasks?state=&queue=&label=")
	b.run(chromedp.SendKeys("[name=label]", "tenant=7"), chromedp.SendKeys("[name=queue]", "Mail"))
	b.clickButton("Filter")
	b.waitForText(".fault", "not a valid queue name")
	b.run(chromedp.SetValue("[name=queue]", "mail"))
	b.clickButton("Filter")
	b.waitForText("[aria-current=true]", "all 1")
	if got := evalJS[string](b, "location.search"); got != "?label=tenant%3D7&queue=mail" {
		t.Errorf("the address is %s", got)
	}
	b.run(chromedp.Click("summary"))
	mustHTTP(t, 201, "POST", url+"/tasks", `{"queue": "mail", "delay": "1h", "labels": {"tenant": "7"}}`)
	b.waitForText("[aria-current=true]", "all 2")
	if !evalJS[bool](b, "document.querySelector('details').open") {
		t.Error("a change of the table closes what was opened")
	}
}

// checkTokenPages opens the token pages as an administrator, on a wide and on a narrow screen.
func checkTokenPages(t *testing.T, c *localcluster.Cluster, leader *localcluster.Master, key string) {
	t.Helper()
	adminTokenFile := filepath.Join(t.TempDir(), "chief.token")
	mustRunCLI(t, c, "token", "create", "chief", "--may", "admin", "--out", adminTokenFile, "--cluster-key-file", key)
	for _, width := range []int{1280, 390} {
		b := newTrustingBrowser(t, width, 860)
		b.open(dashboardURL(leader) + "tokens")
		b.logIn(requestLoginCode(t, c, leader, adminTokenFile))
		for _, page := range []string{"tokens", "tokens/ada"} {
			b.open(dashboardURL(leader) + page)
			b.waitForText("main", "operate:mail")
			b.checkAccessibility(page)
			if overflow := evalJS[int](b, "document.documentElement.scrollWidth - innerWidth"); overflow > 0 {
				t.Errorf("%s is %d pixels wider than a screen of %d", page, overflow, width)
			}
		}
		b.checkNoErrors()
	}
}
