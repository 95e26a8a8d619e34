package web_test

import (
	"encoding/csv"
	"net/url"
	"slices"
	"strings"
	"testing"
)

// searchTargets returns the URL that a search redirects to, or else the links to its results.
func (m *testMaster) searchTargets(text string) []string {
	m.t.Helper()
	_, location, body := m.getPageText("/ui/find?q=" + url.QueryEscape(text))
	if location != "" {
		return []string{strings.TrimPrefix(location, "../")}
	}
	return searchResultLinks(body)
}

func TestSearchFindsEveryMeaningOfAText(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	for _, task := range []string{
		`{"queue": "mail", "kind": "send"}`,
		`{"queue": "shop", "labels": {"kind": "invoice", "worker": "Ada Lovelace", "state": "Bavaria"}}`,
		`{"queue": "shop", "labels": {"kind": "send"}, "concurrency_key": "acme-gmbh", "unique_key": "ada@example.org"}`,
		`{"queue": "shop", "text": "order 3 of ada@example.org"}`,
	} {
		m.wantStatus(201, "POST", "/v1/tasks", task)
	}
	m.failNextTask("mail", "no route", true)
	for text, want := range map[string][]string{
		"3":                     {"ui/tasks/3", "ui/tasks/4"},
		"#3":                    {"ui/tasks/3"},
		"2":                     {"ui/tasks/2"},
		"ada@example.org":       {"ui/tasks/3", "ui/tasks/4", "ui/tasks/3"},
		"kind=invoice":          {"ui/tasks?label=kind%3Dinvoice"},
		"kind=send":             {"ui/tasks?kind=send", "ui/tasks?label=kind%3Dsend"},
		"kind=other":            {"ui/tasks?kind=other"},
		"worker=Ada Lovelace":   {"ui/tasks?label=worker%3DAda+Lovelace"},
		"state=Bavaria":         {"ui/tasks?label=state%3DBavaria"},
		"state=failed":          {"ui/tasks?state=DEAD"},
		"state=ready,Completed": {"ui/tasks?state=ready%2CSUCCEEDED"},
		"acme-gmbh":             {"ui/tasks/3"},
	} {
		if got := m.searchTargets(text); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}

func TestSearchFindsLabelAndKindOfArchivedTask(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(200, "POST", "/v1/cluster:archive", `{"retain": "14d"}`)
	m.wantStatus(200, "PATCH", "/v1/queues/mail", `{"retain_dead_count": 0, "archive": "ARCHIVING_ALL"}`)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send", "labels": {"order": "A-17"}}`)
	m.failNextTask("mail", "no route", true)
	m.awaitPage("/v1/tasks?filter=archived=true", `"archived":true`)
	for text, want := range map[string]string{"order=A-17": "ui/tasks?label=order%3DA-17", "send": "ui/tasks?kind=send"} {
		if got := m.searchTargets(text); !slices.Equal(got, []string{want}) {
			t.Errorf("%s: got %v, want %s", text, got, want)
		}
		mustContain(t, text, m.mustGetPage("/"+want), `<tr id="t1"`)
	}
}

func TestTaskCSVHasCommandWorkerAndStart(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "cmd": "echo 'hello world'"}`)
	m.failNextTask("mail", "no route", true)
	rows, err := csv.NewReader(strings.NewReader(m.mustGetPage("/ui/save/tasks.csv"))).ReadAll()
	if err != nil || len(rows) != 2 {
		t.Fatalf("got %q, %v", rows, err)
	}
	start := m.wantStatus(200, "GET", "/v1/tasks/1", "").body["ended"].([]any)[0].(map[string]any)["start_time"]
	for column, want := range map[string]any{"summary": "echo 'hello world'", "attempt.worker_id": "eu-1", "attempt.start_time": start} {
		if i := slices.Index(rows[0], column); i < 0 || rows[1][i] != want {
			t.Errorf("want %s = %v in %q", column, want, rows)
		}
	}
}
