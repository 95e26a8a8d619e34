package web_test

import (
	"fmt"
	"html"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"
)

// get makes a GET request without following redirects, and returns the response and its body.
func (m *testMaster) get(path string) (*http.Response, string) {
	m.t.Helper()
	req, err := http.NewRequestWithContext(m.t.Context(), "GET", "http://"+m.addr+path, http.NoBody)
	if err != nil {
		m.t.Fatal(err)
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		m.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		m.t.Fatal(err)
	}
	return resp, string(body)
}

// mustGetPage returns a dashboard page, and fails the test unless the status is 200.
func (m *testMaster) mustGetPage(path string) string {
	m.t.Helper()
	resp, body := m.get(path)
	if resp.StatusCode != http.StatusOK {
		m.t.Fatalf("%s: %s\n%s", path, resp.Status, body)
	}
	return body
}

var htmlTagPattern = regexp.MustCompile(`<[^>]*>`)

// visibleText returns the text of a page, without tags and with whitespace collapsed.
func visibleText(page string) string {
	return strings.Join(strings.Fields(html.UnescapeString(htmlTagPattern.ReplaceAllString(page, " "))), " ")
}

// startAttempt assigns the next task of a queue to the worker w. It returns the JSON fields task
// and fence, for use in reports.
func (m *testMaster) startAttempt(queue, seq string) string {
	m.t.Helper()
	poll := m.wantStatus(200, "POST", "/v1/workers/w:poll", fmt.Sprintf(`{"boot_id": "b", "queues": [{"queue": %q}], "max": 1, "poll_seq": %q, "wait": "20s"}`, queue, seq))
	got := poll.body["assignments"].([]any)[0].(map[string]any)
	return fmt.Sprintf(`"task": %q, "fence": %q`, got["task"], got["fence"])
}

func wantAll(t *testing.T, what, text string, all ...string) {
	t.Helper()
	for _, want := range all {
		if !strings.Contains(text, want) {
			t.Errorf("%s lacks %q:\n%s", what, want, text)
		}
	}
}

// A task's page shows its command, error and output, and escapes them so that they cannot become
// markup.
func TestTaskPageShowsEscapedDetails(t *testing.T) {
	m := startMaster(t)
	const script = `<script>hurt()</script>`
	id := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "cmd": "report 'two words'", "max_attempts": 2, "labels": {"tenant": "7", "no\"te": "<b> c"}}`).stringAt("id")
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+m.startAttempt("q", "1")+`, "error": "`+script+`", "permanent": true,
		"result": {"exit_code": 3, "stdout": "one\ntwo\n", "stderr": "`+script+`\u001b[31m red\u001b]0;title\u0007\u202e\n", "duration_ms": 12}}}`)
	page := m.mustGetPage("/ui/tasks/" + id)
	wantAll(t, "the page", visibleText(page), "report 'two words'", "attempt 1 failed on w", script, "dead its handler reported a permanent error", `{"argv": ["report", "two words"]}`,
		"Output of attempt 1 failed on w · exit code 3 after 12ms", script+" red␛]0;title␇‹U+202E›", "Copy Download one two")
	wantAll(t, "standard error", page, `<span class="err">`+html.EscapeString(script))
	if strings.Contains(page, script) {
		t.Error("a text became a tag")
	}
	for _, link := range regexp.MustCompile(`href="(ui/tasks\?label=[^"]*)"`).FindAllStringSubmatch(page, -1) {
		wantAll(t, link[1], m.mustGetPage("/"+html.UnescapeString(link[1])), `href="ui/tasks/`+id+`"`)
	}
	if n := strings.Count(page, "ui/tasks?label="); n != 2 {
		t.Errorf("%d links for 2 labels", n)
	}
}

// The download URL of a payload or result returns the exact bytes, with headers that keep browsers
// from rendering them.
func TestTaskDownloadsAreRawAttachments(t *testing.T) {
	m := startMaster(t)
	id := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "kind": "k", "text": "<h1>\r\n\u202e"}`).stringAt("id")
	m.wantStatus(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+m.startAttempt("q", "1")+`, "result": "AP8="}}`)
	for part, want := range map[string]string{"payload": "<h1>\r\n\u202e", "result": "\x00\xff"} {
		resp, body := m.get("/ui/tasks/" + id + "/" + part)
		if resp.StatusCode != http.StatusOK || body != want {
			t.Errorf("%s: %s %q, want %q", part, resp.Status, body, want)
		}
		if h := resp.Header; !strings.HasPrefix(h.Get("Content-Type"), "text/plain") || h.Get("X-Content-Type-Options") != "nosniff" || !strings.HasPrefix(h.Get("Content-Disposition"), "attachment") {
			t.Errorf("%s may be taken for a page: %v", part, h)
		}
	}
	for _, path := range []string{id + "/stdout", id + "/output", id + "/late-0", id + "/step--1", id + "/step-9999999999999999999", "99/payload", "x/payload"} {
		if resp, body := m.get("/ui/tasks/" + path); resp.StatusCode < 400 || resp.StatusCode > 499 {
			t.Errorf("%s: %s %s", path, resp.Status, body)
		}
	}
}

// A task's page links to its dependencies, its dependents and the callbacks that it has submitted.
// It counts the tasks that do not fit on the page.
func TestTaskPageLinksRelatedTasks(t *testing.T) {
	m := startMaster(t)
	first := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "kind": "first", "on_success": [{"queue": "later", "kind": "follower"}], "on_dead": [{"queue": "later", "kind": "mourner"}]}`).stringAt("id")
	wantAll(t, "the page of a task that waits", visibleText(m.mustGetPage("/ui/tasks/"+first)), "Callbacks on success follower", "Callbacks on permanent failure mourner")
	var after []string
	for range 8 {
		after = append(after, m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "late", "kind": "next", "after": [`+first+`]}`).stringAt("id"))
	}
	wantAll(t, "the page of a parent", visibleText(m.mustGetPage("/ui/tasks/"+first)), "Dependents "+after[0]+" next scheduled", "and 2 scheduled")
	wantAll(t, "the page of a child", visibleText(m.mustGetPage("/ui/tasks/"+after[0])), "waits for task "+first, "Waiting for 1 of "+first+" first ready")
	m.wantStatus(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+m.startAttempt("q", "1")+`}}`)
	finished := visibleText(m.mustGetPage("/ui/tasks/" + first))
	wantAll(t, "the page of a parent that has ended", finished, "Dependents "+after[0]+" next ready", "Submitted by this task", "follower ready")
	if strings.Contains(finished, "mourner") {
		t.Error("what will never be submitted is still announced")
	}
	wantAll(t, "the page of a child that could go on", visibleText(m.mustGetPage("/ui/tasks/"+after[0])), "waited for task "+first, "Dependencies "+first+" first succeeded")
}

// After a task's record has been deleted, its page is built from events, and has no buttons whose
// requests would be rejected.
func TestTaskPageOfDeletedTask(t *testing.T) {
	m := startMaster(t)
	id := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "kind": "k", "payload": "aGVsbG8="}`).stringAt("id")
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+m.startAttempt("q", "1")+`, "error": "no route", "permanent": true}}`)
	m.wantStatus(200, "DELETE", "/v1/tasks/"+id, "")
	page := m.mustGetPage("/ui/tasks/" + id)
	wantAll(t, "the page", visibleText(page), "The record of this task has been removed", "attempt 1 failed on w", "dead")
	if strings.Contains(page+m.mustGetPage("/ui/dead")+m.mustGetPage("/ui/events"), "no route") {
		t.Error("the error of a deleted task is shown")
	}
	if strings.Contains(page, `value="task.retry"`) {
		t.Error("a task without a record can be retried")
	}
	if resp, _ := m.get("/ui/tasks/99"); resp.StatusCode != http.StatusNotFound {
		t.Errorf("a task that never was: %s", resp.Status)
	}
}

// A task's page counts the tasks of its batch by state, and links to the previous and the next
// task.
func TestTaskPageShowsItsBatch(t *testing.T) {
	m := startMaster(t)
	b := m.wantStatus(201, "POST", "/v1/batches", `{"batch": {"name": "album"}, "tasks": [{"queue": "a", "kind": "one"}, {"queue": "a", "kind": "two"}, {"queue": "a", "kind": "three", "after_items": [0]}]}`)
	page := m.mustGetPage("/ui/tasks/2")
	wantAll(t, "the page", visibleText(page), "Task 2 of 3 in batch "+b.stringAt("id")+" album 1 scheduled 2 ready previous 1 one ready next 3 three scheduled")
	link := regexp.MustCompile(`href="(ui/tasks\?batch=[^"]*SCHEDULED)"`).FindStringSubmatch(page)
	if link == nil {
		t.Fatal("no link to the tasks of the batch that are scheduled")
	}
	if list := visibleText(m.mustGetPage("/" + html.UnescapeString(link[1]))); !strings.Contains(list, "three") || strings.Contains(list, "two") {
		t.Errorf("the link leads to %s", list)
	}
}
