package web_test

import (
	"html"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Input to the submit form is either stored exactly as it was typed, or rejected.
func TestSubmitFormPreservesInput(t *testing.T) {
	m := startMaster(t)
	submit := func(form url.Values) (status int, page string) {
		t.Helper()
		form.Set("intent", freshIntent())
		req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+m.addr+"/ui/submit", strings.NewReader(form.Encode()))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		resp, err := http.DefaultTransport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, html.UnescapeString(string(text))
	}
	for _, tt := range []struct {
		form url.Values
		want map[string]any
	}{
		{url.Values{"kind": {"send"}, "payload": {"two\r\nlines"}, "priority": {"+5"}}, map[string]any{"kind": "send", "payload": "two\nlines", "priority": 5.0}},
		{url.Values{"kind": {"send"}, "payload": {"{\"a\": 1.10}"}, "delay": {"2 days"}}, map[string]any{"kind": "send", "payload": `{"a": 1.10}`, "content_type": "application/json"}},
		{url.Values{"kind": {"send"}, "payload": {"test"}, "timeout": {"1h30m"}}, map[string]any{"kind": "send", "payload": "test", "timeout": "5400s"}},
		{url.Values{"cmd": {`grep "\d" log`}, "max_attempts": {" 7 "}}, map[string]any{"kind": "command", "payload": `{"argv":["grep","\\d","log"]}`, "max_attempts": 7.0}},
	} {
		if status, page := submit(tt.form); status != http.StatusSeeOther {
			t.Errorf("%v: got %d %s", tt.form, status, page)
			continue
		}
		newest := m.wantStatus(200, "GET", "/v1/tasks?page_size=1", "").body["tasks"].([]any)[0].(map[string]any)
		got := m.storedSpec(newest["id"].(string))
		for key, want := range tt.want {
			if diff := cmp.Diff(want, got[key]); diff != "" {
				t.Errorf("%v: %s (-want +got):\n%s", tt.form, key, diff)
			}
		}
	}
	// Each error appears next to its field, and the form keeps the other input.
	for name, bad := range map[string]struct{ value, problem string }{
		"priority": {"high", `Got "high", want a whole number`}, "max_attempts": {"007", `Got "007"`},
		"timeout": {"soon", "Got"}, "delay": {"5", "Got"}, "kind": {"K\xf6ln", "This is not valid UTF-8"},
	} {
		form := url.Values{"kind": {"send"}, "payload": {"two\r\nlines"}}
		form.Set(name, bad.value)
		status, page := submit(form)
		_, beside, found := strings.Cut(page, `id="wrong-`+name+`"`)
		beside, _, _ = strings.Cut(beside, "</span>")
		if status < 400 || status >= 500 || !found || !strings.Contains(beside, bad.problem) || !strings.Contains(page, "two\nlines</textarea>") {
			t.Errorf("%s %q: got %d, want %q beside the field, and the rest as it was: %s", name, bad.value, status, bad.problem, page[strings.Index(page, "<main"):])
		}
	}
	if status, page := submit(url.Values{"queue": {"mail"}, "cmd": {" "}}); status != http.StatusUnprocessableEntity || !strings.Contains(page, `id="wrong-cmd"`) {
		t.Errorf("a task with nothing to do: got %d %s", status, page)
	}
}
