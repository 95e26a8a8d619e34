package web_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"testing"
)

// The test serves the dashboard through a proxy that strips a path prefix, and does not tell the
// master. Every link, asset and redirect stays under the prefix.
func TestDashboardWorksUnderPathPrefix(t *testing.T) {
	m := startMaster(t)
	id := m.wantStatus(201, "POST", "/tasks", `{"queue": "a"}`).stringAt("id")
	to, _ := url.Parse("http://" + m.addr)
	proxy := httptest.NewServer(http.StripPrefix("/some/where", &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to) }}))
	defer proxy.Close()
	links := regexp.MustCompile(`<(?:a|link|script|form) [^>]*?(?:href|src|action)="([^"]*)"`)
	root := regexp.MustCompile(`<base href="([^"]*)">`)
	seen := map[string]bool{}
	pending := []string{proxy.URL + "/some/where/", proxy.URL + "/some/where/ui", proxy.URL + "/some/where/ui/tasks/" + id}
	for len(pending) > 0 {
		at := pending[0]
		pending = pending[1:]
		at, _, _ = strings.Cut(at, "#")
		if seen[at] {
			continue
		}
		seen[at] = true
		if !strings.HasPrefix(at, proxy.URL+"/some/where/") {
			t.Errorf("%s leaves the path", at)
			continue
		}
		resp, err := http.Get(at)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if strings.HasSuffix(at, "/do") {
			continue // the target of a form, which accepts no GET
		}
		if resp.StatusCode != 200 {
			t.Errorf("%s: %s", at, resp.Status)
		}
		base := root.FindSubmatch(body)
		if base == nil {
			continue
		}
		from, _ := resp.Request.URL.Parse(string(base[1]))
		for _, link := range links.FindAllSubmatch(body, -1) {
			next, err := from.Parse(strings.ReplaceAll(string(link[1]), "&amp;", "&"))
			if err != nil {
				t.Fatal(err)
			}
			if next.Host != m.addr { // the list of masters links to this address directly
				pending = append(pending, next.String())
			}
		}
	}
	if len(seen) < 20 {
		t.Errorf("only %d pages and files: %v", len(seen), seen)
	}
	for form, want := range map[string]string{
		"do?verb=queue.pause&target=a&back=/ui/queues/a": "/some/where/ui/queues/a?done=",
		"submit?queue=x&kind=k":                          "/some/where/ui/tasks/",
	} {
		path, query, _ := strings.Cut(form, "?")
		values, _ := url.ParseQuery(query)
		client := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
		resp, err := client.PostForm(proxy.URL+"/some/where/ui/"+path, withHiddenFields("/ui/"+path, values, func(page string) (int, string) { return m.visit(page, nil) }))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if at, err := resp.Location(); err != nil || !strings.HasPrefix(at.RequestURI(), want) {
			t.Errorf("%s leads to %v, %v, want %s", path, at, err, want)
		}
	}
}
