package web_test

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// The test acts as a handler that skips two signals and accepts the third.
func TestSkippedSignalIsExplainedInItsForm(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "kind": "order", "complete_output": true}`)
	const doubleQuoted = `skipped signal "approve" number 1, which cannot be decoded: want a boolean` + "\n"
	const singleQuoted = `skipped signal 'approve' number 2, which cannot be decoded: it is empty` + "\n"
	for index, tt := range []struct{ output, want string }{
		{"started\n", ""},
		{doubleQuoted, "want a boolean"},
		{doubleQuoted + singleQuoted, "it is empty"},
		{doubleQuoted + singleQuoted, ""},
	} {
		poll := m.wantStatus(200, "POST", "/v1/workers/w:poll", fmt.Sprintf(`{"boot_id": "b", "queues": [{"queue": "q"}], "max": 1, "poll_seq": "%d", "wait": "20s", "steps": true}`, index+1))
		got := poll.body["assignments"].([]any)[0].(map[string]any)
		attempt := fmt.Sprintf(`"task": %q, "fence": %q`, got["task"], got["fence"])
		m.wantStatus(200, "POST", "/v1/workers/w:output", fmt.Sprintf(`{"boot_id": "b", "output": [{%s, "attempt": %d, "stream": "STDERR", "data": %q, "end": true}]}`,
			attempt, index+1, base64.StdEncoding.EncodeToString([]byte(tt.output))))
		m.wantStatus(200, "POST", "/v1/workers/w:fail", fmt.Sprintf(`{"boot_id": "b", "failure": {%s, "park": {"kind": "STEP_SIGNAL", "name": "approve", "index": %d}}}`, attempt, index))
		_, form, _ := strings.Cut(m.mustGetPage("/ui/tasks/1"), "Waiting for the signal")
		form, _, _ = strings.Cut(form, "</form>")
		wantAll(t, "the form", form, "Send signal", "<textarea", tt.want)
		if tt.want == "" && strings.Contains(form, "skipped") {
			t.Errorf("wait %d reports a skipped signal: %s", index, form)
		}
		m.visit("/ui/do", url.Values{"verb": {"task.signal"}, "target": {"1"}, "signal": {"approve"}, "payload": {"yes"}, "back": {"/ui/tasks/1"}})
	}
}
