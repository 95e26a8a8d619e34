package web_test

import (
	"encoding/base64"
	"fmt"
	"html"
	"net/http"
	"strings"
	"testing"
)

// prints runs the next attempt of a task with complete output in queue q, and has it fail. The texts alternate
// between standard output and standard error, and an empty one stands for 100 lost bytes.
func (m *master) prints(number int, texts ...string) {
	m.t.Helper()
	attempt, offset := m.attempt("q", fmt.Sprint(number)), 0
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
	m.want(200, "POST", "/v1/workers/w:output", `{"boot_id": "b", "output": [`+strings.Join(chunks, ",")+`]}`)
	m.want(200, "POST", "/v1/workers/w:fail", `{"boot_id": "b", "failure": {`+attempt+`, "error": "refused", "retry_after": "0.001s"}}`)
}

// behindLink returns what the first link with a text leads to.
func (m *master) behindLink(page, text string) string {
	m.t.Helper()
	links := matches(page, `href="(ui/[^"]*)"[^>]*>(?:<bdi>)?`+text+`<`)
	if len(links) == 0 {
		m.t.Fatalf("no link %q on %s", text, mainOf(page))
	}
	resp, body := m.get("/" + html.UnescapeString(links[0]))
	if resp.StatusCode == http.StatusSeeOther {
		return m.page("/" + strings.TrimLeft(resp.Header.Get("Location"), "./"))
	}
	return body
}

func TestOutputOfEachAttempt(t *testing.T) {
	m := startMaster(t)
	m.want(201, "POST", "/v1/tasks", `{"queue": "q", "max_attempts": 6, "complete_output": true}`)
	for n := 1; n <= 6; n++ {
		m.prints(n, fmt.Sprintf("try %d\n", n), "<b>\x1b[31mred\x07\n", "", "end\n")
	}
	const gap = "[100 bytes of output are missing here]"
	page := m.page("/ui/tasks/1")
	wants(t, "the page", words(page), "Output of attempt 6 failed on w · refused Copy Download try 6 <b>red␇ "+gap+" end", "try 2", "of which 100 are missing")
	wants(t, "standard error", page, `<span class="err">&lt;b&gt;red`)
	wants(t, "earlier attempts", words(m.behindLink(page, "Output of earlier attempts")), "Output of attempt 1", "try 1")
	wants(t, "the timeline's link", words(m.behindLink(page, "output")), "try 1")
	for link, want := range map[string]string{
		"Download": "try 6\n<b>\x1b[31mred\x07\n\n" + gap + "\nend\n",
		"stdout":   "try 6\n\n" + gap + "\n",
		"stderr":   "<b>\x1b[31mred\x07\n\n" + gap + "\nend\n",
	} {
		if got := m.behindLink(page, link); got != want {
			t.Errorf("%s: got %q, want %q", link, got, want)
		}
	}
	for _, path := range []string{"1/x/output", "1/999999/output", "1/1/other", "9/1/output"} {
		if resp, _ := m.get("/ui/output/" + path); resp.StatusCode != http.StatusNotFound {
			t.Errorf("%s: %s, want 404", path, resp.Status)
		}
	}
}

// TestSearchInLongOutput has matches for two pages, far from both ends of the output.
func TestSearchInLongOutput(t *testing.T) {
	m := startMaster(t)
	m.want(201, "POST", "/v1/tasks", `{"queue": "q", "max_attempts": 1, "complete_output": true}`)
	filler := strings.Repeat("a row\n", 9000)
	m.prints(1, "first row\n"+filler, strings.Repeat("No such host\n", 60), filler+"last row\n")
	page := m.page("/ui/tasks/1")
	if !strings.Contains(page, "last row") || strings.Contains(page, "No such host") {
		t.Errorf("want only the end of the output: %s", mainOf(page))
	}
	wants(t, "earlier output", m.behindLink(page, "Earlier"), "No such host")
	page = m.behindLink(page, "Beginning")
	wants(t, "the beginning", page, "first row")
	wants(t, "later output", m.behindLink(page, "Later"), "No such host")

	page = m.behindLink(m.page("/ui/find?q=SUCH+host"), "Search older output")
	if strings.Contains(page, "Search older output") {
		t.Error("the search continues after its last match")
	}
	wants(t, "the match", m.behindLink(page, "task 1"), `">`+strings.Repeat("a row\n", 5)+`</span><span class="err hit">No such host`)
}

func TestOutputNeedsTheReadRole(t *testing.T) {
	k := startKeyed(t, 1)
	k.make("/v1/tasks", `{"queue": "q", "complete_output": true}`, "id")
	_, poll := k.ask(k.root, k.masters[0], "", "POST", "/v1/workers/w:poll", `{"boot_id": "b", "max": 1, "poll_seq": "1", "queues": [{"queue": "q"}], "wait": "20s"}`)
	fence := matches(poll, `"fence": *"(\d+)"`)[0]
	data := base64.StdEncoding.EncodeToString([]byte("secret output\n"))
	k.make("/v1/workers/w:output", `{"boot_id": "b", "output": [{"task": 1, "fence": "`+fence+`", "stream": "STDOUT", "data": "`+data+`"}]}`, "")
	for role, reads := range map[string]bool{"watch": false, "read": true} {
		b := k.browser(k.masters[0])
		b.logIn(k.give(role, role))
		for _, path := range []string{"tasks/1", "tasks/1/output", "find?q=cret+outp", "output/1/" + fence + "/stdout", "output/1/" + fence + "/find?q=cret"} {
			if status, body := b.see("/ui/" + path); strings.Contains(body, "secret output") != reads {
				t.Errorf("%s, %s: %d, want the output in it: %v\n%s", role, path, status, reads, body)
			}
		}
	}
}

func TestSearchWarnsOfMissingOutput(t *testing.T) {
	m := startMaster(t)
	m.want(201, "POST", "/v1/tasks", `{"queue": "q", "max_attempts": 1, "complete_output": true}`)
	m.prints(1, "first row\n", "", "last row\n")
	wants(t, "the search", m.page("/ui/find?q=middle+row"), "has gaps, so lines may be missing")
}
