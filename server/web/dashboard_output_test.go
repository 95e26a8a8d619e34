package web_test

import (
	"encoding/base64"
	"fmt"
	"html"
	"net/http"
	"strings"
	"testing"
)

// failWithOutput runs the next attempt of a task with complete output in queue q, writes the texts
// as its output, and fails the attempt. The texts alternate between standard output and standard
// error, and an empty text stands for 100 lost bytes.
func (m *testMaster) failWithOutput(number int, texts ...string) {
	m.t.Helper()
	attempt, offset := m.startAttempt("q", fmt.Sprint(number)), 0
	var chunks []string
	for i, text := range texts {
		if text == "" {
			offset += 100
			continue
		}
		chunks = append(chunks, fmt.Sprintf(`{%s, "attempt": %d, "offset": %d, "stream": %q, "data": %q, "end": %t}`,
			attempt, number, offset, []string{"STDOUT", "STDERR"}[i%2], base64.StdEncoding.EncodeToString([]byte(text)), i+1 == len(texts)))
		offset += len(text)
	}
	m.wantStatus(200, "POST", "/v1/workers/w:output", `{"boot_id": "b", "output": [`+strings.Join(chunks, ",")+`]}`)
	m.wantStatus(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+attempt+`, "error": "refused", "retry_after": "0.001s"}}`)
}

// followLink follows the first link on a page whose text matches, and returns the response body.
func (m *testMaster) followLink(page, text string) string {
	m.t.Helper()
	links := findSubmatches(page, `href="(ui/[^"]*)"[^>]*>(?:<bdi>)?`+text+`<`)
	if len(links) == 0 {
		m.t.Fatalf("no link %q on %s", text, mainElement(page))
	}
	resp, body := m.get("/" + html.UnescapeString(links[0]))
	if resp.StatusCode == http.StatusSeeOther {
		return m.mustGetPage("/" + strings.TrimLeft(resp.Header.Get("Location"), "./"))
	}
	return body
}

func TestTaskPageShowsOutputOfEachAttempt(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "max_attempts": 6, "complete_output": true}`)
	for n := 1; n <= 6; n++ {
		m.failWithOutput(n, fmt.Sprintf("try %d\n", n), "<b>\x1b[31mred\x07\n", "", "end\n")
	}
	const gap = "[100 bytes of output are missing here]"
	page := m.mustGetPage("/ui/tasks/1")
	wantAll(t, "the page", visibleText(page), "Output of attempt 6 failed on w · refused Copy Download try 6 <b>red␇ "+gap+" end", "try 2", "of which 100 are missing")
	wantAll(t, "standard error", page, `<span class="err">&lt;b&gt;red`)
	wantAll(t, "earlier attempts", visibleText(m.followLink(page, "Output of earlier attempts")), "Output of attempt 1", "try 1")
	wantAll(t, "the timeline's link", visibleText(m.followLink(page, "output")), "try 1")
	for link, want := range map[string]string{
		"Download": "try 6\n<b>\x1b[31mred\x07\n\n" + gap + "\nend\n",
		"stdout":   "try 6\n\n" + gap + "\n",
		"stderr":   "<b>\x1b[31mred\x07\n\n" + gap + "\nend\n",
	} {
		if got := m.followLink(page, link); got != want {
			t.Errorf("%s: got %q, want %q", link, got, want)
		}
	}
	for _, path := range []string{"1/x/output", "1/999999/output", "1/1/other", "9/1/output"} {
		if resp, _ := m.get("/ui/output/" + path); resp.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %s, want 404", path, resp.Status)
		}
	}
}

// The output has two pages of matches, far from both its start and its end.
func TestSearchInLongOutput(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "max_attempts": 1, "complete_output": true}`)
	filler := strings.Repeat("a row\n", 9000)
	m.failWithOutput(1, "first row\n"+filler, strings.Repeat("No such host\n", 60), filler+"last row\n")
	page := m.mustGetPage("/ui/tasks/1")
	if !strings.Contains(page, "last row") || strings.Contains(page, "No such host") {
		t.Errorf("want only the end of the output: %s", mainElement(page))
	}
	wantAll(t, "earlier output", m.followLink(page, "Earlier"), "No such host")
	page = m.followLink(page, "Beginning")
	wantAll(t, "the beginning", page, "first row")
	wantAll(t, "later output", m.followLink(page, "Later"), "No such host")

	page = m.followLink(m.mustGetPage("/ui/find?q=SUCH+host"), "Search older output")
	if strings.Contains(page, "Search older output") {
		t.Error("the search continues after its last match")
	}
	wantAll(t, "the match", m.followLink(page, "task 1"), `">`+strings.Repeat("a row\n", 5)+`</span><span class="err hit">No such host`)
}

func TestOutputNeedsTheReadRole(t *testing.T) {
	k := startKeyedCluster(t, 1)
	k.postAsRoot("/v1/tasks", `{"queue": "q", "complete_output": true}`, "id")
	_, poll := k.request(k.rootClient, k.masters[0], "", "POST", "/v1/workers/w:poll", `{"boot_id": "b", "max": 1, "poll_seq": "1", "queues": [{"queue": "q"}], "wait": "20s"}`)
	fence := findSubmatches(poll, `"fence": *"(\d+)"`)[0]
	data := base64.StdEncoding.EncodeToString([]byte("secret output\n"))
	k.postAsRoot("/v1/workers/w:output", `{"boot_id": "b", "output": [{"task": 1, "fence": "`+fence+`", "stream": "STDOUT", "data": "`+data+`"}]}`, "")
	for role, reads := range map[string]bool{"watch": false, "read": true} {
		b := k.newBrowser(k.masters[0])
		b.logIn(k.createToken(role, role))
		for _, path := range []string{"tasks/1", "tasks/1/output", "find?q=cret+outp", "output/1/" + fence + "/stdout", "output/1/" + fence + "/find?q=cret"} {
			if status, body := b.getPage("/ui/" + path); strings.Contains(body, "secret output") != reads {
				t.Errorf("%s, %s: %d, want the output in it: %v\n%s", role, path, status, reads, body)
			}
		}
	}
}

func TestSearchWarnsOfMissingOutput(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "q", "max_attempts": 1, "complete_output": true}`)
	m.failWithOutput(1, "first row\n", "", "last row\n")
	wantAll(t, "the search", m.mustGetPage("/ui/find?q=middle+row"), "has gaps, so lines may be missing")
}
