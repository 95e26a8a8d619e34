package web_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// The test has more error groups than fit on one page.
func TestLargestErrorGroupsComeFirst(t *testing.T) {
	m := startMaster(t)
	fail := func(errText string) {
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail"}`)
		m.failNextTask("mail", errText, true)
	}
	for line := range 3 {
		fail(fmt.Sprintf("KeyError: %c\n\n  File \"/srv/billing.py\", line %d, in charge\n    rates[c]\n  File \"/v/site-packages/x.py\", line 1, in get\n    raise", 'a'+line, line))
	}
	for i := range 51 {
		fail("no " + strings.Repeat("x", i+1))
	}
	page := mainElement(m.mustGetPage("/ui/dead"))
	first, _, _ := strings.Cut(page[strings.Index(page, "<tbody>"):], "</tr>")
	mustContain(t, "the first row", first, "KeyError in charge (billing.py)", "3 tasks")
	mustContain(t, "the list", page, "Errors 1 to 50 of 52", `rel="next" href="ui/dead?from=50&sort=count"`)
	mustContain(t, "by novelty", mainElement(m.mustGetPage("/ui/dead?sort=new&from=50")), "Errors 51 to 52 of 52", "KeyError in charge")
	mustContain(t, "the error", m.mustGetPage("/"+findSubmatches(first, `href="(ui/errors/\w+)"`)[0]), "KeyError: c", "<summary>1 library frame</summary>", `id="t3"`)
}

// The test uses each button that changes tasks, both for one task and for a filter.
func TestButtonsChangeTasks(t *testing.T) {
	m := startMaster(t)
	wantField := func(id, want string, path ...string) {
		t.Helper()
		if got := m.wantStatus(200, "GET", "/v1/tasks/"+id, "").stringAt(path...); got != want {
			t.Errorf("task %s has the %v %q, want %q", id, path, got, want)
		}
	}
	confirm := func(page, verb string, texts ...string) {
		t.Helper()
		_, preview := m.pressButton(page, verb)
		mustContain(t, verb, preview, texts...)
		_, done := m.pressButton(preview, verb)
		mustContain(t, verb, done, "Done: ")
	}
	for _, tenant := range []string{"7", "7", "8"} {
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "payload": {"to": "ada@example.com"}, "labels": {"tenant": "`+tenant+`"}}`)
		m.failNextTask("mail", "refused", true)
	}
	confirm(m.mustGetPage("/ui/tasks?label=tenant%3D7&text=ada"), "filter.retry", "Retry 2 tasks?")
	wantField("2", "READY", "state")
	wantField("3", "DEAD", "state")

	status, page := m.visit("/ui/rerun/3", url.Values{"payload": {`{"to": `}})
	mustContain(t, "a broken payload", page, "not valid JSON")
	if status != http.StatusUnprocessableEntity {
		t.Errorf("a broken payload has the status %d", status)
	}
	mustContain(t, "the form", m.mustGetPage("/ui/rerun/3"), "ada@example.com")
	_, page = m.visit("/ui/rerun/3", url.Values{"payload": {`{"to": "bob@example.com"}`}, "priority": {"9"}})
	mustContain(t, "edit and rerun", page, "<h1>Task 3", "bob@example.com", "Number 1 of 3 ready tasks", "The priority is 9")
	_, page = m.visit("/ui/do", url.Values{"verb": {"task.priority"}, "target": {"3"}, "priority": {"-1"}, "back": {"/ui/tasks/3"}})
	mustContain(t, "a lower priority", page, "Number 3 of 3 ready tasks")

	for range 3 {
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "later", "delay": "1h"}`)
	}
	m.pressButton(m.mustGetPage("/ui/tasks/4"), "task.now")
	wantField("4", "READY", "state")
	confirm(m.mustGetPage("/ui/tasks?queue=later"), "filter.now", "Run 2 tasks now?")
	wantField("6", "READY", "state")
	_, page = m.visit("/ui/do", url.Values{"verb": {"filter.priority"}, "target": {"queue=later state=READY"}, "priority": {"5"}})
	m.pressButton(page, "filter.priority")
	mustContain(t, "all priorities", m.mustGetPage("/ui/tasks/5"), "The priority is 5")

	m.wantStatus(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+m.startAttempt("later", "1")+`}}`)
	_, page = m.visit("/ui/rerun/4", url.Values{"payload": {"again"}, "queue": {"later"}})
	mustContain(t, "the copy of a task that succeeded", page, "<h1>Task 7", "again")
}

func TestRerunKeepsTheOptions(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "request_id": "r", "deadline": "2h", "complete_output": true, "backoff": {"base": "7s"}, "labels": {"a": "b"}}`)
	m.wantStatus(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {`+m.startAttempt("q", "1")+`}}`)
	m.visit("/ui/rerun/1", url.Values{"payload": {"again"}, "queue": {"q"}})
	mustContain(t, "the copy", strings.ReplaceAll(m.mustGetPage("/v1/tasks/2"), " ", ""), `"deadline":"7200s"`, `"complete_output":true`, `"base":"7s"`, `"a":"b"`)
}

func TestQueueLimitsForm(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(200, "PATCH", "/v1/queues/mail", `{"max_tasks": 9, "max_running_per_key": 4}`)
	_, page := m.visit("/ui/limits/mail", url.Values{"rate": {"often"}})
	mustContain(t, "a bad rate", page, `id="wrong-rate"`)
	_, page = m.visit("/ui/limits/mail", url.Values{"max_running": {"3"}, "rate": {"10/min burst 2"}, "was_max_tasks": {"9"}})
	mustContain(t, "the queue", page, "<dt>Concurrency limit</dt><dd>3", "<dt>Concurrency limit per key</dt><dd>4", "10 per 1 min")
	if strings.Contains(page, "Maximum tasks") {
		t.Error("an emptied field has kept its setting")
	}
	mustContain(t, "the form", m.mustGetPage("/ui/limits/mail"), `value="10/1m burst 2"`)
}

// TestBackfillForm also checks that the schedule list flags a schedule whose runs fail.
func TestBackfillForm(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "nightly", "spec": {"cron": "0 3 1 1 *", "time_zone": "Asia/Tokyo", "task": {"queue": "reports", "cmd": "backup --all"}}}`)
	year := time.Now().Year()
	_, page := m.visit("/ui/backfill/nightly", url.Values{"start_time": {fmt.Sprint(year-3, "-01-01T00:00")}, "end_time": {fmt.Sprint(year-1, "-01-01T00:00")}})
	mustContain(t, "the preview", page, "Submit 2 tasks", "03:00 JST")
	m.wantStatus(404, "GET", "/v1/tasks/1", "")
	start := fmt.Sprint(year-3, "-01-01T00:00:00+09:00")
	end := fmt.Sprint(year-1, "-01-01T00:00:00+09:00")
	mustContain(t, "the preview", page, `name="previewed" value="`+start+" "+end)
	confirmed := findForm(page, `action="ui/backfill/nightly"`)
	confirmed.Set("start_time", start)
	confirmed.Set("end_time", end)
	m.visit("/ui/backfill/nightly", confirmed)
	for range 2 {
		m.failNextTask("reports", "backup: exit status 2", true)
	}
	mustContain(t, "the schedule", m.mustGetPage("/ui/schedules"), "The last 2 runs failed", "0 of 2 runs succeeded", "backup --all")
}

// An error's page leads to its dead tasks, even if all of them are in the archive.
func TestErrorPageLinksToArchivedTasks(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(200, "POST", "/v1/cluster:archive", `{"retain": "14d"}`)
	m.wantStatus(200, "PATCH", "/v1/queues/mail", `{"retain_dead_count": 0, "archive": "ARCHIVING_ALL"}`)
	var links []string
	for timeout := time.After(2 * time.Minute); len(links) == 0; { // a master that has just started does not count failures yet
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send"}`)
		m.failNextTask("mail", "KeyError: c\n\n  File \"/srv/billing.py\", line 1, in charge\n    rates[c]", true)
		select {
		case <-timeout:
			t.Fatal("the error is not listed")
		case <-time.After(500 * time.Millisecond):
		}
		links = findSubmatches(mainElement(m.mustGetPage("/ui/dead")), `href="(ui/errors/\w+)"`)
	}
	page := m.mustGetPage("/" + links[0])
	mustContain(t, "the error", page, "rates[c]")
	mustContain(t, "its tasks", m.followLink(page, "archived dead tasks"), "KeyError: c", `name="target"`)
	list := mainElement(m.mustGetPage("/ui/tasks?queue=mail&state=DEAD"))
	mustContain(t, "the list", list, ">dead</a>", "ready <b>0</b>", "Retry selected")
	if strings.Contains(list, "Retry all") {
		t.Error("the list offers a bulk retry that would change nothing")
	}
	_, page = m.visit("/ui/rerun/1", url.Values{"payload": {"corrected"}})
	mustContain(t, "a rerun from the archive", page, "corrected")
}

func TestListsShowMultiLineErrors(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/batches", `{"tasks": [{"queue": "mail"}]}`)
	m.failNextTask("mail", "ValidationError: 1 error\nzip\n  Field required\n\n  File \"/srv/mail.py\", line 1, in send\n    Address()\n    ^^^^^^^^^", true)
	for _, path := range []string{"/ui/dead", "/ui/tasks"} {
		mustContain(t, path, mainElement(m.mustGetPage(path)), "ValidationError: 1 error zip Field required<")
	}
	mustContain(t, "the task", m.mustGetPage("/ui/tasks/1"), `<span class="carets">`)
	mustContain(t, "the batches", m.mustGetPage("/ui/batches"), "finished with failures")
}

func TestSubmitFormNeedsTheSubmitRole(t *testing.T) {
	k := startKeyedCluster(t, 1)
	b := k.newBrowser(k.masters[0])
	b.logIn(k.createToken("ada", "watch"))
	if _, body := b.getPage("/ui/submit"); strings.Contains(body, `action="ui/submit"`) || !strings.Contains(body, "requires the role") {
		t.Errorf("want an explanation instead of the form: %s", mainElement(body))
	}
}
