package dashboard

import (
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// pageURL is a page's with its parameters, if it has any.
func pageURL(page string, q url.Values) string {
	if len(q) == 0 {
		return page
	}
	return page + "?" + q.Encode()
}

// takeFirst yields the first n of a sequence.
func takeFirst[T any](all iter.Seq[T], n int) iter.Seq[T] {
	return func(yield func(T) bool) {
		remaining := n
		for x := range all {
			if remaining--; remaining < 0 || !yield(x) {
				return
			}
		}
	}
}

// dropEmptyParams leads to the address without its empty parameters, which a form sends for each of its fields:
// people copy what they see.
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

// Pages of things whose addresses are not only their names.
func scheduleURL(name string) string { return "ui/schedules#s-" + name }
func masterURL(name string) string   { return "ui/cluster#m-" + name }

// unquote reads a word in double or single quotes; others stay.
func unquote(s string) string {
	if text, err := strconv.Unquote(s); err == nil && s[0] == '"' {
		return text
	}
	if len(s) > 1 && s[0] == '\'' {
		return strings.Trim(s, "'")
	}
	return s
}

// taskListLink leads to the tasks of a queue in a state.
type taskListLink struct {
	Queue, State string
	Count        uint64
}

func newTaskListLink(queue, state string, n uint64) taskListLink {
	return taskListLink{queue, state, n}
}
