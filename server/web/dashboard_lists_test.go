package web_test

import (
	"encoding/base64"
	"fmt"
	"html"
	"slices"
	"strings"
	"testing"
)

// submitMany submits n tasks in batches of 1,000. spec returns the JSON fields of each task.
func (m *testMaster) submitMany(n int, spec func(i int) string) {
	m.t.Helper()
	var tasks []string
	for i := range n {
		tasks = append(tasks, "{"+spec(i)+"}")
	}
	for chunk := range slices.Chunk(tasks, 1000) {
		m.wantStatus(201, "POST", "/v1/batches", `{"batch": {}, "tasks": [`+strings.Join(chunk, ",")+`]}`)
	}
}

// follow returns the page behind the first link with a text.
func (m *testMaster) follow(page, text string) string {
	m.t.Helper()
	links := findSubmatches(mainElement(page), `href="([^"#]*)[^"]*">`+text+`</a>`)
	if len(links) == 0 {
		m.t.Fatalf("no link %q on %s", text, mainElement(page))
	}
	return m.mustGetPage("/" + html.UnescapeString(links[0]))
}

func mustLack(t *testing.T, step, page, text string) {
	t.Helper()
	if strings.Contains(html.UnescapeString(mainElement(page)), text) {
		t.Errorf("%s has %q", step, text)
	}
}

func TestEveryQueueCanBeFound(t *testing.T) {
	m := startMaster(t)
	m.submitMany(2001, func(i int) string { return fmt.Sprintf(`"queue": "bulk-mail-%04d", "kind": "send-%04[1]d"`, i) })
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail"}`)

	page := m.mustGetPage("/ui/queues")
	listed := strings.Count(page, `<tr id="q-`)
	for strings.Contains(page, "Next page") {
		page = m.follow(page, "Next page")
		listed += strings.Count(page, `<tr id="q-`)
	}
	if listed != 2002 {
		t.Errorf("the pages list %d queues, want 2002", listed)
	}

	results := m.mustGetPage("/ui/find?q=mail")
	mustContain(t, "the search", results, `class="exact"><bdi>mail<`, "Showing 13 of 2\u202f002 results", "searched in the newest 2\u202f000 tasks")
	mustContain(t, "all results", m.follow(results, "View all"), "bulk-mail-0999", "Showing 1\u202f001 of 2\u202f002 results. Type more")
	mustContain(t, "the search for kinds", m.mustGetPage("/ui/find?q=send-19"), "Showing 12 of 100 results")
	mustContain(t, "the filter", m.mustGetPage("/ui/tasks"), "suggest only some of the names")
}

func TestFailingScheduleComesFirstAmongAllPages(t *testing.T) {
	m := startMaster(t)
	for i := range 202 {
		m.wantStatus(201, "POST", "/v1/schedules", fmt.Sprintf(`{"name": "digest-%03d", "spec": {"cron": "0 9 1 1 *", "task": {"queue": "mail"}}}`, i))
	}
	m.wantStatus(200, "POST", "/v1/schedules/digest-201:trigger", `{}`)
	m.failNextTask("mail", "no template", true)
	for range 21 {
		m.wantStatus(200, "POST", "/v1/schedules/digest-000:trigger", `{}`)
	}

	page := m.mustGetPage("/ui/schedules")
	if first := findSubmatches(page, `id="s-([^"]+)"`)[0]; first != "digest-201" {
		t.Errorf("the list starts with %s", first)
	}
	mustContain(t, "the first page", page, "Showing 1 to 50 of 202 schedules", "Showing 20 of 21 unfinished runs")
	_, found := m.visit("/ui/find?q=schedule+digest-200", nil)
	mustContain(t, "the page that the search leads to", found, `id="s-digest-200"`)
}

func TestBatchAndWorkerPagesTellWhatTheyOmit(t *testing.T) {
	m := startMaster(t)
	m.submitMany(26, func(int) string { return `"queue": "mail"` })
	for i := range 26 {
		m.failNextTask("mail", "no "+strings.Repeat("x", i+1), true)
	}
	batch := m.mustGetPage("/ui/batches/1")
	mustContain(t, "the batch", batch, "Showing 1 to 20 of 26 errors", "Showing 20 of 26 tasks")
	mustContain(t, "its next page", m.follow(batch, "Next"), "Showing 21 to 26 of 26 errors", "<code><bdi>no x</bdi>")
	mustContain(t, "the worker", m.mustGetPage("/ui/workers/eu-1"), "Showing 25 attempts")
	mustContain(t, "the search", m.mustGetPage("/ui/find?q=no+xx"), "Showing 12 of 25 results")
	mustLack(t, "a filter with few names", m.mustGetPage("/ui/tasks"), "suggest only some")
	mustContain(t, "an empty filter", m.mustGetPage("/ui/dead?queue=other"), "The queue <bdi>other</bdi> has no dead tasks")
}

func TestRelatedTasksCanAllBeListed(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "import"}`)
	m.submitMany(60, func(int) string { return `"queue": "mail", "after": ["1"]` })
	page := m.mustGetPage("/ui/tasks/1")
	mustContain(t, "the task", page, "and 54 scheduled")
	page = m.follow(page, "View all")
	mustContain(t, "the first dependents", page, "Showing 1 to 50 of 60 tasks")
	mustContain(t, "the last dependents", m.follow(page, "Next"), `class="node" href="ui/tasks/61"`)

	mustLack(t, "a complete search", page, "were searched up to")
	m.submitMany(2000, func(int) string { return `"queue": "other"` })
	mustContain(t, "an incomplete search", m.mustGetPage("/ui/tasks/1"), "were searched up to task 2048")
}

func TestLongBinaryPayloadIsMarkedAsCut(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"payload": "`+base64.StdEncoding.EncodeToString(make([]byte, 5000))+`"}`)
	mustContain(t, "the task", m.mustGetPage("/ui/tasks/1"), "too long to show in full")
}

func TestErrorPageCountsDistinctMessages(t *testing.T) {
	m := startMaster(t)
	fail := func(queue, mailbox string, permanent bool) {
		m.wantStatus(201, "POST", "/v1/tasks", `{"kind": "send", "queue": "`+queue+`"}`)
		m.failNextTask(queue, "no mailbox '"+mailbox+"'", permanent)
	}
	fail("mail", "ada", true)
	fail("mail", "ada", false) // task 2 waits for a retry
	fail("mail", "ada", false)
	m.wantStatus(200, "POST", "/v1/tasks/3:cancel", `{}`) // neither dead nor retrying
	for i := range 12 {
		fail(fmt.Sprint("mail-", i), fmt.Sprint("<user", i, ">"), true)
	}

	page := m.follow(m.mustGetPage("/ui/dead"), "<bdi>no mailbox #</bdi>")
	wantAll(t, "the error's page", visibleText(page),
		"13 distinct messages in the 15 newest tasks", "Example no mailbox 'ada' 3 task 3 no mailbox '<user11>' 1 task 15",
		"Showing 1 to 10 of 13 messages", "Showing 10 of 13 dead tasks")
	if got := strings.Join(findSubmatches(page, `<tr id="t(\d+)"`), " "); got != "2 15 14 13 12 11 10 9 8 7 6" {
		t.Errorf("the retrying and the newest dead tasks are %s", got)
	}
	wantAll(t, "the next messages", visibleText(m.follow(page, "Next")), "no mailbox '<user0>' 1 task 4")

	export := m.follow(strings.ReplaceAll(m.mustGetPage("/ui/dead?queue=mail-3"), " download>", ">"), "CSV")
	if rows := strings.Count(export, "\n") - 1; rows != 1 {
		t.Errorf("the export of one queue has %d rows: %s", rows, export)
	}
}

// The events of revoked tokens must not end the search for the last writes of the others.
func TestTokenPagesFindOldWrites(t *testing.T) {
	c := &tenantCluster{keyedCluster: startKeyedCluster(t, 1), tokens: map[string]string{}}
	for name, role := range map[string]string{"admin": "admin", "old": "submit", "revoked": "submit"} {
		c.tokens[name] = c.createToken(name, role)
	}
	for _, name := range []string{"old", "revoked"} {
		for range 30 {
			c.mustSend(name, `POST /v1/tasks {"queue": "mail"}`)
		}
	}
	c.mustSend("admin", "DELETE /v1/tokens/revoked")
	if got := strings.Count(c.mustSend("admin", "GET /ui/tokens"), `"Last write"><time`); got != 2 {
		t.Errorf("%d tokens have a last write, want 2", got)
	}
	mustContain(t, "the token", c.mustSend("admin", "GET /ui/tokens/old"), "Showing only the newest events")
}
