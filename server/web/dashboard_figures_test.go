package web_test

import (
	"fmt"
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

func TestWorkerWithoutCommandHandlerRunsNoCommands(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	for kinds, want := range map[string]string{`["send"]`: "none", `["send", "command"]`: "all", `[]`: "all"} {
		worker := fmt.Sprint("w", len(kinds))
		m.wantStatus(200, "POST", "/v1/workers/"+worker+":poll", `{"boot_id": "b", "queues": [{"queue": "q"}], "max": 1, "poll_seq": "1", "wait": "0s", "kinds": `+kinds+`}`)
		mustContain(t, kinds, m.mustGetPage("/ui/workers/"+worker), "<dt>Commands</dt><dd>"+want+"</dd>")
	}
}

func TestCountsOfOneAreSingular(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/batches", `{"tasks": [{"queue": "mail", "kind": "send", "text": "x"}]}`)
	m.wantStatus(200, "POST", "/v1/workers/w:poll", `{"boot_id": "b", "queues": [{"queue": "mail"}], "max": 1, "poll_seq": "1", "wait": "0s", "kinds": ["other"]}`)
	for _, path := range []string{"", "cluster", "events", "queues/mail", "batches/1", "tasks/1", "workers/w"} {
		text := visibleText(mainElement(m.mustGetPage("/ui/" + path)))
		if got := findSubmatches(text, `(?:^|\s)(1 (?:task|queue|worker|slot|byte|line|run|attempt)s)\b`); len(got) > 0 {
			t.Errorf("%s has %q", path, got)
		}
	}
}

func TestSnoozeIsNoError(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.snoozeNewTask(`"kind": "send"`, "HOLD_QUEUE", "1")
	page := m.mustGetPage("/ui/tasks/1")
	mustContain(t, "the task", page, "has snoozed this task until", "too many requests")
	mustLack(t, "the task", page, "card failure")
	list := m.mustGetPage("/ui/tasks")
	mustContain(t, "the list", list, "snoozed: <bdi>too many requests")
	mustLack(t, "the list", list, `<small class="bad">`)
}

func TestQueueListShowsHoldsAndPauses(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.snoozeNewTask(`"concurrency_key": "acme"`, "HOLD_KEY", "1")
	mustContain(t, "a held key", m.mustGetPage("/ui/queues"), "held key: <bdi>acme</bdi>", "hold ends", `value="queue.resume"`, `value="queue.pause"`)
	m.snoozeNewTask(`"kind": "send"`, "HOLD_QUEUE", "2")
	mustContain(t, "a held queue", m.mustGetPage("/ui/queues"), "held by a handler", `value="queue.resume"`)
	m.wantStatus(200, "POST", "/v1/queues/mail:resume", `{}`)
	mustLack(t, "a resumed queue", m.mustGetPage("/ui/queues"), `value="queue.resume"`)
	m.wantStatus(200, "POST", "/v1/queues/mail:pause", `{"until": "`+time.Now().Add(150*time.Minute).Format(time.RFC3339)+`"}`)
	mustContain(t, "a timed pause", visibleText(m.mustGetPage("/ui/queues")), "paused resumes in 2 h")
}

func TestLimitsFormExplainsMistakes(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(200, "PATCH", "/v1/queues/mail", `{"rate": {"tokens": 100, "period": "1s", "burst": 20}}`)
	mustContain(t, "the queue", m.mustGetPage("/ui/queues/mail"), "100 per 1s, in bursts of up to 20")
	for _, tt := range []struct{ field, value, want string }{
		{"max_running", "many", "The limit must be a whole number"},
		{"max_running", "-1", "The limit must be a whole number"},
		{"max_running", "0", "The limit must be 1"},
		{"max_tasks", "99999999999999999999", "This number is too large."},
		{"rate", "0/s", "The number of attempts must be 1 to 1000000."},
		{"rate", "5/3d", "The period must be"},
		{"rate_per_key", "5/s burst x", "The burst must be a whole number"},
		{"rate_per_key", "5/s burst 2000000", "The burst must be 1 to 1000000."},
	} {
		form := uneditedForm(m.mustGetPage("/ui/limits/mail"))
		form.Set(tt.field, tt.value)
		_, page := m.visit("/ui/limits/mail", form)
		mustContain(t, tt.value, page, `id="wrong-`+tt.field+`"><bdi>`+tt.want)
	}
}
