package web_test

import (
	"html"
	"slices"
	"strings"
	"testing"
	"time"
)

// awaitPage polls a page until it contains a text, and returns it.
func (m *testMaster) awaitPage(path, text string) string {
	m.t.Helper()
	for timeout := time.After(time.Minute); ; {
		page := m.mustGetPage(path)
		if strings.Contains(html.UnescapeString(page), text) {
			return page
		}
		select {
		case <-timeout:
			m.t.Fatalf("%s lacks %q: %s", path, text, page)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func TestWorkerFiguresAfterATimeout(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(200, "PATCH", "/v1/queues/mail", `{"stop_grace": "3600s"}`)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "timeout": "0.2s"}`)
	attempt := m.startAttempt("mail", "1")
	m.wantStatus(200, "POST", "/v1/workers/w:heartbeat", `{"boot_id": "b", "held": ["1"]}`)
	page := m.awaitPage("/ui/workers/w", `<span class="state stopping">`)
	mustContain(t, "the worker", page, `</progress> 100 %`)
	m.wantStatus(409, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+attempt+`, "error": "interrupted"}}`)
	mustContain(t, "the worker", m.mustGetPage("/ui/workers/w"), "1 assigned, 0 completed, 1 failed")
}

func TestEventsDescribeHoldsAndRates(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(200, "PATCH", "/v1/queues/mail", `{"rate": {"tokens": 100, "period": "1s", "burst": 20}}`)
	m.snoozeNewTask(`"concurrency_key": "acme"`, "HOLD_KEY", "1")
	m.snoozeNewTask(`"kind": "send"`, "HOLD_QUEUE", "2")
	mustContain(t, "the events", m.mustGetPage("/ui/events"), "rate=100/1s burst 20", "asked to hold its concurrency key for 1h", "asked to hold the queue for 1h")
}

// snoozeNewTask submits a task with the given JSON fields to the queue mail, and snoozes it for an
// hour with a hold.
func (m *testMaster) snoozeNewTask(fields, hold, pollSeq string) {
	m.t.Helper()
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", `+fields+`}`)
	attempt := m.startAttempt("mail", pollSeq)
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+attempt+`, "error": "too many requests", "snooze": true, "retry_after": "3600s", "hold": "`+hold+`"}}`)
}

func TestEventsShowAChangeOfLeader(t *testing.T) {
	t.Parallel()
	masters := startMasters(t, 3)
	m, next := masters[0], masters[1].cfg.Name
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail"}`)
	m.wantStatus(200, "POST", "/v1/cluster:transfer", `{"to": "`+next+`"}`)
	mustContain(t, "an idle cluster", m.awaitPage("/ui/events?type=cluster", "new leader"), `#m-`+next)

	// The change is on exactly one page, between the events before and after it.
	m = masters[1]
	m.submitMany(60, func(int) string { return `"queue": "later"` })
	var got []string
	for link := "ui/events"; link != ""; {
		_, _, body := m.getPageText("/" + link)
		got = append(got, findSubmatches(body, `title="(created|led)"`)...)
		link = strings.Join(findSubmatches(body, `rel="next" href="([^"]*)"`), "")
	}
	if want := append(slices.Repeat([]string{"created"}, 60), "led", "created"); !slices.Equal(got, want) {
		t.Errorf("got the events %v, want %v", got, want)
	}
	mustLack(t, "a queue's events", m.mustGetPage("/ui/events?queue=mail"), "new leader")
}

func TestCancellingADeadSagaIsNoManualRetry(t *testing.T) {
	m := suspendInSaga(t)
	m.wantStatus(200, "POST", "/v1/tasks/1:kill", `{}`)
	m.wantStatus(200, "POST", "/v1/tasks/1:cancel", `{}`)
	page := m.mustGetPage("/ui/tasks/1")
	mustContain(t, "the task", page, "cancelled, to run its compensations")
	mustLack(t, "the task", page, "retried manually")
	mustLack(t, "the task", page, "Manual retries")
}
