package web_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// confirm presses a button, checks the confirmation page for texts, and returns that page.
func (m *testMaster) confirm(path, verb string, texts ...string) string {
	m.t.Helper()
	_, page := m.pressButton(m.mustGetPage(path), verb)
	mustContain(m.t, "the preview", visibleText(mainElement(page))+"<main", texts...)
	return page
}

func (m *testMaster) wantStates(want string) {
	m.t.Helper()
	var states []string
	for id := range strings.Fields(want) {
		states = append(states, m.wantStatus(200, "GET", fmt.Sprint("/v1/tasks/", id+1), "").stringAt("state"))
	}
	if got := strings.Join(states, " "); got != want {
		m.t.Errorf("the tasks are %s, want %s", got, want)
	}
}

func TestRetryLeavesTasksThatDiedAfterThePreview(t *testing.T) {
	m := startMaster(t)
	for _, queue := range []string{"slow", "mail", "slow", "mail"} {
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "`+queue+`", "kind": "send"}`)
	}
	m.failNextTask("mail", "no route", true)
	m.failNextTask("mail", "no route", true)
	preview := m.confirm("/ui/tasks?state=DEAD", "filter.retry", "Retry 2 tasks?")
	m.failNextTask("slow", "no route", true)
	m.failNextTask("slow", "no route", true)
	_, page := m.pressButton(preview, "filter.retry")
	mustContain(t, "the result", page, "Done: 2 tasks retried.")
	m.wantStates("DEAD READY DEAD READY")
}

// A relative time would select other tasks by the time of the confirmation.
func TestConfirmationKeepsTheTimesOfItsPreview(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send"}`)
	preview := m.confirm("/ui/tasks?since=1h", "filter.cancel", "Cancel 1 task?")
	if target := findForm(preview, "filter.cancel").Get("target"); strings.Contains(target, "1h") {
		t.Errorf("the confirmed filter is relative: %s", target)
	}
}

func TestPurgePreviewCountsRunningChildren(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "film", "kind": "movie"}`)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "publish", "after": [1]}`)
	call := `"park": {"kind": "STEP_CALL", "name": "frame", "call": {"queue": "render"}}`
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+m.startAttempt("film", "1")+`, `+call+`}}`)
	m.startAttempt("render", "2")
	preview := m.confirm("/ui/queues/film", "filter.purge", "Purge 1 task from the queue?", "film scheduled 1 selected",
		"render running 1 cancelled with their workflow", "publish scheduled 1 cancelled with a task that they depend on", "This has no undo.")
	_, page := m.pressButton(preview, "filter.purge")
	mustContain(t, "the result", page, "Done: 1 task purged, which affects 2 related tasks.")
	if strings.Contains(page, ">Undo<") {
		t.Error("the interruption of a running child has an undo")
	}
	m.wantStates("CANCELLED CANCELLED STOPPING")
}

func TestPreviewSaysWhyItSkipsTasks(t *testing.T) {
	m := startMaster(t)
	for range 5 {
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send", "payload": {"to": "ada"}}`)
		m.failNextTask("mail", "no route", true)
	}
	m.wantStatus(200, "PATCH", "/v1/queues/mail", `{"max_tasks": 2}`)
	preview := m.confirm("/ui/tasks?state=DEAD", "filter.retry", "Retry 2 tasks?", "3 tasks are skipped, each because its queue is full.", "mail dead 2 selected", "ada")
	if rows := strings.Count(mainElement(preview), "<li>"); rows != 2 {
		t.Errorf("the preview lists %d tasks, want 2", rows)
	}
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail"}`)
	_, page := m.pressButton(preview, "filter.retry")
	mustContain(t, "the result", page, "Done: 1 task retried. 1 of the 2 had changed since the preview")

	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "later", "after": [6]}`)
	if page := m.confirm("/ui/tasks?queue=later", "filter.now", "Nothing to do", "it is due, but waits for other tasks"); findForm(page, "filter.now") != nil {
		t.Error("an action without an effect can be confirmed")
	}
}

// Only a handler can set a hold, and resuming a queue ends it.
func TestHeldQueueHasNoUndo(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send"}`)
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+m.startAttempt("mail", "1")+`, "snooze": true, "retry_after": "3600s", "hold": "HOLD_QUEUE"}}`)
	for _, verb := range []string{"queue.pause", "queue.resume"} {
		_, page := m.pressButton(m.mustGetPage("/ui/queues/mail"), verb)
		if !strings.Contains(page, "Done: queue mail") || strings.Contains(page, ">Undo<") {
			t.Errorf("%s has failed, or has an undo: %s", verb, visibleText(page))
		}
	}
}

func TestOutcomeSurvivesReloadOnEveryMaster(t *testing.T) {
	masters := startMasters(t, 3)
	m := masters[0]
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send"}`)
	fields := findForm(m.mustGetPage("/ui/queues/mail"), "queue.pause")
	fields.Set("verb", "queue.pause")
	resp, err := http.PostForm("http://"+m.addr+"/ui/do", fields)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	for _, other := range masters {
		mustContain(t, "the reloaded page", other.mustGetPage(resp.Request.URL.RequestURI()), "Done: queue mail paused.", ">Undo<")
	}
}

// Two users who have seen the same wait can both pass the check, but their signals have the same request id.
func TestOnlyOneSignalAnswersAWait(t *testing.T) {
	a := prepareActionState(t, "task.signal")
	path, fields := a.fillIn()
	seen, _ := url.ParseQuery(fields.Get("seen"))
	a.visit(path, fields)
	second := a.wantStatus(200, "POST", "/v1/tasks/2:signal", `{"name": "approve", "request_id": "wait-`+seen.Get("wait approve")+`"}`)
	if got := second.stringAt("outcome"); got != "DUPLICATE" {
		t.Errorf("the second answer is %s, want DUPLICATE", got)
	}
}

func TestOldFormIsNotRepeated(t *testing.T) {
	m := startMaster(t)
	old := url.Values{"kind": {"charge"}, "intent": {fmt.Sprint(time.Now().Add(-2*time.Hour).Unix(), ".A")}}
	status, page := m.visit("/ui/submit", old)
	if status != http.StatusConflict {
		t.Fatalf("the status is %d, want 409", status)
	}
	m.wantStatus(404, "GET", "/v1/tasks/1", "")
	_, page = m.visit("/ui/submit", uneditedForm(page))
	mustContain(t, "the form that was sent again", page, "Done: task 1 submitted.")
}

func TestSubmitExplainsJSONAndKeys(t *testing.T) {
	m := startMaster(t)
	form := url.Values{"kind": {"send"}, "payload": {`{"to": "ada"`}, "request_id": {"k"}}
	_, page := m.visit("/ui/submit", form)
	mustContain(t, "broken JSON", page, "This is not valid JSON.", `name="plain"`)
	form.Set("plain", "1")
	_, page = m.visit("/ui/submit", form)
	mustContain(t, "plain text", page, "Done: task 1 submitted.")
	_, page = m.visit("/ui/submit", form)
	mustContain(t, "the same key", page, "Nothing new was submitted, because task 1 already has this idempotency key.")
}

func TestActionWithoutSelectionReturnsToTheList(t *testing.T) {
	m := startMaster(t)
	status, page := m.visit("/ui/do", url.Values{"verb": {"task.cancel"}, "back": {"/ui/tasks"}})
	if status != http.StatusOK {
		t.Errorf("the status is %d, want 200", status)
	}
	mustContain(t, "the list", page, "<h1>Tasks</h1>", "Select at least one task first.")
}

func TestConfirmationsWarnOfConsequences(t *testing.T) {
	a := prepareActionState(t, "task.signal")
	for _, index := range []string{"1", "2"} {
		a.run(`POST /v1/tasks/2:signal {"name": "approve"}`, "PARK "+index)
	}
	a.run("POST /v1/tasks/2:kill")
	page := a.mustGetPage("/ui/confirm?verb=task.retry&target=2&from_step=approve")
	mustContain(t, "a retry from a signal", page, "Retry task 2 from step approve?", "The workflow loses 2 signals of the name approve")

	a.run(`POST /v1/schedules {"name": "declared", "app": "shop", "revision": "1", "spec": {"cron": "@yearly", "task": {"queue": "reports"}}}`)
	mustContain(t, "the deletion of a declared schedule", a.mustGetPage("/ui/confirm?verb=schedule.delete&target=declared"), "it returns when one of them starts")
}
