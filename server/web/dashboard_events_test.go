package web_test

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// Paging from the newest event to the oldest lists every event exactly once.
func TestEventPagesListEachEventOnce(t *testing.T) {
	checkEventPages(t, startMaster(t))
}

// Paging also works in a restored cluster, whose event cursors identify the restore.
func TestEventPagesAfterRestore(t *testing.T) {
	m := startMaster(t)
	var file bytes.Buffer
	if _, err := m.node.Backup(t.Context(), 0, &file); err != nil {
		t.Fatal(err)
	}
	if _, err := m.node.Restore(t.Context(), &file); err != nil {
		t.Fatal(err)
	}
	checkEventPages(t, m)
}

func checkEventPages(t *testing.T, m *testMaster) {
	t.Helper()
	var last any
	for i := range 90 {
		last = m.wantStatus(201, "POST", "/v1/tasks", fmt.Sprintf(`{"queue": "q%d"}`, i%3)).body["id"]
	}
	m.wantStatus(200, "POST", "/v1/queues/q1:pause", "{}")
	m.failNextTask("q2", "no route to host", true)
	var want []string
	for _, e := range m.wantStatus(200, "GET", "/v1/events?page_size=1000", "").body["events"].([]any) {
		want = append(want, e.(map[string]any)["cursor"].(string))
	}
	slices.Reverse(want)
	var got []string
	for next := "ui/events"; next != ""; {
		status, _, body := m.getPageText("/" + next)
		if status != http.StatusOK || len(got) > len(want) {
			t.Fatalf("%s: %d, after %d events", next, status, len(got))
		}
		got = append(got, findSubmatches(body, `<tr id="e-([\d.]+)"`)...)
		next = strings.Join(findSubmatches(body, `rel="next" href="([^"]*)"`), "")
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %d events %v, want %d %v", len(got), got, len(want), want)
	}
	for filter, want := range map[string]string{
		"type=queue_paused": "queue paused", "type=trouble": "dead", "worker=eu-1&type=assigned": "started", fmt.Sprintf("task=%v&type=created", last): "submitted",
		"queue=q1&type=people": "queue paused", "by=worker:eu-1&type=dead": "dead",
	} {
		_, _, body := m.getPageText("/ui/events?" + filter)
		if got := findSubmatches(body, `<td data-th="Event"><span class="state \w+" title="\w+">([^<]*)<`); !slices.Equal(got, []string{want}) {
			t.Errorf("%s: got %v, want %s", filter, got, want)
		}
	}
	if _, _, body := m.getPageText("/ui/events?until=1h"); len(findSubmatches(body, `<tr id="(e-)`)) > 0 {
		t.Errorf("there are events of an hour ago: %s", body)
	}
	_, _, body := m.getPageText("/ui/events?task=x&queue=My+Mail&until=soon&type=nonsense")
	for _, want := range []string{`value="x"`, "enter a number", `value="My Mail"`, `value="soon"`} {
		if !strings.Contains(body, want) {
			t.Errorf("mistakes: want %q in %s", want, body)
		}
	}
}

// The test opens one page of each kind, and follows every link on it.
func TestLinksOnEveryPageKindWork(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/batches", `{"batch": {"name": "album", "follow_up": [{"queue": "mail", "kind": "tell"}], "on_success": [{"kind": "frame"}]}, "tasks": [{"queue": "photos"}, {"queue": "photos", "kind": "print"}]}`)
	m.failNextTask("photos", "no paper: tray 3", true)
	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "nightly", "spec": {"cron": "0 3 * * *", "task": {"queue": "reports"}}}`)
	m.wantStatus(200, "POST", "/v1/schedules/nightly:trigger", "{}")
	broadcast := m.wantStatus(201, "POST", "/v1/tasks", `{"kind": "reload", "broadcast": {"late_joiners": true, "selector": {"role": "web"}}}`).stringAt("id")
	for path, wants := range map[string][]string{
		"/ui/batches":                 {"album", "50 %"},
		"/ui/batches/1":               {"album", "1 of 2 tasks have finished", "no paper: tray #", "when all tasks have finished", "when all tasks have succeeded"},
		"/ui/workers":                 {"eu-1", "photos"},
		"/ui/workers/eu-1":            {"Running tasks", "Recent attempts", "no paper: tray 3", "worker.drain", "worker.remove"},
		"/ui/events":                  {"nightly", "eu-1"},
		"/ui/broadcasts":              {"role=web", "reload"},
		"/ui/broadcasts/" + broadcast: {"0 of 0 workers have acknowledged"},
		"/ui/queues/photos":           {"eu-1"},
		"/ui/queues":                  {"ui/tasks?queue=photos&state=DEAD"},
		"/ui/find":                    {"What you can search for"},
	} {
		status, _, body := m.getPageText(path)
		for _, want := range wants {
			if status != http.StatusOK || !strings.Contains(body, want) {
				t.Errorf("%s: %d, want %q in %s", path, status, want, mainElement(body))
			}
		}
		for _, link := range findSubmatches(body, `href="(ui/[^"#]*)`) {
			if status, _, text := m.getPageText("/" + link); status != http.StatusOK {
				t.Errorf("%s: the link %s leads to %d: %s", path, link, status, mainElement(text))
			}
		}
	}
	for _, path := range []string{"/ui/batches/99", "/ui/batches/x", "/ui/workers/nobody", "/ui/broadcasts/1", "/ui/tokens/nobody"} {
		if status, _, body := m.getPageText(path); status < 400 || status >= 500 || !strings.Contains(body, `role="alert"`) {
			t.Errorf("%s: %d %s", path, status, mainElement(body))
		}
	}
}
