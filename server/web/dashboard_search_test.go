package web_test

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// getPageText gets a dashboard page, and returns it with HTML entities unescaped. It does not
// follow redirects.
func (m *testMaster) getPageText(path string) (status int, location, text string) {
	m.t.Helper()
	req, err := http.NewRequestWithContext(m.t.Context(), "GET", "http://"+m.addr+path, nil)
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
	return resp.StatusCode, resp.Header.Get("Location"), html.UnescapeString(string(body))
}

// mainElement returns the main element of a page, which excludes the menu.
func mainElement(page string) string {
	_, page, _ = strings.Cut(page, "<main")
	page, _, _ = strings.Cut(page, "</main>")
	return page
}

// failNextTask makes a worker take the next task of a queue and fail it.
func (m *testMaster) failNextTask(queue, errText string, permanent bool) {
	m.t.Helper()
	m.pollSeq++
	a := m.wantStatus(200, "POST", "/v1/workers/eu-1:poll", fmt.Sprintf(`{"boot_id": "b", "max": 1, "poll_seq": "%d", "queues": [{"queue": %q}], "wait": "20s"}`, m.pollSeq, queue))
	x := a.body["assignments"].([]any)[0].(map[string]any)
	disposition := `"retry_after": "3600s"`
	if permanent {
		disposition = `"permanent": true`
	}
	m.wantStatus(200, "POST", "/v1/workers/eu-1:fail", fmt.Sprintf(`{"boot_id": "b", "failure": {"task": %q, "fence": %q, "error": %q, %s}}`, x["task"], x["fence"], errText, disposition))
}

// The search box leads from an id, a name, a key, a label or an error text to the matching page.
func TestSearchLeadsToMatchingPage(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/batches", `{"batch": {"name": "Spring mailing", "request_id": "spring"}, "tasks": [{"queue": "letters"}, {"queue": "letters"}]}`)
	for range 3 {
		m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "letters", "delay": "1h", "labels": {"tenant": "7"}}`)
	}
	order := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send", "request_id": "order-7", "unique_key": "invoice/7", "labels": {"tenant": "8", "only": "here"}}`).stringAt("id")
	m.failNextTask("mail", "connect to 10.0.0.3:25: refused", true)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "resend", "unique_key": "invoice/8"}`)
	m.failNextTask("mail", "the disk is full", false)
	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "nightly", "spec": {"cron": "0 3 * * *", "task": {"queue": "reports"}}}`)

	for text, want := range map[string]string{
		"#" + order: "tasks/" + order, "#1": "tasks/1", "task 1": "tasks/1", "order-7": "tasks/" + order, "invoice/8": "tasks/7",
		"batch 1": "batches/1", "spring": "batches/1", "mailing": "batches/1", "letters": "queues/letters", "EU-1": "workers/eu-1", "worker eu-1": "workers/eu-1",
		"nightly": "schedules?show=nightly#s-nightly", "master n1": "cluster#m-n1", "tenant=7": "tasks?label=tenant%3D7", "only": "tasks?label=only%3Dhere",
		"disk is full": "tasks/7", "state=DEAD queue=mail": "tasks?queue=mail&state=DEAD",
	} {
		status, location, body := m.getPageText("/ui/find?q=" + url.QueryEscape(text))
		if status != http.StatusSeeOther || location != "../ui/"+want {
			t.Errorf("%s: got %d %s, want ui/%s\n%s", text, status, location, want, searchResultLinks(body))
		}
	}
	// The search finds an error although the IP address in its text differs.
	if status, location, body := m.getPageText("/ui/find?q=" + url.QueryEscape("connect to 10.0.0.99:25")); status != http.StatusSeeOther || !strings.HasPrefix(location, "../ui/errors/") {
		t.Errorf("an error like that of a dead task: %d %s\n%s", status, location, searchResultLinks(body))
	}
	for text, want := range map[string][]string{
		"tenant":  {"ui/tasks?label=tenant%3D7", "ui/tasks?label=tenant%3D8"},
		"send":    {"ui/tasks?kind=send", "ui/tasks?kind=resend"},
		"nothing": nil,
		"<b>x":    nil,
	} {
		status, _, body := m.getPageText("/ui/find?q=" + url.QueryEscape(text))
		if got := searchResultLinks(body); status != http.StatusOK || !equalUnordered(got, want) {
			t.Errorf("%s: got %d %v, want %v", text, status, got, want)
		}
	}
}

// searchResultLinks returns the targets of the links in a page's search results.
func searchResultLinks(page string) (out []string) {
	for _, list := range regexp.MustCompile(`(?s)<ul class="found">.*?</ul>`).FindAllString(page, -1) {
		for _, m := range regexp.MustCompile(`href="([^"]*)"`).FindAllStringSubmatch(list, -1) {
			out = append(out, m[1])
		}
	}
	return out
}

func equalUnordered(a, b []string) bool {
	slices.Sort(a)
	slices.Sort(b)
	return slices.Equal(a, b)
}

// The task list shows the number of matches in each state. It shows the error for an invalid filter
// next to the user's input.
func TestTaskListFilters(t *testing.T) {
	m := startMaster(t)
	for i := range 5 {
		m.wantStatus(201, "POST", "/v1/tasks", fmt.Sprintf(`{"queue": "mail", "kind": "send", "labels": {"tenant": "%d"}, "delay": "%ds"}`, i%2, 3600*(i%3)))
	}
	for address, want := range map[string]struct {
		rows string
		tabs string
	}{
		"":                                    {"5 4 3 2 1", "all 5, scheduled 3, ready 2"},
		"queue=mail&kind=send&label=tenant=1": {"4 2", "all 2, scheduled 1, ready 1"},
		"label=tenant%3D0&state=READY":        {"1", "all 3, scheduled 2, ready 1"},
		"state=READY&state=SCHEDULED&first=4": {"5 4", "all 2, scheduled 1, ready 1"},
		"since=1h&last=2":                     {"2 1", "all 2, scheduled 1, ready 1"},
		"until=1h":                            {"", "all 0, scheduled 0, ready 0"},
	} {
		_, _, body := m.getPageText("/ui/tasks?" + address)
		if got := strings.Join(findSubmatches(body, `<tr id="t(\d+)"`), " "); got != want.rows {
			t.Errorf("%s: got tasks %s, want %s", address, got, want.rows)
		}
		var tabs []string
		for _, tab := range regexp.MustCompile(`(all|scheduled|ready) <b>(\d+)</b>`).FindAllStringSubmatch(body, -1) {
			tabs = append(tabs, tab[1]+" "+tab[2])
		}
		if got := strings.Join(tabs, ", "); got != want.tabs {
			t.Errorf("%s: got %s, want %s", address, got, want.tabs)
		}
	}
	status, _, body := m.getPageText("/ui/tasks?" + url.Values{"queue": {"My Mail"}, "kind": {"send"}, "since": {"yesterday?"}, "label": {"=7"}}.Encode())
	for _, want := range []string{
		`value="My Mail"`, "not a valid queue name", `value="yesterday?"`, `time "yesterday?"`, `value="=7"`, "want label.KEY=VALUE", `value="send"`,
	} {
		if status != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("mistakes: %d, want %q in %s", status, want, mainElement(body))
		}
	}
	if got := len(findSubmatches(body, `(aria-invalid)`)); got != 4 { // an invalid label marks both of its fields
		t.Errorf("%d fields are at fault, want those of queue, since and label", got)
	}
	if status, location, _ := m.getPageText("/ui/tasks?state=&queue=mail&kind=&label=&label="); status != http.StatusSeeOther || location != "../ui/tasks?queue=mail" {
		t.Errorf("empty fields stay in the address: %d %s", status, location)
	}
}

func findSubmatches(text, pattern string) (out []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		out = append(out, m[1])
	}
	return out
}

// A download has the whole list, of which the page shows only the start.
func TestListsCanBeDownloaded(t *testing.T) {
	m := startMaster(t)
	var tasks []string
	for i := range 1200 {
		tasks = append(tasks, fmt.Sprintf(`{"queue": "mail", "kind": "=send", "labels": {"part": "%d"}}`, i%2))
	}
	m.wantStatus(201, "POST", "/v1/batches", `{"tasks": [`+strings.Join(tasks[:600], ",")+`]}`)
	m.wantStatus(201, "POST", "/v1/batches", `{"tasks": [`+strings.Join(tasks[600:], ",")+`]}`)
	status, _, text := m.getPageText("/ui/save/tasks.csv?label=part=1")
	rows, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(text, "\ufeff"))).ReadAll()
	if err != nil || status != http.StatusOK || len(rows) != 601 || !strings.HasPrefix(text, "\ufeffid,state,spec.queue") {
		t.Fatalf("%d, %v, %d rows: %.200s", status, err, len(rows), text)
	}
	if got := rows[1][:6]; !slices.Equal(got, []string{"1200", "READY", "mail", "'=send", "0", "part=1"}) {
		t.Errorf("the first row is %q", got)
	}
	for _, name := range []string{"tasks", "dead", "queues", "workers", "batches", "schedules", "events"} {
		status, _, text := m.getPageText("/ui/save/" + name + ".json")
		var got map[string][]map[string]any
		if err := json.Unmarshal([]byte(text), &got); err != nil || status != http.StatusOK || len(got) != 1 {
			t.Errorf("%s: %d %v %.200s", name, status, err, text)
		}
		if name == "tasks" && len(got["tasks"]) != 1200 {
			t.Errorf("%d tasks, want all 1200", len(got["tasks"]))
		}
	}
	for path, want := range map[string]int{"tasks.xml": 404, "secrets.csv": 404, "tasks.csv?queue=My+Mail": 400, "events.json?type=nonsense": 400} {
		if status, _, text := m.getPageText("/ui/save/" + path); status != want {
			t.Errorf("%s: %d, want %d: %s", path, status, want, text)
		}
	}
}

func TestSearchOnAFollowerFindsANewTask(t *testing.T) {
	masters := startMasters(t, 3)
	for range 20 {
		id := masters[0].wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail"}`).stringAt("id")
		if status, to, _ := masters[1].getPageText("/ui/find?q=%23" + id); !strings.HasSuffix(to, "tasks/"+id) {
			t.Fatalf("the search for task %s has the status %d, and leads to %q", id, status, to)
		}
	}
}
