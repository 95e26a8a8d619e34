package web_test

import (
	"strings"
	"testing"
)

// Errors from two handlers are grouped separately, although Node.js gives both handlers the same
// name.
func TestInlineHandlersHaveSeparateErrorGroups(t *testing.T) {
	m := startMaster(t)
	const stack = "\n    at Task.handler (file:///srv/app.mjs:3:70)"
	m.wantStatus(201, "POST", "/v1/batches", `{"tasks": [{"queue": "q", "kind": "charge"}, {"queue": "q", "kind": "resize"}]}`)
	m.failNextTask("q", "Error: card declined"+stack, true)
	m.failNextTask("q", "Error: unsupported image format"+stack, true)
	mustContain(t, "the list", mainElement(m.mustGetPage("/ui/dead")), "card declined", "unsupported image format")
	page := m.followLink(m.mustGetPage("/ui/tasks/2"), "Tasks with this error")
	_, preview := m.pressButton(page, "filter.retry")
	mustContain(t, "the preview", preview, "Retry 1 task", `href="ui/tasks/2"`)
	var pages strings.Builder
	for _, link := range findSubmatches(mainElement(m.mustGetPage("/ui/batches/1")), `href="(ui/errors/\w+)"`) {
		pages.WriteString(mainElement(m.mustGetPage("/" + link)))
	}
	mustContain(t, "the batch's errors", pages.String(), "card declined", "unsupported image format")
}

// The way from one kind's or queue's failures to "Retry all" never takes in other tasks.
func TestErrorKeepsItsQueueAndKind(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	for _, x := range []struct {
		queue, kind string
		n           int
	}{{"q", "charge", 7}, {"q", "refund", 12}, {"q", "", 2}, {"other", "charge", 3}} {
		for range x.n {
			m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "`+x.queue+`", "kind": "`+x.kind+`"}`)
			m.failNextTask(x.queue, "the bank is closed", true)
		}
	}
	for path, want := range map[string]string{
		"/ui/kinds?queue=q&kind=charge": "7", "/ui/kinds?queue=q&kind=": "2", "/ui/queues/q": "21", "/ui/dead?queue=other": "3", "/ui/dead": "24",
	} {
		list := m.mustGetPage(path)
		for where, page := range map[string]string{"the list": list, "the error": m.follow(list, "<bdi>the bank is closed</bdi>")} {
			_, preview := m.pressButton(page, "filter.retry")
			mustContain(t, path+", "+where, preview, "Retry "+want+" tasks")
		}
	}
}
