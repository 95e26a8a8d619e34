package web_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// startWithWaitingTasks returns a master whose queue "mail" has a task for each reason to wait.
// Tasks 1 and 2 wait for a retry after one error, and task 3 after another.
func startWithWaitingTasks(t *testing.T) *testMaster {
	m := startMaster(t)
	for i, outcome := range []string{
		`"error": "no answer from the mail server"`,
		`"error": "no answer from the mail server"`,
		`"error": "mailbox is full"`,
		`"snooze": true, "retry_after": "3600s"`,
		`"park": {"kind": "STEP_SIGNAL", "name": "approve"}`,
	} {
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send", "backoff": {"base": "3600s", "max": "3600s"}}`)
		m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+m.startAttempt("mail", strconv.Itoa(i+1))+`, `+outcome+`}}`)
	}
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send", "delay": "168h"}`)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send", "after": ["6"]}`)
	return m
}

func TestScheduledTasksHaveAReason(t *testing.T) {
	m := startWithWaitingTasks(t)
	queue := m.wantStatus(200, "GET", "/v1/queues/mail", "")
	_, _, metrics := m.getPageText("/metrics")
	for reason, want := range map[string][]string{"retry": {"3", "2", "1"}, "snooze": {"4"}, "workflow": {"5"}, "delay": {"6"}, "parents": {"7"}} {
		var got []string
		for _, task := range m.wantStatus(200, "GET", "/v1/tasks?filter=scheduled_for%3D"+reason, "").body["tasks"].([]any) {
			task := task.(map[string]any)
			got = append(got, task["id"].(string))
			if task["scheduled_for"] != reason {
				t.Errorf("task %v is scheduled for %v, want %s", task["id"], task["scheduled_for"], reason)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("scheduled_for=%s finds %v, want %v", reason, got, want)
		}
		if got := queue.stringAt("scheduled_for", reason); got != strconv.Itoa(len(want)) {
			t.Errorf("the queue counts %q for %s, want %d", got, reason, len(want))
		}
		mustContain(t, "the metrics", metrics, fmt.Sprintf(`taskraft_queue_scheduled{queue="mail",reason=%q} %d`, reason, len(want)))
	}
	rejected := m.wantStatus(400, "GET", "/v1/tasks?filter=scheduled_for%3Dretrys", "")
	mustContain(t, "the error for a typo", rejected.stringAt("detail"), "did you mean retry?")
}

func TestDashboardSeparatesRetriesFromReminders(t *testing.T) {
	m := startWithWaitingTasks(t)
	list := m.mustGetPage("/ui/tasks?state=SCHEDULED")
	mustContain(t, "the list", list, "retrying <b>3</b>", "delayed <b>1</b>", "snoozed <b>1</b>", "suspended <b>1</b>", "retrying, due <time")
	_, preview := m.pressButton(list, "filter.now")
	mustContain(t, "the confirmation", preview, "Run 5 tasks now?", "1 delayed, 3 retrying, 1 snoozed.",
		"1 task is skipped, because it is due, but waits for other tasks.", "1 task is skipped, because it has started, waits in a workflow's step")

	var page string
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	hasRetries := func() bool {
		for _, link := range findSubmatches(m.mustGetPage("/ui/tasks/1"), `href="([^"]*)">Tasks with this error`) {
			page = m.mustGetPage("/" + link)
		}
		return strings.Contains(page, "2 retrying tasks")
	}
	if err := localcluster.Poll(ctx, 50*time.Millisecond, "the error's page lists its retries", hasRetries); err != nil {
		t.Fatalf("%v:\n%s", err, page)
	}
	_, preview = m.pressButton(page, "filter.now")
	mustContain(t, "the confirmation for one error", preview, "Run 2 tasks now?")
	m.pressButton(preview, "filter.now")
	for id, want := range map[string]string{"1": "READY", "2": "READY", "3": "SCHEDULED", "4": "SCHEDULED", "6": "SCHEDULED"} {
		if got := m.wantStatus(200, "GET", "/v1/tasks/"+id, "").stringAt("state"); got != want {
			t.Errorf("task %s is %s, want %s", id, got, want)
		}
	}
}

func TestSchedulesPageLinksToTheRest(t *testing.T) {
	m := startMaster(t)
	for i := range 51 {
		m.wantStatus(201, "POST", "/v1/schedules", fmt.Sprintf(`{"name": "digest-%03d", "spec": {"cron": "0 9 1 1 *", "task": {"kind": "digest"}}}`, i))
	}
	next := findSubmatches(m.mustGetPage("/ui/schedules"), `rel="next" href="([^"]*)"`)
	if len(next) != 1 {
		t.Fatalf("the first page has the links %q to the next", next)
	}
	mustContain(t, "the second page", m.mustGetPage("/"+next[0]), "digest-050", "Previous")
}
