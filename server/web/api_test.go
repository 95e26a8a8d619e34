package web_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

// watchLeader checks that the first message of the leader stream names n1.
func (m *testMaster) watchLeader() {
	m.t.Helper()
	if a := m.readFirstLine("/v1/cluster/leader:watch"); a.stringAt("result", "name") != "n1" {
		m.t.Errorf("got %s, want n1", a.raw)
	}
}

// readFirstLine opens a stream, and returns its first line as a response.
func (m *testMaster) readFirstLine(path string) *testResponse {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, "GET", "http://"+m.addr+path, nil)
	if err != nil {
		m.t.Fatal(err)
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		m.t.Fatal(err)
	}
	defer resp.Body.Close()
	line, err := bufio.NewReader(resp.Body).ReadBytes('\n')
	if err != nil {
		m.t.Fatal(err)
	}
	a := &testResponse{status: resp.StatusCode, header: resp.Header, raw: line}
	if err := json.Unmarshal(line, &a.body); err != nil {
		m.t.Fatal(err)
	}
	m.onResponse("GET", path, a)
	if got := a.header.Get("Content-Type"); got != "application/x-ndjson" {
		m.t.Errorf("%s is %s", path, got)
	}
	return a
}

func TestCmdFieldIsSplitIntoArgv(t *testing.T) {
	m := startMaster(t)
	payload := func(body string) string {
		t.Helper()
		a := m.wantStatus(201, "POST", "/tasks", body)
		got := m.wantStatus(200, "GET", a.header.Get("Location"), "")
		var b []byte
		if err := json.Unmarshal([]byte(`"`+got.stringAt("spec", "payload")+`"`), &b); err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	for body, want := range map[string]string{
		`{"cmd": "touch test.txt"}`:                   `{"argv":["touch","test.txt"]}`,
		`{"cmd": "echo 'a b' \"c d\" e\\ f \"\""}`:    `{"argv":["echo","a b","c d","e f",""]}`,
		`{"cmd": "echo $HOME ~ * 'a;b'"}`:             `{"argv":["echo","$HOME","~","*","a;b"]}`,
		`{"kind": "command", "cmd": "echo 'x | y'" }`: `{"argv":["echo","x | y"]}`,
	} {
		if got := payload(body); got != want {
			t.Errorf("%s: got %s, want %s", body, got, want)
		}
	}
	for _, body := range []string{
		`{"cmd": "echo a; rm -r b"}`, `{"cmd": "a | b"}`, `{"cmd": "a > b"}`, `{"cmd": "echo 'a"}`, `{"cmd": "  "}`,
		`{"cmd": "echo", "kind": "mail"}`, `{"cmd": "echo", "payload": "eA=="}`,
	} {
		m.wantProblem(m.call("POST", "/tasks", body), 400, "INVALID_FIELD", `"field":"cmd"`)
	}
}

func TestIdempotencyKey(t *testing.T) {
	m := startMaster(t)
	first := m.wantStatus(201, "POST", "/tasks", `{"cmd": "echo 1"}`, "Idempotency-Key", `"k-1"`)
	again := m.wantStatus(200, "POST", "/v1/tasks", `{"cmd": "echo 1"}`, "Idempotency-Key", "k-1")
	if first.stringAt("id") != again.stringAt("id") || again.body["existing"] != true {
		t.Errorf("got %s and then %s", first.raw, again.raw)
	}
	m.wantProblem(m.call("POST", "/tasks", `{"cmd": "echo 2"}`, "Idempotency-Key", "k-1"), 422, "REQUEST_ID_CONFLICT", first.stringAt("id"))
	m.wantProblem(m.call("POST", "/tasks", `{"cmd": "echo 2", "request_id": "k-1"}`), 409, "REQUEST_ID_CONFLICT", first.stringAt("id"))
	m.wantProblem(m.call("POST", "/tasks", `{"request_id": "a"}`, "Idempotency-Key", "b"), 400, "MALFORMED_REQUEST", "request_id")
	m.wantProblem(m.call("POST", "/tasks", `{}`, "Idempotency-Key", strings.Repeat("x", 129)), 400, "MALFORMED_REQUEST", "Idempotency-Key")
	m.wantProblem(m.call("POST", "/v1/tasks:batch", `{"tasks": [{}]}`, "Idempotency-Key", "b"), 400, "MALFORMED_REQUEST", "Idempotency-Key")
	b := m.wantStatus(201, "POST", "/v1/batches", `{"tasks": [{}]}`, "Idempotency-Key", "b1")
	if again := m.wantStatus(200, "POST", "/v1/batches", `{"tasks": [{}]}`, "Idempotency-Key", "b1"); again.stringAt("id") != b.stringAt("id") {
		t.Errorf("got %s and then %s", b.raw, again.raw)
	}
}

func TestPreferWait(t *testing.T) {
	m := startMaster(t)
	a := m.wantStatus(202, "POST", "/tasks", `{"queue": "slow"}`, "Prefer", "respond-async, wait=1")
	if a.stringAt("state") != "READY" || a.header.Get("Preference-Applied") != "wait=1" || a.header.Get("Location") != "/tasks/"+a.stringAt("id") {
		t.Errorf("got %v %s", a.header, a.raw)
	}
	responses := make(chan *testResponse)
	go func() { responses <- m.call("GET", "/tasks/"+a.stringAt("id"), "", "Prefer", "wait=30") }()
	m.wantStatus(200, "POST", "/v1/tasks/"+a.stringAt("id")+":cancel", "")
	if got := <-responses; got.stringAt("state") != "CANCELLED" {
		t.Errorf("got %s", got.raw)
	}
	// If a worker is available, the submit returns the result in one round trip.
	var worker sync.WaitGroup
	worker.Go(func() {
		poll := m.call("POST", "/v1/workers/w:poll", `{"boot_id": "b", "queues": [{"queue": "fast"}], "max": 1, "poll_seq": "1", "wait": "20s"}`)
		x := poll.body["assignments"].([]any)[0].(map[string]any)
		m.call("POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {"task": "`+x["task"].(string)+`", "fence": "`+x["fence"].(string)+`", "result": "NDI="}}`)
	})
	if got := m.wantStatus(201, "POST", "/tasks", `{"queue": "fast"}`, "Prefer", "wait=30"); got.stringAt("state") != "SUCCEEDED" || got.stringAt("result") != "NDI=" {
		t.Errorf("got %s", got.raw)
	}
	worker.Wait() // the worker's own response may arrive later
}

func TestReadParametersAndErrors(t *testing.T) {
	m := startMaster(t)
	a := m.wantStatus(201, "POST", "/tasks", `{}`)
	index := a.header.Get("Taskraft-Index")
	for _, q := range []string{"", "?consistency=stale", "?consistency=LINEARIZABLE", "?min_index=" + index, "?consistency=stale&min_index=" + index} {
		got := m.wantStatus(200, "GET", "/v1/tasks/"+a.stringAt("id")+q, "")
		if got.header.Get("Taskraft-Index") == "" || got.header.Get("Taskraft-Cluster") == "" || got.header.Get("Taskraft-Leader") != "http://"+m.addr {
			t.Errorf("%s: headers %v", q, got.header)
		}
	}
	m.wantProblem(m.call("GET", "/v1/tasks/1?consistency=eventual", ""), 400, "MALFORMED_REQUEST", "consistency")
	m.wantProblem(m.call("GET", "/v1/tasks?page_sise=3", ""), 400, "MALFORMED_REQUEST", "page_sise")
	m.wantProblem(m.call("GET", "/v1/tasks/99", ""), 404, "TASK_NOT_FOUND", "99")
	m.wantProblem(m.call("GET", "/v1/tasks/x", ""), 400, "MALFORMED_REQUEST", "id")
	m.wantProblem(m.call("GET", "/v1/nothing", ""), 404, "NO_ROUTE", "/v1/nothing")
	m.wantProblem(m.call("PUT", "/v1/tasks", `{}`), 405, "METHOD_NOT_ALLOWED", "PUT")
	events := m.wantStatus(200, "GET", "/v1/tasks/"+a.stringAt("id")+":follow?once=true", "", "Accept", "text/event-stream")
	if !bytes.HasPrefix(events.raw, []byte("id: 1.0.2.0.0.0.end\ndata: {")) || !bytes.HasSuffix(events.raw, []byte("}\n\n")) || events.header.Get("Content-Type") != "text/event-stream" {
		t.Errorf("events: %v %q", events.header, events.raw)
	}
}

func TestHealthEndpoints(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(200, "GET", "/livez", "")
	if got := m.wantStatus(200, "GET", "/readyz", ""); got.body["ready"] != true || got.stringAt("role") != "leader" {
		t.Errorf("got %s", got.raw)
	}
}
