package web_test

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"html"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// visit gets a page, or posts form if that is not nil, and follows redirects.
func (m *testMaster) visit(path string, form url.Values) (status int, text string) {
	m.t.Helper()
	method := http.MethodGet
	if form != nil {
		method = http.MethodPost
		form = withHiddenFields(path, form, func(page string) (int, string) { return m.visit(page, nil) })
	}
	req, err := http.NewRequestWithContext(m.t.Context(), method, "http://"+m.addr+path, strings.NewReader(form.Encode()))
	if err != nil {
		m.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		m.t.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		m.t.Fatal(err)
	}
	return resp.StatusCode, string(data)
}

var hiddenFieldPattern = regexp.MustCompile(`<input type="hidden" name="([a-z_]+)" value="([^"]*)">`)

// withHiddenFields returns a form with the fields that a browser would have from the form's page: the
// request id, and what the page shows of the target. It leaves a form with a request id unchanged.
func withHiddenFields(path string, form url.Values, getPage func(path string) (int, string)) url.Values {
	switch {
	case form.Has("intent"), strings.HasPrefix(path, "/ui/log"), path == "/ui/code":
		return form
	case path == "/ui/do":
		path = "/ui/confirm?" + form.Encode()
	case form.Has("old"):
		path += "?name=" + form.Get("name")
	}
	_, page := getPage(path)
	hidden := hiddenFields(page)
	out := maps.Clone(form)
	out.Set("intent", freshIntent())
	for _, name := range []string{"seen", "shown"} {
		if hidden.Has(name) && !form.Has(name) {
			out[name] = hidden[name]
		}
	}
	if hidden.Has("shown") && form.Has("yes") {
		out["target"] = hidden["target"]
	}
	return out
}

func freshIntent() string { return fmt.Sprint(time.Now().Unix(), ".", rand.Text()) }

func hiddenFields(page string) url.Values {
	fields := url.Values{}
	for _, f := range hiddenFieldPattern.FindAllStringSubmatch(page, -1) {
		fields.Add(f[1], html.UnescapeString(f[2]))
	}
	return fields
}

// findForm returns the hidden fields of the first form on a page that contains a text, or nil.
func findForm(page, text string) url.Values {
	for form := range strings.SplitSeq(page, "<form") {
		if form, _, isForm := strings.Cut(form, "</form>"); isForm && strings.Contains(form, text) {
			return hiddenFields(form)
		}
	}
	return nil
}

// pressButton submits the first form on a page that has a button for verb, with the form's hidden
// fields.
func (m *testMaster) pressButton(page, verb string) (status int, text string) {
	m.t.Helper()
	fields := findForm(page, `value="`+verb+`"`)
	if fields == nil {
		m.t.Fatalf("no button for %s on %s", verb, page)
	}
	fields.Set("verb", verb)
	return m.visit("/ui/do", fields)
}

func mustContain(t *testing.T, step, page string, texts ...string) {
	t.Helper()
	page = html.UnescapeString(page)
	for _, text := range texts {
		if !strings.Contains(page, text) {
			t.Fatalf("%s: no %q on %s", step, text, page[max(strings.Index(page, "<main"), 0):])
		}
	}
}

// A bulk action first previews its changes, then changes only the previewed tasks and no newer
// ones, and can be undone.
func TestBulkActionsArePreviewedAndUndoable(t *testing.T) {
	m := startMaster(t)
	for range 3 {
		m.wantStatus(201, "POST", "/tasks", `{"queue": "mail", "kind": "send"}`)
	}
	m.wantStatus(201, "POST", "/tasks", `{"queue": "mail", "kind": "send", "delay": "1h"}`)
	m.wantStatus(201, "POST", "/tasks", `{"queue": "other", "kind": "a state=READY"}`)

	_, page := m.visit("/ui/tasks?queue=mail", nil)
	status, preview := m.pressButton(page, "filter.cancel")
	mustContain(t, "the preview", preview, "Cancel 4 tasks?", `href="ui/queues/mail"`, ">ready<", ">3<", ">scheduled<", `href="ui/tasks/4"`)
	if status != http.StatusOK || strings.Contains(preview, "ui/tasks/5") {
		t.Errorf("the preview: %d %s", status, preview)
	}
	later := m.wantStatus(201, "POST", "/tasks", `{"queue": "mail", "kind": "send"}`).stringAt("id")
	_, page = m.pressButton(preview, "filter.cancel")
	mustContain(t, "after it", page, "Done: 4 tasks cancelled.", ">Undo<")
	for id, want := range map[string]string{"1": "CANCELLED", "4": "CANCELLED", "5": "READY", later: "READY"} {
		if got := m.wantStatus(200, "GET", "/v1/tasks/"+id, "").stringAt("state"); got != want {
			t.Errorf("task %s is %s, want %s", id, got, want)
		}
	}
	_, page = m.pressButton(page, "filter.retry") // the Undo button in the confirmation
	mustContain(t, "the undo", page, "Done: 4 tasks restored.")
	if got := m.wantStatus(200, "GET", "/v1/tasks/1", "").stringAt("state"); got != "READY" {
		t.Errorf("task 1 is %s after the undo", got)
	}

	_, page = m.visit("/ui/tasks?kind="+url.QueryEscape("a state=READY"), nil)
	_, preview = m.pressButton(page, "filter.cancel") // a kind is a single filter value, even if it contains spaces
	mustContain(t, "a kind with blanks", preview, "Cancel 1 task?", `href="ui/tasks/5"`)

	_, page = m.visit("/ui/queues/mail", nil)
	_, preview = m.pressButton(page, "filter.purge")
	mustContain(t, "a purge", preview, "Purge 5 tasks from the queue?")
	_, page = m.pressButton(preview, "filter.purge")
	mustContain(t, "a purge", page, "Done: 5 tasks purged.")
	_, page = m.visit("/ui/do", url.Values{"verb": {"task.cancel"}, "target": {"1", "5"}})
	mustContain(t, "a choice of which one has ended", page, "Cancel task 5?", "1 task is skipped, because it has been stopped already")
	status, page = m.visit("/ui/do", url.Values{"verb": {"task.cancel"}, "target": {"1"}})
	if status != http.StatusConflict || !strings.Contains(page, "Nothing to do") {
		t.Errorf("nothing to cancel: %d %s", status, page)
	}
}

// The preview for cancelling a large batch reports the batch's total number of tasks.
func TestCancelPreviewCountsWholeBatch(t *testing.T) {
	m := startMaster(t)
	batch, err := taskraftv1.NewBatchServiceClient(m.conn).SubmitBatch(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for range 6 {
		if err := batch.Send(&taskraftv1.SubmitBatchRequest{Tasks: slices.Repeat([]*taskraftv1.TaskSpec{{Queue: "mail"}}, 1000)}); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := batch.CloseAndRecv(); err != nil {
		t.Fatal(err)
	}
	_, page := m.visit("/ui/batches/1", nil)
	_, preview := m.pressButton(page, "batch.cancel")
	mustContain(t, "the preview", preview, "Cancel 6\u202f000 tasks of batch 1?")
}

// All dead tasks in a list are retried together, whichever fields the filter has.
func TestRetryAllThatMatch(t *testing.T) {
	m := startMaster(t)
	for _, filter := range []string{"", "&queue=mail", "&kind=send", "&queue=mail&kind=send"} {
		id := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send"}`).stringAt("id")
		m.failNextTask("mail", "no route to host", true)
		_, page := m.visit("/ui/tasks?state=DEAD"+filter, nil)
		_, preview := m.pressButton(page, "filter.retry")
		mustContain(t, "the preview for "+filter, preview, "Retry 1 task?", `href="ui/tasks/`+id+`"`)
		_, page = m.pressButton(preview, "filter.retry")
		mustContain(t, "after it", page, "Done: 1 task retried.")
		m.wantStatus(200, "POST", "/v1/tasks/"+id+":cancel", "{}")
	}
}

// The confirmation of a pause has an Undo button, which a crafted URL cannot produce.
func TestPauseCanBeUndone(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/tasks", `{"queue": "mail", "kind": "send"}`)
	_, page := m.visit("/ui/do", url.Values{"verb": {"queue.pause"}, "target": {"mail"}, "back": {"/ui/tasks"}})
	mustContain(t, "a pause", page, "Done: queue mail paused.", ">Undo<")
	_, page = m.pressButton(page, "queue.resume")
	if strings.Contains(m.wantStatus(200, "GET", "/v1/queues/mail", "").stringAt("held_by"), "paused") {
		t.Errorf("still paused: %s", page)
	}
	crafted := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"t":"Done.","u":{"verb":["queue.pause"]},"e":%d}`, time.Now().Unix()+60))
	for _, done := range []string{crafted, crafted + ".", crafted + ".AAAAAAAAAAAAAAAAAAAAAA"} {
		if strings.Contains(m.mustGetPage("/ui/tasks?done="+done), ">Undo<") {
			t.Errorf("the parameter %s makes a button", done)
		}
	}
}

// A schedule is saved only after the user has seen its fire times, and an edit preserves the fields
// that the form does not show.
func TestScheduleForm(t *testing.T) {
	m := startMaster(t)
	form := url.Values{"name": {"nightly"}, "cron": {"30 2 * * *"}, "time_zone": {"Europe/Berlin"}, "overlap": {"OVERLAP_SKIP"}, "misfire": {"MISFIRE_LAST"}, "queue": {"reports"}, "cmd": {"backup --all 'a b'"}, "kind": {""}, "payload": {""}, "do": {"save"}}
	_, page := m.visit("/ui/schedule", form)
	mustContain(t, "the first look", page, "Next runs in Europe/Berlin", ", 02:30 CE", "backup --all 'a b'</textarea>", ">Create<")
	if n := strings.Count(page, "<li><time"); n != 10 {
		t.Errorf("%d times, want 10", n)
	}
	m.wantStatus(404, "GET", "/v1/schedules/nightly", "")
	form.Set("looked", "30 2 * * * Europe/Berlin")
	_, page = m.visit("/ui/schedule", form)
	mustContain(t, "the list", page, `id="s-nightly"`, "in Europe/Berlin", ", 02:30 CE")

	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "full", "spec": {"cron": "@every 30s", "task": {"queue": "q", "kind": "k", "priority": 7, "labels": {"a": "b"}, "text": "hello"}}}`)
	_, page = m.visit("/ui/schedule?name=full", nil)
	mustContain(t, "a change", page, `value="@every 30s"`, ":30 UTC", "hello</textarea>", ">Save<")
	change := url.Values{"old": {"1"}, "name": {"full"}, "cron": {"@hourly"}, "time_zone": {""}, "overlap": {"OVERLAP_ALLOW"}, "misfire": {"MISFIRE_LAST"}, "queue": {"q"}, "cmd": {""}, "kind": {"k"}, "payload": {"hello"}, "do": {"save"}, "looked": {"@hourly "}}
	change["seen"] = hiddenFields(page)["seen"]
	_, page = m.visit("/ui/schedule", change)
	if !strings.Contains(page, `id="s-full"`) {
		t.Fatalf("not saved: %s", page)
	}
	got := m.wantStatus(200, "GET", "/v1/schedules/full", "")
	if got.stringAt("spec", "cron") != "@hourly" || got.stringAt("spec", "task", "labels", "a") != "b" || got.stringAt("spec", "task", "payload") != "aGVsbG8=" {
		t.Errorf("saved as %s", got.raw)
	}
	_, page = m.visit("/ui/schedule", change) // with the outdated version
	mustContain(t, "somebody was faster", page, "schedule full has been changed")
	form.Set("cron", "at night")
	_, page = m.visit("/ui/schedule", form)
	mustContain(t, "a wrong rule", page, `id="wrong-cron"`, `value="at night"`)
}
