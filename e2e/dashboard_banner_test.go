package e2e

import (
	"fmt"
	"testing"
	"time"
)

// bannerHeadline is the CSS selector of the statement of the worst problem in the health banner.
const bannerHeadline = "#trouble .worst .fact"

// TestDashboardBannerReportsLostMasters kills two masters, one after the other, while a page of the
// third is open. The banner must report each failure and its consequence, and must clear after the
// masters restart.
func TestDashboardBannerReportsLostMasters(t *testing.T) {
	c := newCluster(t)
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	survivor, first := followers[0], followers[1]
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	b := newBrowser(t, 1280, 860)
	b.open("http://" + survivor.HTTP + "/ui/queues")
	b.waitUntil(`!document.querySelector("#trouble .bad")`)

	must(t, first.Kill())
	t.Logf("a dead master is named after %v", b.waitForText(bannerHeadline, first.Name+" does not answer the leader: the cluster cannot survive another failure"))
	b.waitUntil(`document.querySelector("#trouble-said").textContent.includes("` + first.Name + `")`)
	b.checkAccessibility("a dead master")
	b.open("http://" + survivor.HTTP + "/ui/submit") // a page with a form gets banner updates too

	must(t, leader.Kill())
	t.Logf("a lost majority is named after %v", b.waitForText(bannerHeadline, "The cluster is unavailable"))
	b.waitUntil(`document.querySelector("#trouble .internals").textContent.includes("There is no leader: 1 of 3 masters respond")`)
	b.waitUntil(`document.querySelector("#trouble").textContent.includes("No task is accepted")`)
	start := time.Now()
	b.open("http://" + survivor.HTTP + "/ui/cluster")
	t.Logf("a page without a majority takes %v", time.Since(start))
	b.waitForText("main", "no quorum agrees on a leader")
	b.waitForText("#m-"+first.Name, "unreachable")
	b.checkAccessibility("no majority")

	must(t, first.Start())
	must(t, leader.Start())
	b.waitUntil(`!document.querySelector("#trouble .bad")`)
	b.checkNoErrors()
}

// TestDashboardBannerLinksToQueue submits a task that no worker can run, and checks that the banner
// links to its queue.
func TestDashboardBannerLinksToQueue(t *testing.T) {
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	url := "http://" + leader.HTTP
	b := newBrowser(t, 390, 844)
	b.openLive(url + "/ui/")
	mustHTTP(t, 201, "POST", url+"/tasks", `{"queue": "billing", "kind": "invoice"}`)
	b.waitForText(bannerHeadline, "Queue billing has 1 task that no connected worker can run: kind invoice")
	if overflow := evalJS[int](b, "document.documentElement.scrollWidth - innerWidth"); overflow > 0 {
		t.Errorf("the page is %d pixels wider than a narrow screen", overflow)
	}
	b.checkAccessibility("a note on a narrow screen")
	evalJS[bool](b, `document.querySelector("#trouble .worst a").click(); true`)
	b.waitUntil(`location.pathname === "/ui/queues/billing"`)
	b.waitForText("main", "Waiting for a suitable worker")
	b.checkNoErrors()
}

// TestDashboardBannersOnAPhone checks that two new errors share one compact banner on a narrow
// screen.
func TestDashboardBannersOnAPhone(t *testing.T) {
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	url := "http://" + leader.HTTP
	for i, message := range []string{"the card was declined by the bank of the customer", "the format of the image is not supported"} {
		mustHTTP(t, 201, "POST", url+"/tasks", `{"queue": "mail"}`)
		poll := mustHTTP(t, 200, "POST", url+"/v1/workers/w:poll", fmt.Sprintf(`{"boot_id": "b", "queues": [{"queue": "mail"}], "max": 1, "poll_seq": "%d", "wait": "20s"}`, i+1))
		got := poll.body["assignments"].([]any)[0].(map[string]any)
		mustHTTP(t, 200, "POST", url+"/v1/workers/w:fail", fmt.Sprintf(`{"boot_id": "b", "failure": {"task": %q, "fence": %q, "error": %q, "permanent": true}}`, got["task"], got["fence"], message))
	}
	b := newBrowser(t, 375, 740)
	b.open(url + "/ui/queues")
	b.waitUntil(`document.querySelector("#trouble .alert")?.innerText.includes("and 1 more")`)
	if height := evalJS[int](b, `document.querySelector("#trouble .alert").offsetHeight`); height > 65 {
		t.Errorf("the banner is %d pixels high", height)
	}
	b.checkOnDisplays("banners", phone)
	b.checkNoErrors()
}
