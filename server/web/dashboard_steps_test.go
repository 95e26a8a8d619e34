package web_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// workflowAttempt is an attempt that runs on the worker w, which supports steps.
type workflowAttempt struct {
	m       *testMaster
	attempt string // the JSON fields task and fence
}

func (m *testMaster) startWorkflowAttempt(queue string) workflowAttempt {
	m.t.Helper()
	m.pollSeq++
	poll := m.wantStatus(200, "POST", "/v1/workers/w:poll", fmt.Sprintf(`{"boot_id": "b", "queues": [{"queue": %q}], "max": 1, "poll_seq": "%d", "wait": "20s", "steps": true}`, queue, m.pollSeq))
	got := poll.body["assignments"].([]any)[0].(map[string]any)
	return workflowAttempt{m, fmt.Sprintf(`"task": %q, "fence": %q`, got["task"], got["fence"])}
}

func (r workflowAttempt) recordStep(fields string) {
	r.m.t.Helper()
	r.m.wantStatus(200, "POST", "/v1/workers/w:steps", `{"boot_id": "b", "steps": [{`+r.attempt+`, `+fields+`}]}`)
}

func (r workflowAttempt) failOrSuspend(fields string) {
	r.m.t.Helper()
	r.m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+r.attempt+`, `+fields+`}}`)
}

// heartbeat sends a heartbeat from the given worker, which reports the named steps as running.
func (r workflowAttempt) heartbeat(worker string, names ...string) {
	r.m.t.Helper()
	var steps []string
	for _, name := range names {
		steps = append(steps, fmt.Sprintf(`{%s, "name": %q, "elapsed": "3600s"}`, r.attempt, name))
	}
	_, fence, _ := strings.Cut(r.attempt, `"fence": `)
	r.m.wantStatus(200, "POST", "/v1/workers/"+worker+":heartbeat", `{"boot_id": "b", "held": [`+fence+`], "running": {"steps": [`+strings.Join(steps, ", ")+`]}}`)
}

func wantNone(t *testing.T, what, text string, all ...string) {
	t.Helper()
	for _, unwanted := range all {
		if strings.Contains(text, unwanted) {
			t.Errorf("%s has %q:\n%s", what, unwanted, text)
		}
	}
}

// A task's page shows its recorded steps and what it is waiting for.
func TestTaskPageShowsSteps(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "w", "kind": "order"}`)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "plain", "kind": "ordinary"}`)
	run := m.startWorkflowAttempt("w")
	run.recordStep(`"name": "<pay>", "error": "the <bank> is down"`)
	run.failOrSuspend(`"park": {"kind": "STEP_BACKOFF", "name": "<pay>", "patience": "0.001s"}`)
	run = m.startWorkflowAttempt("w")
	run.recordStep(`"name": "<pay>", "result": {"receipt": "r-17"}`)
	run.failOrSuspend(`"park": {"kind": "STEP_SIGNAL", "name": "approve", "patience": "72h"}`)
	m.wantStatus(200, "POST", "/v1/tasks/1:signal", `{"name": "aprove"}`)

	page := m.mustGetPage("/ui/tasks/1")
	wantAll(t, "the page", visibleText(page), `step <pay> → {"receipt": "r-17"} after 2 tries`, "try 1 failed the <bank> is down", "try 2 succeeded",
		"signal approve waiting until", "signal aprove unread", "1 step, 1 failed try")
	wantNone(t, "the page", page, "<pay>", "<bank>", "attempt 2", "2 attempts", "Retry from here")
	list := visibleText(m.mustGetPage("/ui/workflows"))
	wantAll(t, "the workflows", list, "waiting for signal approve", "unread signal: aprove")
	wantNone(t, "the workflows", list, "2 ready ordinary")
	wantNone(t, "the tasks", visibleText(m.mustGetPage("/ui/tasks")), "attempt 2")
}

func TestTaskPageShowsValuesAndAnswers(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "w", "kind": "cart"}`)
	m.wantStatus(200, "POST", "/v1/tasks/1:signal", `{"name": "add", "request_id": "r1"}`)
	m.wantStatus(200, "POST", "/v1/tasks/1:signal", `{"name": "add", "request_id": "r2"}`)
	run := m.startWorkflowAttempt("w")
	run.recordStep(`"name": "<status>", "publish": 1, "result": {"items": 0}`)
	run.recordStep(`"name": "add", "answers": "r1", "result": {"total": 3}`)
	run.recordStep(`"name": "add", "answers": "r2", "error": "sold <out>"`)
	run.recordStep(`"name": "<status>", "publish": 2, "result": {"items": 1}`)
	page := m.mustGetPage("/ui/tasks/1")
	wantAll(t, "the page", visibleText(page), `Published values <status> {"items": 1}`, `published <status> → {"items": 1} version 2`,
		"signal add received", `answered the signal add → {"total": 3}`, "rejected the signal add sold <out>")
	wantNone(t, "the page", page, "<status>", "<out>")
}

func TestRunningSteps(t *testing.T) {
	t.Parallel()
	masters := startMasters(t, 3)
	m := masters[0]
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "w", "kind": "order"}`)
	run := m.startWorkflowAttempt("w")
	want := func(when string, names ...string) {
		t.Helper()
		var got []string
		steps, _ := m.wantStatus(200, "GET", "/v1/tasks/1", "").body["running_steps"].([]any)
		for _, s := range steps {
			got = append(got, s.(map[string]any)["name"].(string))
		}
		if fmt.Sprint(got) != fmt.Sprint(names) {
			t.Errorf("%s: running steps %q, want %q", when, got, names)
		}
	}
	run.heartbeat("w", "<book>", "", "a\nb", strings.Repeat("x", 999), "charge", "mail")
	want("after a heartbeat", "<book>", "charge", "mail")
	index := m.wantStatus(200, "GET", "/v1/tasks/1", "").header.Get("Taskraft-Index")
	for _, other := range masters {
		wantAll(t, "the page", visibleText(other.mustGetPage("/ui/tasks/1?after="+index)), "running step <book>", "step <book> running on w")
		wantAll(t, "the workflows", visibleText(other.mustGetPage("/ui/workflows")), "running step <book>")
	}
	run.recordStep(`"name": "mail"`)
	run.recordStep(`"name": "charge", "error": "down"`)
	want("after two were recorded", "<book>")

	m.wantStatus(200, "POST", "/v1/workers/other:poll", `{"boot_id": "b", "queues": [{"queue": "w"}], "max": 1, "poll_seq": "1", "wait": "0s"}`)
	run.heartbeat("other", "foreign")
	want("after another worker's heartbeat", "<book>")
	many := strings.Split("abcdefghijklmnopqrst", "")
	run.heartbeat("w", many...)
	want("with many", many[:16]...)
	run.heartbeat("w")
	want("after an empty list")
	run.heartbeat("w", "<book>")
	run.failOrSuspend(`"error": "x", "retry_after": "0.001s"`)
	m.startWorkflowAttempt("w")
	want("in the next attempt")
}

// A nested step of a grandchild fails, and its error makes all three tasks DEAD. The dashboard
// shows a single error group.
func TestPropagatedErrorFormsOneGroup(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "top", "kind": "checkout"}`)
	m.startWorkflowAttempt("top").failOrSuspend(`"park": {"kind": "STEP_CALL", "name": "fulfil", "call": {"queue": "middle", "kind": "fulfil"}}`)
	m.startWorkflowAttempt("middle").failOrSuspend(`"park": {"kind": "STEP_CALL", "name": "stock", "call": {"queue": "low", "kind": "reserve"}}`)
	run := m.startWorkflowAttempt("low")
	message := "the stock is unknown"
	run.recordStep(fmt.Sprintf(`"name": "inner", "error": %q`, message))
	run.recordStep(fmt.Sprintf(`"name": "inner", "index": 1, "error": %q`, message))
	message = `step "inner" failed: ` + message
	run.recordStep(fmt.Sprintf(`"name": "outer", "error": %q`, message))
	message = `step "outer" failed: ` + message
	run.failOrSuspend(fmt.Sprintf(`"error": %q, "permanent": true`, message))
	message = "task 3 is DEAD: " + message
	m.startWorkflowAttempt("middle").failOrSuspend(fmt.Sprintf(`"error": %q, "permanent": true`, message))
	m.startWorkflowAttempt("top").failOrSuspend(fmt.Sprintf(`"error": %q, "permanent": true`, "task 2 is DEAD: "+message))

	wantAll(t, "the errors", visibleText(m.mustGetPage("/ui/dead")), "the stock is unknown new step inner · in low , middle , top", "3 tasks", "Errors 1 to 1 of 1")
	wantAll(t, "the metrics", m.scrape(), `taskraft_failures_total{of="step",queue="low"} 2`+"\n", `taskraft_failures_total{of="attempt",queue="low"} 0`+"\n",
		`taskraft_failures_total{of="attempt",queue="top"} 1`+"\n")
	m.mustGetPage("/" + findGroups(`href="(ui/errors/\w+)">Tasks with this error`, m.mustGetPage("/ui/tasks/1"))[0])
	list := m.mustGetPage("/ui/workflows?show=dead")
	wantAll(t, "the workflows", list, `id="t1"`)
	wantNone(t, "the workflows", list, `id="t2"`, `id="t3"`)
}

func TestRetryFromAStep(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "w", "kind": "order"}`)
	run := m.startWorkflowAttempt("w")
	for _, name := range []string{"reserve", "charge", "saga (compensating)", "refund"} {
		run.recordStep(fmt.Sprintf(`"name": %q`, name))
	}
	run.failOrSuspend(`"error": "no stock", "permanent": true`)
	wantAll(t, "the page", m.mustGetPage("/ui/tasks/1"), `form="redo" name="from_step" value="charge"`)
	_, page := m.visit("/ui/do", url.Values{"verb": {"task.retry"}, "target": {"1"}, "from_step": {"charge"}, "back": {"/ui/tasks/1"}})
	mustContain(t, "the question", page, "Retry task 1 from step charge?")
	_, page = m.pressButton(page, "task.retry")
	mustContain(t, "the second question", page, "Retry task 1 anyway?", "has run compensations")
	_, page = m.pressButton(page, "task.retry")
	wantAll(t, "the page", visibleText(page), "Done: task 1 retried.", "step recorded: charge before the retry, which has dropped it")
	if steps := m.wantStatus(200, "GET", "/v1/tasks/1", "").body["steps"].([]any); len(steps) != 1 {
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
			ref := m.wantStatus(200, "POST", "/v1/blobs", tt.value).stringAt("blob")
			created := m.wantStatus(201, "POST", "/v1/tasks", fmt.Sprintf(`{"content_type": %q, "payload_blob": %q}`, tt.contentType, ref))
			page := m.mustGetPage("/ui/tasks/" + created.stringAt("id") + "?after=" + created.header.Get("Taskraft-Index"))
			wantAll(t, tt.contentType, visibleText(page), tt.want)
			wantNone(t, tt.contentType, page, "<b>head", "tail"+m.addr, " tail")
		}
	}
}

func TestWatchersSeeOnlyTheNamesOfSteps(t *testing.T) {
	t.Parallel()
	w := &tenantCluster{keyedCluster: startKeyedCluster(t, 1)}
	w.tokens = map[string]string{"admin": w.createToken("admin", "admin"), "watch": w.createToken("watch", "watch")}
	poll := func(seq int, queue string) string {
		body := fmt.Sprintf(`POST /v1/workers/w:poll {"boot_id": "b", "max": 1, "poll_seq": %d, "wait": "20s", "steps": true, "queues": [{"queue": %q}]}`, seq, queue)
		return findGroups(`("task":"\d+","fence":"\d+")`, w.mustSend("admin", body))[0]
	}
	w.mustSend("admin", `POST /v1/tasks {"queue": "top"}`)
	attempt := poll(1, "top")
	w.mustSend("admin", `POST /v1/workers/w:steps {"boot_id": "b", "steps": [{`+attempt+`, "name": "status", "publish": 1, "result": {"a": "secret"}}]}`)
	w.mustSend("admin", `POST /v1/workers/w:fail {"boot_id": "b", "failure": {`+attempt+`, "park": {"kind": "STEP_CALL", "name": "mail", "call": {"queue": "low"}}}}`)
	attempt = poll(2, "low")
	w.mustSend("admin", `POST /v1/workers/w:steps {"boot_id": "b", "steps": [{`+attempt+`, "name": "send", "error": "secret"}]}`)
	wantNone(t, "the workflows", w.mustSend("watch", "GET /ui/workflows"), `id="t2"`, "secret")
	w.mustSend("admin", `POST /v1/workers/w:fail {"boot_id": "b", "failure": {`+attempt+`, "error": "secret", "permanent": true}}`)
	page := visibleText(w.mustSend("watch", "GET /ui/tasks/1"))
	wantAll(t, "the page", page, "published status", "child task mail ( 2 ) finished", "step send failed")
	wantNone(t, "the page", page, "secret")
}

func TestWorkflowListPagesPastOrdinaryTasks(t *testing.T) {
	const workflows, pageSize = 51, 50
	m := startMaster(t)
	for range workflows {
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "w", "kind": "order"}`)
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "plain"}`)
		m.startWorkflowAttempt("w").failOrSuspend(`"park": {"kind": "STEP_SIGNAL", "name": "approve"}`)
	}
	first := m.mustGetPage("/ui/workflows")
	if rows := strings.Count(first, `<tr id="t`); rows != pageSize {
		t.Errorf("the first page has %d rows, want %d", rows, pageSize)
	}
	wantAll(t, "the first page", first, `id="t101"`, `id="t3"`, "before=2&")
	second := m.mustGetPage("/ui/workflows?before=2")
	wantAll(t, "the second page", second, `id="t1"`)
	wantNone(t, "the second page", second, `id="t3"`, `rel="next"`)
}
