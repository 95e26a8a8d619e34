package web_test

import (
	"strings"
	"testing"
)

func TestKindsShowLimitsAndBacklogs(t *testing.T) {
	m := startMaster(t)
	for _, kind := range []string{"sync", "sync", "never-run"} {
		m.call("POST", "/v1/tasks", `{"queue": "mail", "kind": "`+kind+`"}`)
	}
	m.call("POST", "/v1/workers/w1:poll", `{"boot_id": "b", "poll_seq": 1, "max": 9, "kinds": ["sync"],
		"queues": [{"queue": "mail", "slots": 4}], "limits": [{"kind": "sync", "max_running": 1, "rate": {"tokens": 10, "period": "1s"}}]}`)
	for path, want := range map[string][]string{
		"/v1/kinds":      {`"never-run"`, `"kind_concurrency"`},
		"/ui/kinds":      {"never-run", "10/s"},
		"/ui/workers/w1": {"sync", "10/s"},
		"/ui/tasks/2":    {"concurrency limit"},
	} {
		status, body := m.visit(path, nil)
		for _, text := range want {
			if status != 200 || !strings.Contains(body, text) {
				t.Errorf("%s has status %d, and lacks %s", path, status, text)
			}
		}
	}
}

func TestKindsInMetricsAndPages(t *testing.T) {
	m := startMaster(t)
	m.call("POST", "/v1/tasks", `{"queue": "mail", "kind": "<b>send&"}`)
	m.failNextTask("mail", "mailbox is full", true)
	m.call("POST", "/v1/tasks", `{"queue": "mail"}`)
	m.failNextTask("mail", "payload is empty", true)

	for path, tt := range map[string]struct{ want, unwanted []string }{
		"/metrics": {want: []string{
			`taskraft_kind_failures_total{kind="<b>send&",queue="mail"} 1`,
			`taskraft_kind_run_seconds_count{kind="<b>send&",queue="mail"} 1`,
			`taskraft_kind_wait_seconds_count{kind="",queue="mail"} 1`,
		}},
		"/v1/kinds?queue=mail&window=5m": {want: []string{`"300s"`, `"failures"`}},
		"/ui/queues/mail": {
			want:     []string{"Kinds by run time", "(no kind)", "&lt;b&gt;send&amp;", `href="ui/tasks?kind=%3Cb%3Esend%26&amp;queue=mail"`},
			unwanted: []string{"<b>send"},
		},
		"/ui/kinds":                                {want: []string{"(no kind)", "Covers only the last"}, unwanted: []string{"<b>send"}},
		"/ui/kinds?queue=mail&kind=":               {want: []string{"payload is empty"}, unwanted: []string{"mailbox is full", "send&amp;"}},
		"/ui/kinds?queue=mail&kind=%3Cb%3Esend%26": {want: []string{"mailbox is full"}, unwanted: []string{"payload is empty", "<b>send"}},
	} {
		status, body := m.visit(path, nil)
		if status != 200 {
			t.Fatalf("%s: status %d", path, status)
		}
		if _, content, isPage := strings.Cut(body, "<main"); isPage { // the banner above names every new error
			body = content
		}
		for _, text := range tt.want {
			if !strings.Contains(body, text) {
				t.Errorf("%s lacks %s", path, text)
			}
		}
		for _, text := range tt.unwanted {
			if strings.Contains(body, text) {
				t.Errorf("%s has %s", path, text)
			}
		}
	}
	if status, body := m.visit("/ui/kinds?window=2h", nil); status != 400 || !strings.Contains(body, "from 1m to 1h") {
		t.Errorf("a window that is too long: status %d", status)
	}
	m.wantProblem(m.call("GET", "/v1/kinds?window=2h", ""), 400, "INVALID_FIELD", "window")
}
