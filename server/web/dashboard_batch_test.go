package web_test

import (
	"strings"
	"testing"
)

func TestBatchKeepsItsCallbacksAfterARetry(t *testing.T) {
	m := startMaster(t)
	// The page caches its search for callbacks, so only the first batch's page is opened before its
	// retry.
	for _, ids := range []struct{ batch, task, callback, onSuccess, poll string }{{"1", "1", "2", "3", "1"}, {"2", "4", "5", "6", "2"}} {
		callbacks := func() string {
			_, card, _ := strings.Cut(m.mustGetPage("/ui/batches/"+ids.batch), "<h2>Callbacks</h2>")
			card, _, _ = strings.Cut(card, "</section>")
			return card
		}
		link := `href="ui/tasks/` + ids.callback + `"`
		m.wantStatus(201, "POST", "/v1/batches", `{"batch": {"follow_up": [{"queue": "after"}], "on_success": [{"queue": "after"}]}, "tasks": [{"queue": "q"}]}`)
		m.failNextTask("q", "refused", true)
		if ids.batch == "1" {
			wantAll(t, "the finished batch", callbacks(), link, "when all tasks have succeeded")
		}
		m.wantStatus(200, "POST", "/v1/tasks/"+ids.task+":retry", `{}`)
		if ids.batch == "1" {
			wantAll(t, "the reopened batch", callbacks(), link, "when all tasks have succeeded")
		}
		m.wantStatus(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+m.startAttempt("q", ids.poll)+`}}`)
		card := callbacks()
		wantAll(t, "the batch that finished again", card, link, `href="ui/tasks/`+ids.onSuccess+`"`)
		if n := strings.Count(card, "<li>"); n != 2 {
			t.Errorf("batch %s lists %d callbacks, want 2", ids.batch, n)
		}
	}
}
