package e2e

import (
	"fmt"
	"testing"
	"time"
)

// onCallCluster plays a polling worker against one master's HTTP API.
type onCallCluster struct {
	t     *testing.T
	url   string
	polls int
}

func newOnCallCluster(t *testing.T) *onCallCluster {
	leader, err := newCluster(t).Leader(withTimeout(t, time.Minute))
	must(t, err)
	return &onCallCluster{t: t, url: "http://" + leader.HTTP}
}

// start submits a task to a queue and takes it. It returns the attempt as fields of a JSON object.
func (c *onCallCluster) start(queue, options string) (attempt string, fence any) {
	c.t.Helper()
	mustHTTP(c.t, 201, "POST", c.url+"/v1/tasks", fmt.Sprintf(`{"queue": %q, %s}`, queue, options))
	c.polls++
	poll := fmt.Sprintf(`{"boot_id": "b", "poll_seq": %d, "max": 1, "slots": 2, "wait": "30s", "ttl": "300s", "queues": [{"queue": %q}]}`, c.polls, queue)
	a := mustHTTP(c.t, 200, "POST", c.url+"/v1/workers/app:poll", poll).body["assignments"].([]any)[0].(map[string]any)
	return fmt.Sprintf(`"task": %q, "fence": %q`, a["task"], a["fence"]), a["fence"]
}

// fail runs a task that fails with the given fields of a failure.
func (c *onCallCluster) fail(queue, options, failure string) {
	c.t.Helper()
	attempt, _ := c.start(queue, options)
	mustHTTP(c.t, 200, "POST", c.url+"/v1/workers/app:fail", fmt.Sprintf(`{"boot_id": "b", "failure": {%s, %s}}`, attempt, failure))
}

// confirm clicks the button of a confirmation page.
func (b *browser) confirm() {
	b.t.Helper()
	b.clickButton(evalJS[string](b, `document.querySelector("form.confirm button").innerText`))
}

// After an outage of the mail server, the operator runs the retries and none of the reminders. Of
// the dead webhooks, only those with one status code are retried.
func TestDashboardRunsOnlyTheChosenFailuresAgain(t *testing.T) {
	t.Parallel()
	c := newOnCallCluster(t)
	for range 2 {
		c.fail("mail", `"kind": "send"`, `"error": "connection refused", "retry_after": "3600s"`)
	}
	for range 3 {
		mustHTTP(t, 201, "POST", c.url+"/v1/tasks", `{"queue": "mail", "kind": "send", "delay": "168h"}`)
	}
	for _, message := range []string{"HTTP 503 from shop-1", "HTTP 503 from shop-2", "HTTP 404 from shop-3"} {
		c.fail("hooks", `"kind": "deliver"`, fmt.Sprintf(`"error": %q, "permanent": true`, message))
	}

	b := newBrowser(t, 1280, 900)
	b.open(c.url + "/ui/tasks?queue=mail&state=SCHEDULED")
	b.clickButton("Run all now")
	b.waitForText("main .warn", "3 delayed, 2 retrying")
	b.checkOnDisplays("oncall-mixed", phone, desktop)

	b.open(c.url + "/ui/queues/mail")
	b.checkOnDisplays("oncall-queue", phone, desktop)
	b.clickLink("#scheduled", "2 retrying")
	b.checkOnDisplays("oncall-retrying", phone, desktop)
	b.clickButton("Run all now")
	b.confirm()
	b.open(c.url + "/ui/queues/mail")
	b.waitUntil(`/^Scheduled\s+3\s+3 delayed$/.test(document.getElementById("scheduled").innerText.trim())`)

	b.open(c.url + "/ui/dead")
	b.clickLink("main", "status 503")
	b.waitForText("#messages", "shop-1")
	b.waitForText("#messages", "shop-2")
	b.checkOnDisplays("oncall-error", phone, desktop)
	b.clickButton("Retry all")
	b.confirm()
	hooks := mustHTTP(t, 200, "GET", c.url+"/v1/queues/hooks", "")
	if dead, ready := hooks.stringField("dead"), hooks.stringField("ready"); dead != "1" || ready != "2" {
		t.Errorf("%s webhooks are dead and %s ready, want 1 and 2", dead, ready)
	}
	b.checkNoErrors()
}

// An import ignores its timeout. The overview leads to its worker and its task, which shows how far
// it got and how to give it more time.
func TestDashboardLeadsToAStuckHandler(t *testing.T) {
	t.Parallel()
	c := newOnCallCluster(t)
	mustHTTP(t, 200, "PATCH", c.url+"/v1/queues/imports", `{"stop_grace": "5s"}`)
	attempt, fence := c.start("imports", `"kind": "load", "timeout": "1s", "max_attempts": 1`)
	progress := fmt.Sprintf(`, "progress": [{%s, "done": 640, "total": 1000, "message": "customers.csv"}]`, attempt)
	for range time.Tick(100 * time.Millisecond) {
		mustHTTP(t, 200, "POST", c.url+"/v1/workers/app:heartbeat", fmt.Sprintf(`{"boot_id": "b", "held": [%q]%s}`, fence, progress))
		progress = ""
		if mustHTTP(t, 200, "GET", c.url+"/v1/workers/app", "").body["stuck"] != nil {
			break
		}
	}

	b := newBrowser(t, 1280, 900)
	b.open(c.url + "/ui/")
	b.waitForText("main", "1 slot stuck")
	b.waitForText("#trouble", "app has 1 stuck slot of 2")
	b.checkOnDisplays("oncall-stuck-overview", phone, desktop)
	b.open(c.url + "/ui/kinds")
	b.waitForText(`main td[data-th="Running"]`, "stuck")

	b.clickLink("#trouble", "View worker")
	b.checkOnDisplays("oncall-stuck-worker", phone, desktop)
	b.clickLink("main .stuck", "Task 1")
	b.waitForText("main .stuck", "still running")
	b.waitForText("main .last-progress", "customers.csv")
	b.checkOnDisplays("oncall-stuck-task", phone, darkDesktop, desktop)
	b.clickLink("main .timeout", "Retry with a timeout of")
	b.waitUntil(`document.querySelector("[name=timeout]").value === new URLSearchParams(location.search).get("timeout")`)
	b.checkNoErrors()
}
