package web_test

import (
	"regexp"
	"strings"
	"testing"
)

var (
	internalsPattern = regexp.MustCompile(`(?i)\b(raft|terms?|log (index|entry|entries)|fenc\w+|sessions?|generations?|levels?|quorum|parked|void|sweep|blobs_full|lag)\b`)
	detailsPattern   = regexp.MustCompile(`(?s)<details class="internals">.*?</details>`)
)

func TestInternalsAppearOnlyInDetails(t *testing.T) {
	m := startWithWaitingTasks(t)
	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "digest", "spec": {"cron": "0 9 1 1 *", "task": {"queue": "mail"}}}`)

	// Task 8 fails, is retried manually, runs again, and gets a late result from its first attempt.
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "import", "kind": "read"}`)
	first := m.startAttempt("import", "6")
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+first+`, "error": "no file", "permanent": true}}`)
	m.wantStatus(200, "POST", "/v1/tasks/8:retry", `{}`)
	m.startAttempt("import", "7")
	m.wantStatus(200, "POST", "/v1/workers/w:report", `{"boot_id": "b", "completions": [{`+first+`, "result": "b2s="}]}`)
	m.submitMany(1, func(int) string { return `"queue": "rows"` })
	m.failNextTask("rows", "bad row", true)

	pages := map[string]string{}
	for _, path := range []string{
		"", "tasks", "tasks/1", "tasks/4", "tasks/5", "tasks/7", "tasks/8", "tasks/9", "workflows", "batches", "batches/1", "broadcasts", "schedules",
		"schedule", "backfill/digest", "dead", "submit", "rerun/9", "queues", "queues/mail", "limits/mail", "workers", "workers/w", "events", "find?q=ai",
	} {
		pages[path] = m.mustGetPage("/ui/" + path)
	}
	pages["an error"] = m.follow(pages["tasks/9"], "Tasks with this error")
	_, pages["a retry"] = m.pressButton(pages["tasks/9"], "task.retry")
	_, pages["a cancellation"] = m.pressButton(m.mustGetPage("/ui/tasks?queue=mail"), "filter.cancel")
	_, pages["a worker's removal"] = m.visit("/ui/do", map[string][]string{"verb": {"worker.remove"}, "target": {"w"}})
	for name, page := range pages {
		text := visibleText(detailsPattern.ReplaceAllString(page, ""))
		if found := internalsPattern.FindAllString(text, -1); found != nil {
			t.Errorf("the page %q shows %q: %s", name, found, text)
		}
	}

	details := visibleText(strings.Join(detailsPattern.FindAllString(pages["tasks/8"], -1), " "))
	wantAll(t, "the details of a task", details, "Generation 2", "Fencing token", "leads, term", "Log index")
	wantAll(t, "the task's page", visibleText(pages["tasks/8"]), "Manual retries 1")
}
