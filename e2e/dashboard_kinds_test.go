package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// runKinds leaves three attempts of the kind encode running in the queue video. It then runs three
// tasks in the queue mail: one of the kind send that succeeds, one that fails, and one without a kind.
func runKinds(t *testing.T, url string) {
	t.Helper()
	start := func(worker, queue, kind string) (task, fence any) {
		mustHTTP(t, 201, "POST", url+"/v1/tasks", fmt.Sprintf(`{"queue": %q, "kind": %q}`, queue, kind))
		poll := fmt.Sprintf(`{"boot_id": "b", "poll_seq": 1, "max": 1, "wait": "30s", "ttl": "300s", "queues": [{"queue": %q}]}`, queue)
		assignment := mustHTTP(t, 200, "POST", url+"/v1/workers/"+worker+":poll", poll).body["assignments"].([]any)[0].(map[string]any)
		return assignment["task"], assignment["fence"]
	}
	for i := range 3 {
		start(fmt.Sprint("encoder-", i), "video", "encode")
	}
	for worker, kind := range map[string]string{"sender": "send", "raw": ""} {
		task, fence := start(worker, "mail", kind)
		mustHTTP(t, 200, "POST", url+"/v1/workers/"+worker+":complete", fmt.Sprintf(`{"boot_id": "b", "completion": {"task": %q, "fence": %q}}`, task, fence))
	}
	task, fence := start("failing", "mail", "send")
	failure := fmt.Sprintf(`{"boot_id": "b", "failure": {"task": %q, "fence": %q, "error": "mailbox is full", "permanent": true}}`, task, fence)
	mustHTTP(t, 200, "POST", url+"/v1/workers/failing:fail", failure)
}

// TestDashboardShowsWhichKindUsesTheWorkers finds the kind with the most run time in one click from
// a follower's overview, and follows the links to the tasks and errors of kinds.
func TestDashboardShowsWhichKindUsesTheWorkers(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	url := "http://" + followers[0].HTTP
	runKinds(t, url)
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), followers[0]))

	b := newBrowser(t, 1280, 900)
	b.open(url + "/ui/")
	b.saveScreenshot("kinds-overview")
	b.clickLink("main", "what is using the workers?")
	b.waitForText("main tbody tr:first-child", "encode")
	b.waitForText("main", "(no kind)")
	b.checkOnDisplays("kinds", phone, darkDesktop, desktop)

	b.clickLink(`main tr:first-child td[data-th="Running"]`, "3")
	b.waitUntil(`location.pathname === "/ui/tasks" && document.querySelectorAll("main tbody tr").length === 3`)

	b.open(url + "/ui/queues/mail")
	if text := evalJS[string](b, `document.getElementById("kinds").innerText`); !strings.Contains(text, "send") || strings.Contains(text, "encode") {
		t.Errorf("the kinds of the queue mail:\n%s", text)
	}
	b.waitUntil(`(document.getElementById("kinds").scrollIntoView(), true)`)
	b.checkOnDisplays("kinds-queue", desktop)
	b.clickLink(`#kinds td[data-th="Failures"]`, "1")
	b.waitForText("main .errors", "mailbox is full")
	b.checkOnDisplays("kinds-errors", desktop, phone)
	b.checkNoErrors()
}
