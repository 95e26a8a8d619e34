package web_test

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// submitAndGetSpec submits a body, and returns the spec that the master has stored for the task.
func (m *testMaster) submitAndGetSpec(path, body string) map[string]any {
	m.t.Helper()
	return m.storedSpec(m.wantStatus(201, "POST", path, body).stringAt("id"))
}

// storedSpec returns the spec that the master has stored for a task, with its payload decoded.
func (m *testMaster) storedSpec(id string) map[string]any {
	m.t.Helper()
	spec := m.wantStatus(200, "GET", "/v1/tasks/"+id, "").body["spec"].(map[string]any)
	if text, ok := spec["payload"].(string); ok {
		data, err := base64.StdEncoding.DecodeString(text)
		if err != nil {
			m.t.Fatal(err)
		}
		spec["payload"] = string(data)
	}
	return spec
}

func TestTaskBodyAcceptsShorthands(t *testing.T) {
	m := startMaster(t)
	for _, tt := range []struct {
		name, body string
		want       map[string]any
	}{
		{"byte order mark", "\ufeff" + `{"cmd": "echo hi"}`, map[string]any{"kind": "command", "payload": `{"argv":["echo","hi"]}`}},
		{"duration", `{"cmd": "echo hi", "timeout": "5m"}`, map[string]any{"kind": "command", "payload": `{"argv":["echo","hi"]}`, "timeout": "300s"}},
		{"protobuf's own forms", `{"timeout": "300s", "maxAttempts": "5", "priority": 2.0, "uniqueKey": "k", "uniqueUntil": 2, "kind": null}`, map[string]any{
			"timeout": "300s", "max_attempts": 5.0, "priority": 2.0, "unique_key": "k", "unique_until": "UNIQUE_UNTIL_START",
		}},
		{"JSON payload", `{"kind": "send", "payload": {"n": 12345678901234567890, "a": 1.10}}`, map[string]any{
			"kind": "send", "payload": `{"n": 12345678901234567890, "a": 1.10}`, "content_type": "application/json",
		}},
		{"text", `{"kind": "send", "text": "test"}`, map[string]any{"kind": "send", "payload": "test"}},
		{"argv", `{"argv": ["sleep", 5]}`, map[string]any{"kind": "command", "payload": `{"argv":["sleep","5"]}`, "content_type": "application/json"}},
		{"labels", `{"labels": {"tenant": 7, "version": 1.10, "vip": true}}`, map[string]any{"labels": map[string]any{"tenant": "7", "version": "1.10", "vip": "true"}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := (&testMaster{t: t, addr: m.addr}).submitAndGetSpec("/tasks", tt.body)
			for key := range got {
				if _, wanted := tt.want[key]; !wanted { // ignore fields that have their defaults
					delete(got, key)
				}
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

// Tasks and other values accept the same shorthands in every request body.
func TestOtherBodiesAcceptShorthands(t *testing.T) {
	m := startMaster(t)
	many := m.wantStatus(201, "POST", "/v1/tasks:batch", `{"tasks": [{"text": "a"}, {"argv": ["b"], "timeout": "1m"}]}`)
	ids := many.body["ids"].([]any)
	if got := m.wantStatus(200, "GET", "/v1/tasks/"+ids[1].(string), ""); got.stringAt("spec", "kind") != "command" || got.stringAt("spec", "timeout") != "60s" {
		t.Errorf("got %s", got.raw)
	}
	batch := m.wantStatus(201, "POST", "/v1/batches", "\ufeff"+`{"batch": {"on_success": [{"cmd": "a", "timeout": "1m"}]}}`+"\n"+`{"tasks": [{"text": "a"}]}`, "Content-Type", "application/x-ndjson")
	if got := m.wantStatus(200, "GET", "/v1/tasks/"+batch.stringAt("first_task"), ""); got.stringAt("spec", "payload") != "YQ==" {
		t.Errorf("got %s", got.raw)
	}
	schedule := m.wantStatus(201, "POST", "/v1/schedules", `{"name": "n", "spec": {"cron": "@daily", "overlap": "skip", "task": {"text": "a", "timeout": "5m"}}}`)
	if got := string(schedule.raw); !strings.Contains(got, `"OVERLAP_SKIP"`) || !strings.Contains(got, `"payload":"YQ=="`) || !strings.Contains(got, `"300s"`) {
		t.Errorf("got %s", got)
	}
	queue := m.wantStatus(200, "PATCH", "/v1/queues/q", "\ufeff"+`{"timeout": "5m", "rate": {"tokens": 10, "period": "1m"}, "selfFence": true}`)
	want := map[string]any{"timeout": "300s", "rate": map[string]any{"tokens": 10.0, "period": "60s", "burst": 1.0}, "self_fence": true}
	if diff := cmp.Diff(want, queue.body["settings"]); diff != "" {
		t.Errorf("queue (-want +got):\n%s", diff)
	}
	waited := m.wantStatus(202, "POST", "/tasks", `{"queue": "q", "timeout": "1m", "text": "a"}`, "Prefer", "wait=1")
	if waited.stringAt("spec", "timeout") != "60s" {
		t.Errorf("got %s", waited.raw)
	}
}

func TestInvalidShorthandsAreRejected(t *testing.T) {
	m := startMaster(t)
	for _, tt := range []struct{ path, body, field, problem string }{
		{"/tasks", `{"timeout": "soon"}`, "timeout", "not a duration"},
		{"/tasks", `{"maxAttempts": 1, "max_attempts": 2}`, "max_attempts", "duplicate"},
		{"/tasks", `{"on_dead": [{"kynd": "a"}]}`, "on_dead[0].kynd", "did you mean kind?"},
		{"/tasks", `{"labels": {"a": null}}`, "labels.a", "want text"},
		{"/tasks", `{"payload": "not base64"}`, "payload", "want base64, or the key"},
		{"/tasks", `{"payload": {}, "cmd": "a"}`, "cmd", "together with payload"},
		{"/v1/tasks:batch", `{"tasks": [{}, {"on_dead": [{"delay": 5}]}]}`, "tasks[1].on_dead[0].delay", "not a duration"},
		{"/v1/schedules", `{"name": "n", "spec": {"cron": "@daily", "misfire": "never"}}`, "spec.misfire", "want last or skip or all"},
	} {
		a := m.call("POST", tt.path, tt.body)
		m.wantProblem(a, 400, "MALFORMED_REQUEST", tt.problem)
		fields, _ := a.body["fields"].([]any)
		if len(fields) != 1 || fields[0].(map[string]any)["field"] != tt.field {
			t.Errorf("%s: got %s, want the field %s", tt.body, a.raw, tt.field)
		}
	}
	m.wantProblem(m.call("PATCH", "/v1/queues/q", `{"max_taks": 5}`), 400, "MALFORMED_REQUEST", "did you mean max_tasks?")
	m.wantProblem(m.call("POST", "/tasks", `{"kynd": "a"}`, "Prefer", "wait=1"), 400, "MALFORMED_REQUEST", "did you mean kind?")
	if got := m.wantStatus(200, "GET", "/v1/tasks", ""); got.body["tasks"] != nil {
		t.Errorf("tasks: %s", got.raw)
	}
}

func TestAmbiguousBase64IsRejected(t *testing.T) {
	m := startMaster(t)
	const problem = "would be decoded as base64"
	m.wantProblem(m.call("POST", "/tasks", `{"kind": "send", "payload": "test"}`), 400, "MALFORMED_REQUEST", problem)
	m.wantProblem(m.call("POST", "/v1/tasks:batch", `{"tasks": [{}, {"payload": "test"}]}`), 400, "MALFORMED_REQUEST", "tasks[1].payload: ")
	m.wantProblem(m.call("POST", "/v1/schedules", `{"name": "s", "spec": {"cron": "@daily", "task": {"payload": "test"}}}`), 400, "MALFORMED_REQUEST", problem)
	m.wantStatus(201, "POST", "/tasks", `{"payload": "aGVsbG8="}`)
	m.wantStatus(201, "POST", "/tasks", `{"payload": "test", "content_type": "application/octet-stream"}`)
}

func TestAmbiguousBase64OfAnSDKGetsAWarning(t *testing.T) {
	m := startMaster(t)
	body := `{"tasks": [` + strings.Repeat(`{"payload": "test"},`, 9) + `{}]}`
	got := m.wantStatus(201, "POST", "/v1/tasks:batch", body, "Taskraft-Call", strings.Repeat("ab", 16)+" 1 1").header.Get("Taskraft-Warning")
	if !strings.HasPrefix(got, `tasks[0].payload: "test" is decoded as base64`) || !strings.HasSuffix(got, "; and 6 more") {
		t.Errorf("the warning is %q", got)
	}
}

func TestRetryWarnsInHeader(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"kind": "remind", "delay": "168h"}`)
	m.wantStatus(200, "POST", "/v1/tasks/1:cancel", `{}`)
	got := m.wantStatus(200, "POST", "/v1/tasks/1:retry", `{"changes": {"delay": "20000h"}}`).header.Get("Taskraft-Warning")
	if !strings.Contains(got, "delay") {
		t.Errorf("the retry's warning is %q, want one about its delay", got)
	}
}

// Every valid text of JSONTestSuite is stored as a payload byte for byte.
func TestJSONTestSuitePayloadsArePreserved(t *testing.T) {
	files, err := filepath.Glob("../../../shared/cases/public/json/y_*.json")
	if err != nil || len(files) == 0 {
		t.Skip("the texts of JSONTestSuite are not beside the repository")
	}
	m := startMaster(t)
	for _, name := range files {
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := m.submitAndGetSpec("/tasks", `{"json": `+string(data)+`}`)["payload"], strings.Trim(string(data), " \t\r\n"); got != want {
			t.Errorf("%s: got %q, want %q", filepath.Base(name), got, want)
		}
	}
}
