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
