package web_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// suspendInSaga submits task 1, and suspends it inside a saga as a custom worker does.
func suspendInSaga(t *testing.T) *testMaster {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "text": "old"}`)
	attempt := m.startAttempt("q", "1")
	m.wantStatus(200, "POST", "/v1/workers/w:steps", `{"boot_id": "b", "steps": [{`+attempt+`, "name": "charge"}]}`)
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+attempt+`, "suspend": {"start": [
		{"kind": "STEP_SIGNAL", "name": "saga (cancelled)"}, {"kind": "STEP_SIGNAL", "name": "approve"}]}}}`)
	return m
}

func (m *testMaster) wantState(id int, want string) {
	m.t.Helper()
	if got := m.wantStatus(200, "GET", fmt.Sprint("/v1/tasks/", id), ""); got.stringAt("state") != want {
		m.t.Fatalf("got %s, want the state %s", got.raw, want)
	}
}

func TestCancelledSagaCompensatesOverHTTP(t *testing.T) {
	m := suspendInSaga(t)
	m.wantStatus(400, "POST", "/v1/tasks/1:signal", `{"name": "saga (cancelled)"}`)
	_, page := m.visit("/ui/do", url.Values{"verb": {"task.cancel"}, "target": {"1"}, "yes": {"1"}})
	if strings.Contains(page, "Undo") {
		t.Error("the cancellation of a saga has an undo")
	}
	mustContain(t, "the task", m.mustGetPage("/ui/tasks/1"), ">compensating<", "Stop without compensating")
	mustContain(t, "the tasks", m.mustGetPage("/ui/tasks"), ">compensating<")
	m.wantStatus(409, "POST", "/v1/tasks/1:signal", `{"name": "approve"}`)

	const poll = `{"boot_id": "b", "queues": [{"queue": "q"}], "max": 1, "poll_seq": "1", "steps": true, "compensates": %t, "wait": %q}`
	if old := m.wantStatus(200, "POST", "/v1/workers/old:poll", fmt.Sprintf(poll, false, "0.1s")); old.body["assignments"] != nil {
		t.Fatalf("a worker that does not compensate got %s", old.raw)
	}
	assignment := m.wantStatus(200, "POST", "/v1/workers/new:poll", fmt.Sprintf(poll, true, "20s")).raw
	mustContain(t, "the assignment", string(assignment), "saga (cancelled)")
	attempt := findGroups(`("task":"1","fence":"\d+")`, string(assignment))[0]
	m.wantStatus(200, "POST", "/v1/workers/new:complete", `{"boot_id": "b", "completion": {`+attempt+`}}`)
	m.wantState(1, "CANCELLED")
}

func TestStopWithoutCompensating(t *testing.T) {
	m := suspendInSaga(t)
	m.visit("/ui/do", url.Values{"verb": {"task.kill"}, "target": {"1"}, "yes": {"1"}})
	m.wantState(1, "DEAD")
	m.visit("/ui/do", url.Values{"verb": {"task.cancel"}, "target": {"1"}, "yes": {"1"}})
	mustContain(t, "the task", m.mustGetPage("/ui/tasks/1"), ">compensating<")
}

func TestNewPayloadMustSayWhichStepsToKeep(t *testing.T) {
	for choice, keepsCharge := range map[string]bool{"keep": true, "start": false, "from:charge": false} {
		t.Run(choice, func(t *testing.T) {
			m := suspendInSaga(t)
			m.wantStatus(200, "POST", "/v1/tasks/1:kill", `{}`)
			form := url.Values{"payload": {"new"}, "queue": {"q"}}
			_, page := m.visit("/ui/rerun/1", form)
			mustContain(t, "the form", page, `id="wrong-steps"`)
			m.wantState(1, "DEAD")
			form.Set("steps", choice)
			m.visit("/ui/rerun/1", form)
			if task := m.mustGetPage("/v1/tasks/1"); strings.Contains(task, `"charge"`) != keepsCharge || strings.Contains(task, `"DEAD"`) {
				t.Errorf("after the retry: %s", task)
			}
		})
	}
}

func TestLateSignalStartsASuccessorOverHTTP(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	const signal = `{"name": "event", "unique_key": "ada", "start": {"queue": "q", "unique_key": "ada"}}`
	m.wantStatus(200, "POST", "/v1/tasks:signal", signal)
	attempt := m.startAttempt("q", "1")
	m.wantStatus(200, "POST", "/v1/tasks:signal", signal)
	m.wantStatus(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+attempt+`, "signals": [{"name": "event", "count": 1}]}}`)
	m.wantState(2, "READY")
	mustContain(t, "the first task", m.mustGetPage("/ui/tasks/1"), "has got them", "ui/tasks/2")

	m.wantStatus(200, "POST", "/v1/tasks/2:kill", `{}`)
	mustContain(t, "a signal for the DEAD task", string(m.wantStatus(409, "POST", "/v1/tasks:signal", signal).raw), "UNIQUE_KEY_TAKEN")
}
