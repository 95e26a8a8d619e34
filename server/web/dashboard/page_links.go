package dashboard

import (
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// pageURL returns the URL of a page with its query parameters, if there are any.
func pageURL(page string, q url.Values) string {
	if len(q) == 0 {
		return page
	}
	return page + "?" + q.Encode()
}

// takeFirst yields the first n elements of a sequence.
func takeFirst[T any](all iter.Seq[T], n int) iter.Seq[T] {
	return func(yield func(T) bool) {
		remaining := n
		for x := range all {
			remaining--
			if remaining < 0 || !yield(x) {
				return
			}
		}
	}
}

// dropEmptyParams is middleware that redirects to the same URL without its empty parameters. A form
// sends a parameter for each of its fields, and users copy the URL that they see.
func dropEmptyParams(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q, empty := url.Values{}, false
		for name, values := range r.URL.Query() {
			for _, v := range values {
				if strings.TrimSpace(v) == "" {
					empty = true
				} else {
					q.Add(name, v)
				}
			}
		}
		if empty {
			redirect(w, r, pageURL(r.URL.Path, q))
			return
		}
		next(w, r)
	}
}

// Schedules and masters have no pages of their own, so their URLs are anchors in a list.
func scheduleURL(name string) string { return "ui/schedules?show=" + name + "#s-" + name }
func masterURL(name string) string   { return "ui/cluster#m-" + name }

// unquote removes double or single quotes from a string. It returns any other string unchanged.
func unquote(s string) string {
	if text, err := strconv.Unquote(s); err == nil && s[0] == '"' {
		return text
	}
	if len(s) > 1 && s[0] == '\'' {
		return strings.Trim(s, "'")
	}
	return s
}

// taskListLink is a count that links to the tasks of one queue in one state.
type taskListLink struct {
	Queue, State string
	Count        uint64
}

func newTaskListLink(queue, state string, n uint64) taskListLink {
	return taskListLink{queue, state, n}
}
