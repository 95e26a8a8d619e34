package dashboard

import (
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// A page never cuts a list silently. A list that it holds in full gets a listRange, a list that
// the API pages gets a cursorLinks, and the beginning of a list that another page has gets a
// listExcerpt. Each type has a template in pages/lists.html.

// listRange is the part of a list that a page shows, with links to the other parts.
type listRange struct {
	Noun           string // what the list contains, in the plural
	From, To, All  int    // From and To count from 1, and include both ends
	Previous, Next string // the URLs of the adjacent parts, or ""
}

// Partial reports whether the list has more items than the page shows.
func (l listRange) Partial() bool { return l.From > 1 || l.To < l.All }

// listPaging selects a part of a list, and knows the URLs of the other parts.
type listPaging struct {
	offset, size int
	page         string
	query        url.Values // the parameters that every link keeps
	anchor       string     // the fragment of every link, with its "#", or ""
}

// newListPaging returns the paging that a request selects with its parameter "from". The links keep
// the request's parameters that are named in keep.
func newListPaging(r *http.Request, size int, keep ...string) listPaging {
	q := r.URL.Query()
	offset, _ := strconv.Atoi(q.Get("from")) // an invalid value selects the first page
	p := listPaging{offset: max(offset, 0), size: size, page: strings.TrimPrefix(r.URL.EscapedPath(), "/"), query: url.Values{}}
	for _, name := range keep {
		if q.Get(name) != "" {
			p.query.Set(name, q.Get(name))
		}
	}
	return p
}

func (p listPaging) link(offset int) string {
	q := url.Values{}
	maps.Copy(q, p.query)
	if offset > 0 {
		q.Set("from", strconv.Itoa(offset))
	}
	return pageURL(p.page, q) + p.anchor
}

// paginate returns the part of a list that p selects, or the last part if the list has become too
// short for that. The caller must sort the whole list first.
func paginate[T any](all []T, p listPaging, noun string) ([]T, listRange) {
	offset := p.offset
	if offset >= len(all) {
		offset = max(len(all)-1, 0) / p.size * p.size
	}
	end := min(offset+p.size, len(all))
	l := listRange{Noun: noun, From: offset + 1, To: end, All: len(all)}
	if offset > 0 {
		l.Previous = p.link(offset - p.size)
	}
	if end < len(all) {
		l.Next = p.link(end)
	}
	return all[offset:end], l
}

// cursorLinks has the URLs of the first and the next page of a list that the API pages. Each is ""
// if the request is for the first page, or if there is no next page.
type cursorLinks struct{ First, Next string }

// newCursorLinks returns the links for a request, whose parameter "page" is its page token. The
// links keep the parameters in filter.
func newCursorLinks(r *http.Request, filter url.Values, nextToken string) (l cursorLinks) {
	page := strings.TrimPrefix(r.URL.EscapedPath(), "/")
	if r.URL.Query().Get("page") != "" {
		l.First = pageURL(page, filter)
	}
	if nextToken != "" {
		next := url.Values{"page": {nextToken}}
		maps.Copy(next, filter)
		l.Next = pageURL(page, next)
	}
	return l
}

// listExcerpt tells that a page shows only the beginning of a list.
type listExcerpt struct {
	Noun       string // what the list contains, in the plural
	Shown, All int
	To         string // the URL of the whole list; "" if the page links to it in another way
}

// readAllPages returns the items of all pages of an API's list. read returns the items of the page
// with a token, and the next token.
func readAllPages[T any](read func(token string) ([]T, string, error)) (all []T, err error) {
	for token := ""; ; {
		items, next, err := read(token)
		all = append(all, items...)
		if err != nil || next == "" {
			return all, err
		}
		token = next
	}
}
