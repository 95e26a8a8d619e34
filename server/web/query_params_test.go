package web_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// A value means the same in a query parameter as on the command line.
func TestQueryParametersAcceptCLISyntax(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/tasks", `{"queue": "mail", "kind": "send"}`)
	found := func(path string, want int) {
		t.Helper()
		tasks, _ := m.wantStatus(200, "GET", path, "").body["tasks"].([]any)
		if len(tasks) != want {
			t.Errorf("%s: found %d tasks, want %d", path, len(tasks), want)
		}
	}
	filter := func(terms string) string { return "/v1/tasks?filter=" + url.QueryEscape(terms) }
	found(filter("queue='mail' since=1d"), 1)
	found(filter("until=1d"), 0)
	found("/v1/tasks?page_token=", 1)
	m.wantStatus(200, "GET", "/v1/events?since=&wait=0", "")
	m.wantStatus(200, "GET", "/v1/tasks/1:wait?timeout=0", "")
	found("/v1/tasks?consistency=linearizable", 1)
	m.wantStatus(200, "GET", "/v1/workers?gone=yes", "")
	m.wantStatus(200, "GET", "/v1/tasks/1:wait?timeout="+url.QueryEscape("1 ms"), "")
}

// A query parameter can express every identifier that a request body can, including a single space.
func TestQueriesAcceptWhitespaceIdentifiers(t *testing.T) {
	m := startMaster(t)
	id := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "unique_key": " "}`).stringAt("id")
	m.wantStatus(200, "POST", "/v1/tasks:ask", `{"unique_key": " ", "name": " ", "request_id": " ", "timeout": "0s"}`)
	for _, path := range []string{
		"/v1/tasks:find?unique_key=%20",
		"/v1/tasks:value?unique_key=%20&name=%20",
		"/v1/tasks/" + id + ":value?name=%20&request_id=%20",
	} {
		if got := m.wantStatus(200, "GET", path, ""); got.stringAt("id") != id {
			t.Errorf("%s: %s, want task %s", path, got.raw, id)
		}
	}
	m.wantStatus(400, "GET", "/v1/tasks:value?unique_key=&name=status", "")
}

// An empty filter value, as an unset shell variable produces it, is rejected instead of matching
// everything.
func TestEmptyFilterValuesAreRejected(t *testing.T) {
	m := startMaster(t)
	for _, tt := range []struct{ method, path, body, want string }{
		{"GET", "/v1/tasks?filter=", "", "filter: got"},
		{"GET", "/v1/tasks?filter=%20", "", "filter: got"},
		{"GET", "/v1/tasks?filter=queue%3D", "", "want a value"},
		{"GET", "/v1/tasks?filter=AND", "", "want a term on each side"},
		{"GET", "/v1/tasks?filter=kind%3D%F6", "", "want UTF-8"},
		{"GET", "/v1/dead?filter.queue=", "", "filter.queue: got"},
		{"GET", "/v1/dead/groups?filter.kind=", "", "filter.kind: got"},
		{"GET", "/v1/events?queue=", "", "queue: got"},
		{"GET", "/v1/events?types=dad", "", "did you mean dead?"},
		{"GET", "/v1/workers?gone=perhaps", "", "want true or false"},
		{"POST", "/v1/tasks:cancel", `{"filter": ""}`, "filter: missing"},
		{"POST", "/v1/tasks:cancel", `{"filter": "queue=mail AND "}`, "want a term on each side"},
		{"POST", "/v1/dead:retry", `{"filter": {"queue": "", "kind": "send"}}`, "filter.queue: got"},
		{"POST", "/v1/dead:retry", `{"filter": {"group": ""}}`, "filter.group: got"},
		{"POST", "/v1/dead:retry", `{"filter": {"queue": 7, "group": ""}}`, "filter.group: got"},
		{"POST", "/v1/dead:retry", `{"filter": "{\"queue\": \"\"}"}`, "filter.queue: got"},
	} {
		got := m.wantStatus(400, tt.method, tt.path, tt.body)
		if detail := fmt.Sprint(got.body["detail"]); !strings.Contains(detail, tt.want) {
			t.Errorf("%s %s %s: got %q, want %q in it", tt.method, tt.path, tt.body, detail, tt.want)
		}
	}
	m.wantStatus(200, "POST", "/v1/dead:retry", `{"filter": {"kind": ""}}`)
}
