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

// get returns an answer to a browser, with its body.
func (m *master) get(path string) (*http.Response, string) {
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

// page returns a page of the dashboard that is there.
func (m *master) page(path string) string {
	m.t.Helper()
	resp, body := m.get(path)
	if resp.StatusCode != http.StatusOK {
		m.t.Fatalf("%s: %s\n%s", path, resp.Status, body)
	}
	return body
}

var tags = regexp.MustCompile(`<[^>]*>`)

// words is what a page says, without its tags.
func words(page string) string {
	return strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString(page, " "))), " ")
}

// attempt gives a worker the next task of a queue, and returns how it reports on it.
func (m *master) attempt(queue, seq string) string {
	m.t.Helper()
	poll := m.want(200, "POST", "/v1/workers/w:poll", fmt.Sprintf(`{"boot_id": "b", "queues": [{"queue": %q}], "max": 1, "poll_seq": %q, "wait": "20s"}`, queue, seq))
	got := poll.body["assignments"].([]any)[0].(map[string]any)
	return fmt.Sprintf(`"task": %q, "fence": %q`, got["task"], got["fence"])
}

func wants(t *testing.T, what, text string, all ...string) {
	t.Helper()
	for _, want := range all {
		if !strings.Contains(text, want) {
			t.Errorf("%s lacks %q:\n%s", what, want, text)
		}
	}
}

// TestTaskPage: what people look for is there as text, and text it stays.
func TestTaskPage(t *testing.T) {
	m := startMaster(t)
	const hurt = `<script>hurt()</script>`
	id := m.want(201, "POST", "/v1/tasks", `{"queue": "q", "cmd": "report 'two words'", "max_attempts": 2, "labels": {"tenant": "7", "no\"te": "<b> c"}}`).text("id")
	m.want(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+m.attempt("q", "1")+`, "error": "`+hurt+`", "permanent": true,
		"result": {"exit_code": 3, "stdout": "one\ntwo\n", "stderr": "`+hurt+`\u001b[31m red\u001b]0;title\u0007\u202e\n", "duration_ms": 12}}}`)
	page := m.page("/ui/tasks/" + id)
	wants(t, "the page", words(page), "report 'two words'", "attempt 1 failed on w", hurt, "dead its handler reported a permanent error", `{"argv": ["report", "two words"]}`,
		"Output of attempt 1 failed on w · exit code 3 after 12ms", hurt+" red␛]0;title␇‹U+202E›", "Copy Download one two")
	wants(t, "standard error", page, `<span class="err">`+html.EscapeString(hurt))
	if strings.Contains(page, hurt) {
		t.Error("a text became a tag")
	}
	for _, link := range regexp.MustCompile(`href="(ui/tasks\?label=[^"]*)"`).FindAllStringSubmatch(page, -1) {
		wants(t, link[1], m.page("/"+html.UnescapeString(link[1])), `href="ui/tasks/`+id+`"`)
	}
	if n := strings.Count(page, "ui/tasks?label="); n != 2 {
		t.Errorf("%d links for 2 labels", n)
	}
}

// TestTextsOfATask: the address of a text has its bytes as they are, and no browser takes them for a page.
func TestTextsOfATask(t *testing.T) {
	m := startMaster(t)
	id := m.want(201, "POST", "/v1/tasks", `{"queue": "q", "kind": "k", "text": "<h1>\r\n\u202e"}`).text("id")
	m.want(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+m.attempt("q", "1")+`, "result": "AP8="}}`)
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

// TestTasksAroundOne: from a task, people reach those that it waited for, that wait for it, that it
// submitted and that are next to it in its batch, and are told of those that have no room.
func TestTasksAroundOne(t *testing.T) {
	m := startMaster(t)
	first := m.want(201, "POST", "/v1/tasks", `{"queue": "q", "kind": "first", "on_success": [{"queue": "later", "kind": "follower"}], "on_dead": [{"queue": "later", "kind": "mourner"}]}`).text("id")
	wants(t, "the page of a task that waits", words(m.page("/ui/tasks/"+first)), "Callbacks on success follower", "Callbacks on permanent failure mourner")
	var after []string
	for range 8 {
		after = append(after, m.want(201, "POST", "/v1/tasks", `{"queue": "late", "kind": "next", "after": [`+first+`]}`).text("id"))
	}
	wants(t, "the page of a parent", words(m.page("/ui/tasks/"+first)), "Dependents "+after[0]+" next scheduled", "and 2 scheduled")
	wants(t, "the page of a child", words(m.page("/ui/tasks/"+after[0])), "waits for task "+first, "Waiting for 1 of "+first+" first ready")
	m.want(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+m.attempt("q", "1")+`}}`)
	ended := words(m.page("/ui/tasks/" + first))
	wants(t, "the page of a parent that has ended", ended, "Dependents "+after[0]+" next ready", "Submitted by this task", "follower ready")
	if strings.Contains(ended, "mourner") {
		t.Error("what will never be submitted is still announced")
	}
	wants(t, "the page of a child that could go on", words(m.page("/ui/tasks/"+after[0])), "waited for task "+first, "Dependencies "+first+" first succeeded")
}

// TestRemovedTask: events tell of a task when its record is gone, and no button that would be refused
// is offered.
func TestRemovedTask(t *testing.T) {
	m := startMaster(t)
	id := m.want(201, "POST", "/v1/tasks", `{"queue": "q", "kind": "k", "payload": "aGVsbG8="}`).text("id")
	m.want(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+m.attempt("q", "1")+`, "error": "no route", "permanent": true}}`)
	m.want(200, "DELETE", "/v1/tasks/"+id, "")
	page := m.page("/ui/tasks/" + id)
	wants(t, "the page", words(page), "The record of this task has been removed", "attempt 1 failed on w", "dead")
	if strings.Contains(page+m.page("/ui/dead")+m.page("/ui/events"), "no route") {
		t.Error("the error of a deleted task is shown")
	}
	if strings.Contains(page, `value="task.retry"`) {
		t.Error("a task without a record can be retried")
	}
	if resp, _ := m.get("/ui/tasks/99"); resp.StatusCode != http.StatusNotFound {
		t.Errorf("a task that never was: %s", resp.Status)
	}
}

// TestBatchOfATask: however many there are, the page counts them and shows who is next.
func TestBatchOfATask(t *testing.T) {
	m := startMaster(t)
	b := m.want(201, "POST", "/v1/batches", `{"batch": {"name": "album"}, "tasks": [{"queue": "a", "kind": "one"}, {"queue": "a", "kind": "two"}, {"queue": "a", "kind": "three", "after_items": [0]}]}`)
	page := m.page("/ui/tasks/2")
	wants(t, "the page", words(page), "Task 2 of 3 in batch "+b.text("id")+" album 1 scheduled 2 ready previous 1 one ready next 3 three scheduled")
	link := regexp.MustCompile(`href="(ui/tasks\?batch=[^"]*SCHEDULED)"`).FindStringSubmatch(page)
	if link == nil {
		t.Fatal("no link to the tasks of the batch that are scheduled")
	}
	if list := words(m.page("/" + html.UnescapeString(link[1]))); !strings.Contains(list, "three") || strings.Contains(list, "two") {
		t.Errorf("the link leads to %s", list)
	}
}
