package web_test

import (
	"html"
	"strings"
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
