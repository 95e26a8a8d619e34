package web_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The test calls every operation in /openapi.json, and compares every response with its description
// in that document.
func TestResponsesMatchOpenAPIDocument(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m := startMaster(t)
	doc := newContractChecker(t, m.wantStatus(200, "GET", "/openapi.json", "").body)
	m.onResponse = doc.check

	callTasks(m)
	callQueues(m)
	callBatches(m)
	callSchedules(m)
	callWorkers(m)
	for _, path := range []string{"/v1/tasks:watch", "/v1/workers:work", "/v1/cluster:tunnel"} { // websocket_test.go opens them
		m.wantProblem(m.call("GET", path, ""), 426, "MALFORMED_REQUEST", "WebSocket")
	}
	callEvents(m)
	callCluster(m)
	callTokens(m)
	callBlobs(m)

	for op := range doc.operations {
		if !doc.called[op] {
			t.Errorf("%s is in the document and no test calls it: add a call above", op)
		}
	}
}

func callTasks(m *testMaster) {
	spec := `{"queue": "a", "kind": "k", "payload": "aGk=", "labels": {}}`
	m.wantProblem(m.call("POST", "/v1/tasks", strings.Replace(spec, "labels", "lables", 1)), 400, "MALFORMED_REQUEST", "lables")
	a := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "a", "kind": "k", "payload": "aGk="}`)
	m.wantStatus(200, "GET", a.header.Get("Location"), "")
	short := m.wantStatus(201, "POST", "/tasks", `{"cmd": "touch test.txt"}`)
	if loc := short.header.Get("Location"); loc != "/tasks/"+short.stringAt("id") {
		m.t.Errorf("Location %q of task %s", loc, short.stringAt("id"))
	}
	if got := m.wantStatus(200, "GET", "/tasks/"+short.stringAt("id"), ""); got.stringAt("spec", "kind") != "command" || got.stringAt("spec", "payload") == "" {
		m.t.Errorf("got %s, want a command", got.raw)
	}
	m.wantStatus(201, "POST", "/v1/tasks:batch", `{"tasks": [{"queue": "a"}, {"queue": "b"}]}`)
	m.wantStatus(200, "GET", "/v1/tasks?page_size=2&filter=state%3DREADY&consistency=linearizable", "")
	m.wantStatus(200, "GET", "/v1/tasks/"+a.stringAt("id")+":wait?timeout=0.001s", "")
	m.wantStatus(200, "GET", "/v1/tasks/"+a.stringAt("id")+":follow?once=true", "")
	m.wantStatus(200, "POST", "/v1/tasks/"+a.stringAt("id")+":cancel", `{"reason": "enough"}`)
	m.wantStatus(200, "POST", "/v1/tasks/"+a.stringAt("id")+":retry", "")
	m.wantStatus(200, "POST", "/v1/tasks/"+a.stringAt("id")+":cancel", "")
	m.wantStatus(200, "POST", "/v1/tasks/"+a.stringAt("id")+":retry", "")
	if got := m.wantStatus(200, "POST", "/v1/tasks/"+a.stringAt("id")+":kill", `{"reason": "wrong address"}`); got.stringAt("task", "state") != "DEAD" || got.stringAt("task", "reason") != "wrong address" {
		m.t.Errorf("got %s, want it dead for that reason", got.raw)
	}
	m.wantStatus(200, "DELETE", "/v1/tasks/"+a.stringAt("id"), "")
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "a", "request_id": "order-17"}`)
	for _, want := range []string{"1", ""} {
		if got := m.wantStatus(200, "POST", "/v1/requests:forget", `{"request_ids": ["order-17"]}`); got.stringAt("forgotten") != want {
			m.t.Errorf("forget a request id: %s, want %s", got.raw, want)
		}
	}
	later := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "later", "delay": "1h", "unique_key": "order-17"}`).stringAt("id")
	for _, want := range []string{"ACCEPTED", "DUPLICATE"} {
		if got := m.wantStatus(200, "POST", "/v1/tasks/"+later+":signal", `{"name": "approve", "payload": {"by": "ada"}, "request_id": "e1"}`); got.stringAt("outcome") != want {
			m.t.Errorf("signal: %s, want %s", got.raw, want)
		}
	}
	if got := m.wantStatus(200, "POST", "/v1/tasks:signal", `{"unique_key": "order-17", "name": "approve", "payload": {"by": "bob"}}`); got.stringAt("id") != later {
		m.t.Errorf("signal by a unique key: %s, want task %s", got.raw, later)
	}
	if got := m.wantStatus(200, "POST", "/v1/tasks/"+later+":ask", `{"name": "total", "payload": {"of": "tea"}, "timeout": "1ms"}`); got.stringAt("request_id") == "" {
		m.t.Errorf("ask: %s, want a generated request id", got.raw)
	}
	if got := m.wantStatus(200, "POST", "/v1/tasks:ask", `{"unique_key": "order-17", "name": "total", "timeout": "0s"}`); got.stringAt("id") != later {
		m.t.Errorf("ask by a unique key: %s, want task %s", got.raw, later)
	}
	for _, path := range []string{"/v1/tasks/" + later + ":value?name=status", "/v1/tasks:value?unique_key=order-17&name=status&timeout=1ms"} {
		if got := m.wantStatus(200, "GET", path, ""); got.stringAt("id") != later || got.stringAt("state") != "SCHEDULED" {
			m.t.Errorf("%s: %s, want task %s without a value", path, got.raw, later)
		}
	}
	if got := m.wantStatus(200, "GET", "/v1/tasks:find?unique_key=order-17", ""); got.stringAt("id") != later {
		m.t.Errorf("find by a unique key: %s, want task %s", got.raw, later)
	}
	m.wantProblem(m.call("GET", "/v1/tasks:find?unique_key=order-18", ""), 404, "TASK_NOT_FOUND", "unique key")
	dependent := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "later", "after": ["`+later+`"]}`).stringAt("id")
	if got := m.wantStatus(200, "GET", "/v1/tasks/"+dependent+"/inputs", ""); !strings.Contains(string(got.raw), `"id":"`+later+`"`) {
		m.t.Errorf("inputs: %s, want task %s", got.raw, later)
	}
	if got := m.wantStatus(200, "POST", "/v1/workers/w9:handlers", `{"boot_id": "b", "kept": ["`+later+`", "999999"]}`); !strings.Contains(string(got.raw), `"gone":["999999"]`) {
		m.t.Errorf("kept handlers: %s, want only the unknown task to be gone", got.raw)
	}
	const wait = `{"boot_id": "b", "task": "1", "fence": "1", "start": [{"kind": "STEP_SLEEP", "name": "nap", "patience": "1h"}]}`
	if got := m.wantStatus(200, "POST", "/v1/workers/w9:waits", wait); got.stringAt("outcome") != "STEP_VOID" {
		m.t.Errorf("waits of an attempt that is not there: %s", got.raw)
	}
	m.wantProblem(m.call("POST", "/v1/tasks/"+a.stringAt("id")+":signal", `{"name": "approve"}`), 404, "FORGOTTEN", "")
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "c", "labels": {"tenant": "7"}}`)
	if got := m.wantStatus(200, "GET", "/v1/tasks?filter=label.tenant%3D7", ""); strings.Count(string(got.raw), `"queue":"c"`) != 1 {
		m.t.Errorf("searched by label: %s", got.raw)
	}
	delayed := "/v1/tasks/" + m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "delayed", "delay": "1h"}`).stringAt("id")
	if got := m.wantStatus(200, "PATCH", delayed, `{"delay": "0s", "priority": 7}`); got.stringAt("state") != "READY" {
		m.t.Errorf("after run now: %s", got.raw)
	}
	m.wantStatus(200, "POST", "/v1/tasks:update", `{"filter": "queue=delayed", "changes": {"timeout": "1m"}}`)
	m.wantStatus(200, "POST", delayed+":kill", "")
	m.wantProblem(m.call("PATCH", delayed, `{"priority": 1}`), 409, "NOT_CHANGEABLE", "a retry takes the same changes")
	m.wantStatus(200, "POST", "/v1/tasks:retry", `{"filter": "queue=delayed", "validate_only": true}`)
	m.wantStatus(200, "POST", "/v1/tasks:preview", `{"action": "ACTION_RETRY", "filter": "queue=delayed"}`)
	m.wantStatus(200, "POST", "/v1/tasks:change", `{"action": "ACTION_CANCEL", "ids": ["999999"]}`)
	m.wantStatus(200, "DELETE", delayed, "")
	if got := m.wantStatus(200, "PATCH", "/v1/queues/delayed", `{"ordered": "strict"}`); got.stringAt("settings", "ordered") != "ORDERING_STRICT" {
		m.t.Errorf("an ordered queue: %s", got.raw)
	}
	sweep := m.wantStatus(200, "POST", "/v1/tasks:cancel", `{"filter": "label.tenant=7", "reason": "enough"}`)
	if got := m.wantStatus(200, "GET", "/v1/sweeps/"+sweep.stringAt("sweep"), ""); got.stringAt("cancelled") != "1" {
		m.t.Errorf("the sweep %s: %s", sweep.raw, got.raw)
	}
	m.wantStatus(200, "GET", "/v1/dead?filter.queue=a", "")
	m.wantStatus(200, "GET", "/v1/dead/groups", "")
	m.wantStatus(200, "POST", "/v1/dead:retry", `{"filter": {"queue": "a"}, "validate_only": true}`)
}

// callTokens calls the token API of a master without a cluster key, which cannot authenticate
// tokens.
func callTokens(m *testMaster) {
	if got := m.wantStatus(200, "GET", "/v1/whoami", ""); !strings.HasPrefix(got.stringAt("principal"), "client:") {
		m.t.Errorf("who am I: %s", got.raw)
	}
	m.wantStatus(200, "GET", "/v1/tokens", "")
	m.wantStatus(200, "GET", "/v1/issuers", "")
	for _, c := range [][3]string{
		{"POST", "/v1/tokens", `{"name": "ci", "may": ["submit"]}`},
		{"PATCH", "/v1/tokens/ci", "{}"},
		{"POST", "/v1/tokens/ci:renew", "{}"},
		{"DELETE", "/v1/tokens/ci", ""},
		{"PATCH", "/v1/issuers/corp", "{}"},
		{"POST", "/v1/issuers/corp:allow", "{}"},
		{"DELETE", "/v1/issuers/corp", ""},
	} {
		m.wantProblem(m.call(c[0], c[1], c[2]), 409, "NO_TOKENS", "require a cluster key")
	}
}

func callQueues(m *testMaster) {
	m.wantStatus(200, "GET", "/v1/queues", "")
	m.wantStatus(200, "GET", "/v1/kinds?window=300s", "")
	if got := m.wantStatus(200, "PATCH", "/v1/queues/q", `{"max_running": 3, "rate": {"tokens": 5, "period": "1s"}}`); got.body["settings"].(map[string]any)["max_running"] != 3.0 {
		m.t.Errorf("settings of q: %s", got.raw)
	}
	m.wantStatus(200, "PATCH", "/v1/queues/q", `{"max_running": null}`, "Content-Type", "application/merge-patch+json")
	if got := m.wantStatus(200, "GET", "/v1/queues/q", ""); strings.Contains(string(got.raw), "max_running") || !strings.Contains(string(got.raw), "tokens") {
		m.t.Errorf("null did not unset max_running alone: %s", got.raw)
	}
	m.wantStatus(200, "PATCH", "/v1/queues/q", `{"share": true, "weights": {"tenant-7": 3}}`)
	if got := m.wantStatus(200, "PATCH", "/v1/queues/q", `{"weights": {"tenant-9": 2}, "rate_per_key": {"tokens": 5, "period": "1s"}}`); !strings.Contains(string(got.raw), "tenant-7") {
		m.t.Errorf("a weight that was not named is gone: %s", got.raw)
	}
	m.wantProblem(m.call("PATCH", "/v1/queues/q", `{"ageing": "1m"}`), 409, "AGEING_SHARED", "both ageing and fair scheduling")
	m.wantStatus(200, "POST", "/v1/queues/q:pause", "{}")
	m.wantStatus(200, "POST", "/v1/queues/q:resume", "")
	m.wantStatus(200, "POST", "/v1/queues/q:purge", `{"running": true, "validate_only": true}`)
	m.wantProblem(m.call("DELETE", "/v1/queues/a?records=true", ""), 409, "QUEUE_IN_USE", "unfinished tasks")
	m.wantStatus(200, "DELETE", "/v1/queues/q", "")
	m.wantProblem(m.call("GET", "/v1/queues/q", ""), 404, "QUEUE_NOT_FOUND", "q")
}

func callBatches(m *testMaster) {
	a := m.wantStatus(201, "POST", "/v1/batches", `{"batch": {"name": "b"}, "tasks": [{"queue": "a"}, {"queue": "a"}]}`)
	id := a.stringAt("id")
	if none := m.wantStatus(201, "POST", "/v1/batches", `{"batch": {"name": "none"}, "tasks": []}`); m.wantStatus(200, "GET", "/v1/batches/"+none.stringAt("id"), "").stringAt("state") != "BATCH_FINISHED" {
		m.t.Errorf("an empty batch has not succeeded: %s", none.raw)
	}
	m.wantStatus(200, "GET", "/v1/batches", "")
	m.wantStatus(200, "GET", "/v1/batches/"+id, "")
	m.wantStatus(200, "GET", "/v1/batches/"+id+":wait?timeout=0.001s", "")
	m.wantStatus(200, "POST", "/v1/batches/"+id+":cancel", "")
	got := m.wantStatus(200, "GET", "/v1/batches/"+id, "", "Prefer", "wait=20")
	if got.stringAt("state") != "BATCH_FINISHED" || got.header.Get("Preference-Applied") != "wait=20" {
		m.t.Errorf("got %s", got.raw)
	}
	lines := "{\"batch\": {\"name\": \"lines\"}, \"tasks\": [{}]}\n" + strings.Repeat("{\"tasks\": [{\"queue\": \"a\"}, {\"queue\": \"a\"}]}\n", 600)
	if got := m.wantStatus(201, "POST", "/v1/batches", lines, "Content-Type", "application/x-ndjson"); got.stringAt("total") != "1201" {
		m.t.Errorf("got %s, want 1201 tasks", got.raw)
	}
}

func callSchedules(m *testMaster) {
	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "s", "spec": {"cron": "0 3 * * *", "task": {"cmd": "echo night"}}}`)
	m.wantStatus(200, "POST", "/v1/schedules", `{"name": "s", "spec": {"cron": "0 3 * * *", "task": {"cmd": "echo night"}}}`)
	m.wantStatus(200, "POST", "/v1/schedules:check", `{"schedules": [{"name": "s", "revision": "1"}]}`)
	m.wantStatus(200, "GET", "/v1/schedules", "")
	m.wantStatus(200, "GET", "/v1/schedules/s?next=2", "")
	m.wantStatus(200, "POST", "/v1/schedules/s:pause", "")
	m.wantStatus(200, "POST", "/v1/schedules/s:resume", "")
	m.wantStatus(200, "POST", "/v1/schedules/s:trigger", "")
	m.wantStatus(200, "POST", "/v1/schedules/s:backfill", `{"start_time": "2025-01-01T00:00:00Z", "end_time": "2025-01-03T00:00:00Z"}`)
	m.wantStatus(200, "DELETE", "/v1/schedules/s", "")
	m.wantProblem(m.call("GET", "/v1/schedules/s", ""), 404, "SCHEDULE_NOT_FOUND", "s")
}

// callWorkers acts as a polling worker that runs two tasks, one of which fails.
func callWorkers(m *testMaster) {
	m.wantStatus(201, "POST", "/v1/tasks:batch", `{"tasks": [{"queue": "w", "payload": "eA=="}, {"queue": "w"}]}`)
	poll := m.wantStatus(200, "POST", "/v1/workers/w1:poll", `{"boot_id": "b1", "queues": [{"queue": "w"}], "slots": 2, "max": 2, "poll_seq": "1", "wait": "5s"}`)
	got := poll.body["assignments"].([]any)
	if len(got) != 2 {
		m.t.Fatalf("polled %s, want 2 assignments", poll.raw)
	}
	fences := make([]string, 2)
	for i, a := range got {
		a := a.(map[string]any)
		fences[i] = fmt.Sprintf(`"task": %q, "fence": %q`, a["task"], a["fence"])
	}
	m.wantStatus(200, "POST", "/v1/workers/w1:heartbeat", `{"boot_id": "b1", "held": [`+strconv.Quote(got[0].(map[string]any)["fence"].(string))+`]}`)
	m.wantStatus(200, "POST", "/v1/workers/w1:output", `{"boot_id": "b1", "output": [{`+fences[0]+`, "stream": "STDOUT", "data": "aGVsbG8K"}]}`)
	for path, want := range map[string]string{
		"/v1/tasks/" + got[0].(map[string]any)["task"].(string) + "/output?attempt=1": "aGVsbG8K", "/v1/output:search?text=ell": "hello",
	} {
		if got := m.wantStatus(200, "GET", path, ""); !strings.Contains(string(got.raw), want) {
			m.t.Errorf("%s: %s, want %s", path, got.raw, want)
		}
	}
	for i, want := range []string{"STEP_RECORDED", "STEP_RECORDED", "STEP_OTHER"} {
		got := m.wantStatus(200, "POST", "/v1/workers/w1:steps", `{"boot_id": "b1", "steps": [{`+fences[0]+`, "name": "pay", "result": `+strconv.Itoa(i/2)+`}]}`)
		if !strings.Contains(string(got.raw), want) {
			m.t.Errorf("step %d: %s, want %s", i, got.raw, want)
		}
	}
	done := `{"boot_id": "b1", "completion": {` + fences[0] + `, "result": "b2s="}}`
	m.wantStatus(200, "POST", "/v1/workers/w1:complete", done)
	if a := m.wantStatus(200, "POST", "/v1/workers/w1:complete", done); a.stringAt("outcome") != "DUPLICATE" {
		m.t.Errorf("the same again: %s", a.raw)
	}
	if a := m.wantStatus(409, "POST", "/v1/workers/w1:complete", strings.Replace(done, "b2s=", "bm8=", 1)); a.stringAt("outcome") != "CONFLICT" {
		m.t.Errorf("another result: %s", a.raw)
	}
	m.wantStatus(200, "POST", "/v1/workers/w1:fail", `{"boot_id": "b1", "failure": {`+fences[1]+`, "error": "no", "permanent": true}}`)
	all := m.wantStatus(200, "POST", "/v1/workers/w1:report", `{"boot_id": "b1", "completions": [{`+fences[0]+`, "result": "b2s="}], "releases": [{`+fences[1]+`}]}`)
	if got := strings.Count(string(all.raw), `"outcome":`); got != 2 {
		m.t.Errorf("two reports at once: %s", all.raw)
	}
	m.wantStatus(200, "GET", "/v1/workers?gone=true", "")
	if a := m.wantStatus(200, "GET", "/v1/workers/w1", ""); a.stringAt("mode") != "pull" || a.stringAt("failed_total") != "1" {
		m.t.Errorf("the worker: %s", a.raw)
	}
	m.wantStatus(200, "POST", "/v1/workers", `{"push": "127.0.0.1:7500"}`)
	m.wantStatus(200, "DELETE", "/v1/workers/127.0.0.1:7500", "")
	b := m.wantStatus(201, "POST", "/v1/tasks", `{"broadcast": {"require": 1}}`)
	if a := m.wantStatus(200, "GET", "/v1/broadcasts/"+b.stringAt("id"), ""); len(a.body["targets"].([]any)) != 1 {
		m.t.Errorf("the broadcast: %s", a.raw)
	}
	m.wantStatus(200, "POST", "/v1/workers/w1:drain", "")
	m.wantStatus(200, "POST", "/v1/workers/w1:drain", `{"undo": true}`)
	m.wantStatus(200, "DELETE", "/v1/workers/w1", "")
	m.wantProblem(m.call("GET", "/v1/workers/w9", ""), 404, "WORKER_NOT_FOUND", "w9")
}

func callEvents(m *testMaster) {
	page := m.wantStatus(200, "GET", "/v1/events?page_size=3", "")
	if len(page.body["events"].([]any)) != 3 || page.stringAt("oldest_index") != "1" {
		m.t.Errorf("the first page: %s", page.raw)
	}
	dead := m.wantStatus(200, "GET", "/v1/events?since="+page.stringAt("next")+"&types=dead,completed&queue=w", "")
	for _, want := range []string{`"type":"dead"`, `"type":"completed"`, `"principal":"worker:w1"`, `"error":"no"`} {
		if !strings.Contains(string(dead.raw), want) {
			m.t.Errorf("no %s in %s", want, dead.raw)
		}
	}
	if got := m.wantStatus(200, "GET", "/v1/events?since=now&wait=0.01s", ""); got.body["events"] != nil {
		m.t.Errorf("nothing happens: %s", got.raw)
	}
	m.wantProblem(m.call("GET", "/v1/events?since=x&types=died", ""), 400, "INVALID_FIELD", "since")
	m.watchEvents()
}

func callCluster(m *testMaster) {
	m.wantStatus(200, "GET", "/v1/cluster/status", "")
	m.wantStatus(200, "GET", "/v1/cluster/members", "")
	m.wantStatus(200, "GET", "/v1/cluster/digest", "")
	m.wantStatus(200, "POST", "/v1/cluster:compact", "{}")
	m.wantStatus(200, "GET", "/v1/cluster/hash", "")
	m.wantProblem(m.call("GET", "/v1/cluster/hash?index=-1", ""), 400, "MALFORMED_REQUEST", "index")
	m.wantProblem(m.call("POST", "/v1/cluster/members", `{"name": "n9", "raft": "127.0.0.1:1"}`), 409, "MEMBER_UNREACHABLE", "n9")
	m.wantProblem(m.call("DELETE", "/v1/cluster/members/n9", ""), 404, "MEMBER_NOT_FOUND", "n9")
	m.wantStatus(200, "POST", "/v1/cluster:finalize", `{"level": 2}`)
	m.wantProblem(m.call("POST", "/v1/cluster:finalize", `{"level": 99}`), 409, "LEVEL_REFUSED", "upgrade first")
	if got := m.wantStatus(200, "POST", "/v1/cluster:retention", `{"retain_count": 5000}`); got.body["retain_count"] != "5000" {
		m.t.Errorf("the limit is %s", got.raw)
	}
	m.wantProblem(m.call("POST", "/v1/cluster:retention", `{"retain_count": -1}`), 400, "MALFORMED_REQUEST", "retain_count")
	m.wantStatus(200, "POST", "/v1/cluster:archive", `{"retain": "14d"}`)
	m.wantStatus(200, "POST", "/v1/cluster:resume", `{}`)
	m.wantProblem(m.call("POST", "/v1/cluster:archive", `{}`), 400, "INVALID_FIELD", "retain")
	m.wantProblem(m.call("POST", "/v1/cluster:lock", `{"locked": true}`), 409, "LOCK_REFUSED", "has no cluster key")
	m.wantProblem(m.call("POST", "/v1/cluster:transfer", `{"to": "n9"}`), 404, "MEMBER_NOT_FOUND", "n9")
	m.watchLeader()
}

// contractChecker checks responses against the OpenAPI document, and records which operations were
// called.
type contractChecker struct {
	t           *testing.T
	definitions map[string]any
	responses   map[string]any
	operations  map[string]map[string]any // keyed like "GET /v1/tasks/{id}"
	called      map[string]bool
}

func newContractChecker(t *testing.T, doc map[string]any) *contractChecker {
	c := &contractChecker{t: t, definitions: doc["definitions"].(map[string]any), responses: doc["responses"].(map[string]any), operations: make(map[string]map[string]any), called: make(map[string]bool)}
	for path, ops := range doc["paths"].(map[string]any) {
		for method, op := range ops.(map[string]any) {
			c.operations[strings.ToUpper(method)+" "+path] = op.(map[string]any)
		}
	}
	return c
}

var pathParamPattern = regexp.MustCompile(`\\\{[a-z_]+\\\}`)

// findOperation returns the key of a request's operation. If several match, it returns the longest,
// which is the most specific.
func (c *contractChecker) findOperation(method, path string) string {
	path, _, _ = strings.Cut(path, "?")
	best := ""
	for op := range c.operations {
		pattern := pathParamPattern.ReplaceAllString(regexp.QuoteMeta(op), `[^/]+`)
		if regexp.MustCompile("^"+pattern+"$").MatchString(method+" "+path) && len(op) > len(best) {
			best = op
		}
	}
	return best
}

func (c *contractChecker) check(method, path string, a *testResponse) {
	c.t.Helper()
	op := c.findOperation(method, path)
	if op == "" {
		c.t.Errorf("%s %s answers and is not in the document", method, path)
		return
	}
	c.called[op] = true
	responses := c.operations[op]["responses"].(map[string]any)
	r, ok := responses[strconv.Itoa(a.status)].(map[string]any)
	if !ok {
		c.t.Errorf("%s: status %d is not in the document", op, a.status)
		return
	}
	if ref, ok := r["$ref"].(string); ok {
		r = c.responses[strings.TrimPrefix(ref, "#/responses/")].(map[string]any)
	}
	if a.status == 409 && a.stringAt("reason") != "" { // this version of OpenAPI allows one body for each status, and that one has an outcome
		r = c.responses["Conflict"].(map[string]any)
	}
	c.checkSchema(op, a.body, r["schema"].(map[string]any))
}

// checkSchema checks a value against its schema. path locates the value in error messages.
func (c *contractChecker) checkSchema(path string, v any, schema map[string]any) {
	c.t.Helper()
	if ref, ok := schema["$ref"].(string); ok {
		schema = c.definitions[strings.TrimPrefix(ref, "#/definitions/")].(map[string]any)
	}
	kind, _ := schema["type"].(string)
	fits := true
	switch v := v.(type) {
	case map[string]any:
		fits = kind == "object"
		fields, _ := schema["properties"].(map[string]any)
		rest, _ := schema["additionalProperties"].(map[string]any)
		for name, value := range v {
			field, ok := fields[name].(map[string]any)
			if !ok {
				field = rest
			}
			if field == nil {
				c.t.Errorf("%s.%s is not in the document", path, name)
				continue
			}
			c.checkSchema(path+"."+name, value, field)
		}
	case []any:
		fits = kind == "array"
		for i, value := range v {
			c.checkSchema(fmt.Sprintf("%s[%d]", path, i), value, schema["items"].(map[string]any))
		}
	case string:
		fits = kind == "string"
		if enum, ok := schema["enum"].([]any); ok && !slices.Contains(enum, any(v)) {
			c.t.Errorf("%s: %q is no word of the document's", path, v)
		}
	case float64:
		fits = kind == "integer" || kind == "number"
	case bool:
		fits = kind == "boolean"
	}
	if !fits {
		c.t.Errorf("%s: got %v, want the document's %s", path, v, kind)
	}
}

// unroutedMethods maps the gRPC methods that have no HTTP route to the reason.
var unroutedMethods = map[string]string{
	"taskraft.v1.TaskExecutor.Describe":          "push workers serve it, not masters",
	"taskraft.v1.TaskExecutor.DoTask":            "push workers serve it, not masters",
	"taskraft.v1.TaskExecutor.Check":             "push workers serve it, not masters",
	"taskraft.v1.TaskExecutor.StopTask":          "push workers serve it, not masters",
	"taskraft.v1.ClusterService.SaveSnapshot":    "a file, not JSON: taskraft snapshot save",
	"taskraft.v1.ClusterService.RestoreSnapshot": "a file, not JSON: taskraft snapshot restore",
}

// TestEveryMethodHasARoute fails if a method of the API is in neither routes.yaml nor
// unroutedMethods.
func TestEveryMethodHasARoute(t *testing.T) {
	m := startMaster(t)
	routed := make(map[string]bool)
	for _, op := range newContractChecker(t, m.wantStatus(200, "GET", "/openapi.json", "").body).operations {
		routed[op["tags"].([]any)[0].(string)+"."+op["operationId"].(string)] = true
	}
	protoregistry.GlobalFiles.RangeFilesByPackage("taskraft.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			service := f.Services().Get(i)
			for j := range service.Methods().Len() {
				method := service.Methods().Get(j)
				explanation, excepted := unroutedMethods[string(method.FullName())]
				has := routed[string(service.Name())+"."+string(method.Name())]
				switch {
				case !has && !excepted:
					t.Errorf("%s has no route: add one to server/web/routes.yaml and a call to TestResponsesMatchOpenAPIDocument, or the reason to unroutedMethods", method.FullName())
				case has && excepted:
					t.Errorf("%s has a route and an exception: %s", method.FullName(), explanation)
				}
			}
		}
		return true
	})
}
