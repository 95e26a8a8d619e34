package web_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// workflowRun is an attempt of the worker w, which knows steps.
type workflowRun struct {
	m       *master
	attempt string // its task and fence, as JSON
}

func (m *master) runWorkflow(queue string) workflowRun {
	m.t.Helper()
	m.polls++
	poll := m.want(200, "POST", "/v1/workers/w:poll", fmt.Sprintf(`{"boot_id": "b", "queues": [{"queue": %q}], "max": 1, "poll_seq": "%d", "wait": "20s", "steps": true}`, queue, m.polls))
	got := poll.body["assignments"].([]any)[0].(map[string]any)
	return workflowRun{m, fmt.Sprintf(`"task": %q, "fence": %q`, got["task"], got["fence"])}
}

func (r workflowRun) record(fields string) {
	r.m.t.Helper()
	r.m.want(200, "POST", "/v1/workers/w:steps", `{"boot_id": "b", "steps": [{`+r.attempt+`, `+fields+`}]}`)
}

func (r workflowRun) end(fields string) {
	r.m.t.Helper()
	r.m.want(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+r.attempt+`, `+fields+`}}`)
}

// heartbeat reports running steps as a worker.
func (r workflowRun) heartbeat(worker string, names ...string) {
	r.m.t.Helper()
	var steps []string
	for _, name := range names {
		steps = append(steps, fmt.Sprintf(`{%s, "name": %q, "elapsed": "3600s"}`, r.attempt, name))
	}
	_, fence, _ := strings.Cut(r.attempt, `"fence": `)
	r.m.want(200, "POST", "/v1/workers/"+worker+":heartbeat", `{"boot_id": "b", "held": [`+fence+`], "running": {"steps": [`+strings.Join(steps, ", ")+`]}}`)
}

func lacks(t *testing.T, what, text string, all ...string) {
	t.Helper()
	for _, unwanted := range all {
		if strings.Contains(text, unwanted) {
			t.Errorf("%s has %q:\n%s", what, unwanted, text)
		}
	}
}

// TestStepsOnThePage: a task's page shows what it has behind it and what it waits for.
func TestStepsOnThePage(t *testing.T) {
	m := startMaster(t)
	m.want(201, "POST", "/v1/tasks", `{"queue": "w", "kind": "order"}`)
	m.want(201, "POST", "/v1/tasks", `{"queue": "plain", "kind": "ordinary"}`)
	run := m.runWorkflow("w")
	run.record(`"name": "<pay>", "error": "the <bank> is down"`)
	run.end(`"park": {"kind": "STEP_BACKOFF", "name": "<pay>", "patience": "0.001s"}`)
	run = m.runWorkflow("w")
	run.record(`"name": "<pay>", "result": {"receipt": "r-17"}`)
	run.end(`"park": {"kind": "STEP_SIGNAL", "name": "approve", "patience": "72h"}`)
	m.want(200, "POST", "/v1/tasks/1:signal", `{"name": "aprove"}`)

	page := m.page("/ui/tasks/1")
	wants(t, "the page", words(page), `step <pay> → {"receipt": "r-17"} after 2 tries`, "try 1 failed the <bank> is down", "try 2 succeeded",
		"signal approve waiting until", "signal aprove unread", "1 step, 1 failed try")
	lacks(t, "the page", page, "<pay>", "<bank>", "attempt 2", "2 attempts", "Retry from here")
	list := words(m.page("/ui/workflows"))
	wants(t, "the workflows", list, "waiting for signal approve", "unread signal: aprove")
	lacks(t, "the workflows", list, "2 ready ordinary")
	lacks(t, "the tasks", words(m.page("/ui/tasks")), "attempt 2")
}

func TestValuesAndAnswersOnThePage(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.want(201, "POST", "/v1/tasks", `{"queue": "w", "kind": "cart"}`)
	m.want(200, "POST", "/v1/tasks/1:signal", `{"name": "add", "request_id": "r1"}`)
	m.want(200, "POST", "/v1/tasks/1:signal", `{"name": "add", "request_id": "r2"}`)
	run := m.runWorkflow("w")
	run.record(`"name": "<status>", "publish": 1, "result": {"items": 0}`)
	run.record(`"name": "add", "answers": "r1", "result": {"total": 3}`)
	run.record(`"name": "add", "answers": "r2", "error": "sold <out>"`)
	run.record(`"name": "<status>", "publish": 2, "result": {"items": 1}`)
	page := m.page("/ui/tasks/1")
	wants(t, "the page", words(page), `Published values <status> {"items": 1}`, `published <status> → {"items": 1} version 2`,
		"signal add received", `answered the signal add → {"total": 3}`, "rejected the signal add sold <out>")
	lacks(t, "the page", page, "<status>", "<out>")
}

func TestRunningSteps(t *testing.T) {
	t.Parallel()
	masters := startMasters(t, 3)
	m := masters[0]
	m.want(201, "POST", "/v1/tasks", `{"queue": "w", "kind": "order"}`)
	run := m.runWorkflow("w")
	want := func(when string, names ...string) {
		t.Helper()
		var got []string
		steps, _ := m.want(200, "GET", "/v1/tasks/1", "").body["running_steps"].([]any)
		for _, s := range steps {
			got = append(got, s.(map[string]any)["name"].(string))
		}
		if fmt.Sprint(got) != fmt.Sprint(names) {
			t.Errorf("%s: running steps %q, want %q", when, got, names)
		}
	}
	run.heartbeat("w", "<book>", "", "a\nb", strings.Repeat("x", 999), "charge", "mail")
	want("after a heartbeat", "<book>", "charge", "mail")
	index := m.want(200, "GET", "/v1/tasks/1", "").header.Get("Taskraft-Index")
	for _, other := range masters {
		wants(t, "the page", words(other.page("/ui/tasks/1?after="+index)), "running step <book>", "step <book> running on w")
		wants(t, "the workflows", words(other.page("/ui/workflows")), "running step <book>")
	}
	run.record(`"name": "mail"`)
	run.record(`"name": "charge", "error": "down"`)
	want("after two were recorded", "<book>")

	m.want(200, "POST", "/v1/workers/other:poll", `{"boot_id": "b", "queues": [{"queue": "w"}], "max": 1, "poll_seq": "1", "wait": "0s"}`)
	run.heartbeat("other", "foreign")
	want("after another worker's heartbeat", "<book>")
	many := strings.Split("abcdefghijklmnopqrst", "")
	run.heartbeat("w", many...)
	want("with many", many[:16]...)
	run.heartbeat("w")
	want("after an empty list")
	run.heartbeat("w", "<book>")
	run.end(`"error": "x", "retry_after": "0.001s"`)
	m.runWorkflow("w")
	want("in the next attempt")
}

// TestOneBugIsOneError fails a step inside a step of a grandchild, whose error makes all three tasks DEAD.
func TestOneBugIsOneError(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.want(201, "POST", "/v1/tasks", `{"queue": "top", "kind": "checkout"}`)
	m.runWorkflow("top").end(`"park": {"kind": "STEP_CALL", "name": "fulfil", "call": {"queue": "middle", "kind": "fulfil"}}`)
	m.runWorkflow("middle").end(`"park": {"kind": "STEP_CALL", "name": "stock", "call": {"queue": "low", "kind": "reserve"}}`)
	run := m.runWorkflow("low")
	message := "the stock is unknown"
	run.record(fmt.Sprintf(`"name": "inner", "error": %q`, message))
	run.record(fmt.Sprintf(`"name": "inner", "index": 1, "error": %q`, message))
	message = `step "inner" failed: ` + message
	run.record(fmt.Sprintf(`"name": "outer", "error": %q`, message))
	message = `step "outer" failed: ` + message
	run.end(fmt.Sprintf(`"error": %q, "permanent": true`, message))
	message = "task 3 is DEAD: " + message
	m.runWorkflow("middle").end(fmt.Sprintf(`"error": %q, "permanent": true`, message))
	m.runWorkflow("top").end(fmt.Sprintf(`"error": %q, "permanent": true`, "task 2 is DEAD: "+message))

	wants(t, "the errors", words(m.page("/ui/dead")), "the stock is unknown new step inner · in low , middle , top", "3 tasks", "Errors 1 to 1 of 1")
	wants(t, "the metrics", m.scrape(), `taskraft_failures_total{of="step",queue="low"} 2`+"\n", `taskraft_failures_total{of="attempt",queue="low"} 0`+"\n",
		`taskraft_failures_total{of="attempt",queue="top"} 1`+"\n")
	m.page("/" + find(`href="(ui/errors/\w+)">Tasks with this error`, m.page("/ui/tasks/1"))[0])
	list := m.page("/ui/workflows?show=dead")
	wants(t, "the workflows", list, `id="t1"`)
	lacks(t, "the workflows", list, `id="t2"`, `id="t3"`)
}

func TestRetryFromAStep(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.want(201, "POST", "/v1/tasks", `{"queue": "w", "kind": "order"}`)
	run := m.runWorkflow("w")
	for _, name := range []string{"reserve", "charge", "saga (compensating)", "refund"} {
		run.record(fmt.Sprintf(`"name": %q`, name))
	}
	run.end(`"error": "no stock", "permanent": true`)
	wants(t, "the page", m.page("/ui/tasks/1"), `form="redo" name="from_step" value="charge"`)
	_, page := m.visit("/ui/do", url.Values{"verb": {"task.retry"}, "target": {"1"}, "from_step": {"charge"}, "back": {"/ui/tasks/1"}})
	mustSay(t, "the question", page, "Retry task 1 from step charge?")
	_, page = m.press(page, "task.retry")
	mustSay(t, "the second question", page, "Retry task 1 anyway?", "has run compensations")
	_, page = m.press(page, "task.retry")
	wants(t, "the page", words(page), "Done: retried.", "step recorded: charge before the retry, which has dropped it")
	if steps := m.want(200, "GET", "/v1/tasks/1", "").body["steps"].([]any); len(steps) != 1 {
		t.Errorf("the retry has kept %v, want only reserve", steps)
	}
}

func TestPreviewsOfLargeValues(t *testing.T) {
	t.Parallel()
	for _, m := range startMasters(t, 3) {
		for _, tt := range []struct{ value, contentType, want string }{
			{"<b>head " + strings.Repeat(m.addr, 100_000) + " tail", "text/plain", "<b>head"},
			{strings.Repeat("\x00\xff"+m.addr, 1000), "image/png", "bytes of binary data"},
			{strings.Repeat("tail"+m.addr, 1000), "application/vnd.taskraft.sealed", "encrypted"},
		} {
			ref := m.want(200, "POST", "/v1/blobs", tt.value).text("blob")
			made := m.want(201, "POST", "/v1/tasks", fmt.Sprintf(`{"content_type": %q, "payload_blob": %q}`, tt.contentType, ref))
			page := m.page("/ui/tasks/" + made.text("id") + "?after=" + made.header.Get("Taskraft-Index"))
			wants(t, tt.contentType, words(page), tt.want)
			lacks(t, tt.contentType, page, "<b>head", "tail"+m.addr, " tail")
		}
	}
}

func TestWatchersSeeOnlyTheNamesOfSteps(t *testing.T) {
	t.Parallel()
	w := &tenants{keyed: startKeyed(t, 1)}
	w.tokens = map[string]string{"admin": w.give("admin", "admin"), "watch": w.give("watch", "watch")}
	poll := func(seq int, queue string) string {
		body := fmt.Sprintf(`POST /v1/workers/w:poll {"boot_id": "b", "max": 1, "poll_seq": %d, "wait": "20s", "steps": true, "queues": [{"queue": %q}]}`, seq, queue)
		return find(`("task":"\d+","fence":"\d+")`, w.must("admin", body))[0]
	}
	w.must("admin", `POST /v1/tasks {"queue": "top"}`)
	attempt := poll(1, "top")
	w.must("admin", `POST /v1/workers/w:steps {"boot_id": "b", "steps": [{`+attempt+`, "name": "status", "publish": 1, "result": {"a": "secret"}}]}`)
	w.must("admin", `POST /v1/workers/w:fail {"boot_id": "b", "failure": {`+attempt+`, "park": {"kind": "STEP_CALL", "name": "mail", "call": {"queue": "low"}}}}`)
	attempt = poll(2, "low")
	w.must("admin", `POST /v1/workers/w:steps {"boot_id": "b", "steps": [{`+attempt+`, "name": "send", "error": "secret"}]}`)
	lacks(t, "the workflows", w.must("watch", "GET /ui/workflows"), `id="t2"`, "secret")
	w.must("admin", `POST /v1/workers/w:fail {"boot_id": "b", "failure": {`+attempt+`, "error": "secret", "permanent": true}}`)
	page := words(w.must("watch", "GET /ui/tasks/1"))
	wants(t, "the page", page, "published status", "child task mail ( 2 ) finished", "step send failed")
	lacks(t, "the page", page, "secret")
}
