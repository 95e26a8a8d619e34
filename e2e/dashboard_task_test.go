package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// TestDashboardTaskTimeline keeps a task's page open while its worker and then the leader are
// killed. It also reads, searches and copies the task's output.
func TestDashboardTaskTimeline(t *testing.T) {
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	url := "http://" + followers[0].HTTP
	id := mustHTTP(t, 201, "POST", "http://"+leader.HTTP+"/tasks", `{"queue": "q", "labels": {"tenant": "7"}, "argv": ["sh", "-c",
		"for i in $(seq 1 100); do echo line $i; done; printf '\\033[31m<b>red\\033[0m\\n'; for i in $(seq 1 600); do sleep 0.5; echo more $i; done"]}`).stringField("id")
	b := newBrowser(t, 1280, 860)
	b.open(url + "/ui/tasks/" + id)
	b.waitForText(".life", "no connected worker can run it")

	w := startWorker(t, c, "w1", c.Addrs(), "--queue", "q")
	b.waitForText(".life", "attempt 1 running on w1")
	b.waitForText(".texts", "<b>red")
	b.waitUntil("!!document.querySelector('.texts details')")
	evalJS[bool](b, "document.querySelector('.texts details').open = true")
	b.waitForText(".texts", "more 4") // output appears although the state does not change
	if !evalJS[bool](b, "document.querySelector('.texts details').open") {
		t.Error("what somebody has opened closes by itself")
	}

	evalJS[bool](b, `(() => {
		navigator.clipboard.write = async ([item]) => { window.copied = await (await item.getType("text/plain")).text(); };
		document.querySelector("[data-copy$=output]").click();
		return true;
	})()`)
	b.waitUntil("!!window.copied")
	if text := evalJS[string](b, "window.copied"); !strings.HasPrefix(text, "line 1\nline 2\n") || !strings.Contains(text, "\n<b>red\n") {
		t.Errorf("copied is %q", text)
	}
	b.run(chromedp.SendKeys("[data-find]", "line 17"))
	b.waitForText("search output", "1 of 1")
	b.run(chromedp.SendKeys("[data-find]", "x"))
	b.waitForText("search output", "not found")

	must(t, w.Kill())
	startWorker(t, c, "w1", c.Addrs(), "--queue", "q")
	b.open(url + "/ui/tasks/" + id)
	b.waitForText(".life", "attempt 2 running on w1")
	b.waitForText(".life", "attempt 1 worker restarted on w1")
	must(t, leader.Kill())
	successor, err := c.NextLeader(withTimeout(t, time.Minute), leader)
	must(t, err)
	b.waitForText(".life", "the cluster switched to master")
	b.waitUntil(`document.querySelector(".life .internals").textContent.includes("new leader in term")`)
	b.waitForText(".life", successor.Name)

	b.open(url + "/ui/tasks/" + id)
	b.saveScreenshot("task")
	b.waitForText(".printed + .printed", "Output of attempt 1")
	b.checkOnDisplays("task", desktop, darkDesktop, phone, darkPhone)
	b.checkNoErrors()
}
