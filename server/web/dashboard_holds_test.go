package web_test

import (
	"testing"
	"time"
)

func TestHoldOverHTTP(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send"}`)
	attempt := m.startAttempt("mail", "1")
	rejected := m.wantStatus(400, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+attempt+`, "hold": "HOLD_QUEUE"}}`)
	mustContain(t, "the error for a hold without a snooze", rejected.stringAt("detail"), "failure.hold")
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+attempt+`, "snooze": true, "retry_after": "3600s", "hold": "HOLD_QUEUE"}}`)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send"}`)

	if got := m.wantStatus(200, "GET", "/v1/tasks/2", "").stringAt("held_by"); got != "handler" {
		t.Errorf("the second task is held by %q, want handler", got)
	}
	mustContain(t, "the queue's page", m.mustGetPage("/ui/queues/mail"), "held by a handler", "The hold of task", `value="queue.resume"`, `value="queue.pause"`)
	mustContain(t, "the task's page", m.mustGetPage("/ui/tasks/2"), "the handler of task 1 holds the queue")
	_, _, metrics := m.getPageText("/metrics")
	mustContain(t, "the metrics", metrics, `taskraft_queue_held{queue="mail"} 1`, `taskraft_queue_handler_hold_seconds{queue="mail"}`)

	m.wantStatus(400, "POST", "/v1/queues/mail:pause", `{"until": "2020-01-01T00:00:00Z"}`)
	m.wantStatus(200, "POST", "/v1/queues/mail:pause", `{"until": "`+time.Now().Add(2*time.Hour).Format(time.RFC3339)+`"}`)
	mustContain(t, "the paused queue's page", m.mustGetPage("/ui/queues/mail"), "It resumes")
	if queue := m.wantStatus(200, "POST", "/v1/queues/mail:resume", `{}`); queue.stringAt("held_by") != "" {
		t.Errorf("the resumed queue is still held: %v", queue.body)
	}
}

func TestDormantScheduleOverHTTP(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "purge", "app": "shop", "revision": "r1",
		"spec": {"cron": "@daily", "end_time": "2100-01-01T00:00:00Z", "task": {"queue": "shop"}}}`)
	const poll = `{"boot_id": "b", "queues": [{"queue": "shop"}], "max": 1, "poll_seq": "1", "wait": "0s", `
	m.wantStatus(400, "POST", "/v1/workers/w:poll", poll+`"schedules": {"purge": "r1"}}`)
	if session := m.wantStatus(200, "POST", "/v1/workers/w:poll", poll+`"app": "shop"}`).stringAt("session"); session != "1" {
		t.Errorf("the poll has the session %q, want 1", session)
	}
	mustContain(t, "the list", m.mustGetPage("/ui/schedules"), "none while it is dormant", "<dt>End</dt>")
	mustContain(t, "the form", m.mustGetPage("/ui/schedule?name=purge"), "Workers declare this schedule in their code")

	m.wantStatus(200, "POST", "/v1/workers/w:poll", poll+`"app": "shop", "schedules": {"purge": "r1"}}`)
	if schedule := m.wantStatus(200, "GET", "/v1/schedules/purge", ""); schedule.stringAt("dormant_since") != "" {
		t.Errorf("the schedule is still dormant: %v", schedule.body)
	}
}
