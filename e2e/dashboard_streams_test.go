package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	cdpruntime "github.com/chromedp/cdproto/runtime"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// A browser opens at most six HTTP/1.1 connections to one host. If background tabs kept their event
// streams open, the seventh page would not load.
func TestDashboardReleasesItsStreams(t *testing.T) {
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	forward := newMasterProxy(func() *localcluster.Master { return leader })
	var opened, closed atomic.Int64
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/ui/live" {
			opened.Add(1)
			defer closed.Add(1)
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(proxy.Close)
	b := newBrowser(t, 1280, 860)
	// After each step, the visible page has a new stream, and no other page has one.
	step := func(what string, do func()) {
		t.Helper()
		before := opened.Load()
		do()
		must(t, localcluster.Poll(withTimeout(t, time.Minute), 10*time.Millisecond, "one stream after "+what, func() bool {
			return opened.Load() > before && opened.Load()-closed.Load() == 1
		}))
	}
	evaluate := func(script string) func() {
		return func() {
			evalJS[bool](b, script+"; true", func(p *cdpruntime.EvaluateParams) { p.UserGesture = new(true) })
		}
	}

	step("the first page", func() { b.open(proxy.URL + "/ui/queues") })
	for i := range 8 {
		step(fmt.Sprintf("tab %d", i), evaluate("(window.tabs ??= []).push(open(location.href))"))
	}
	mustHTTP(t, 201, "POST", "http://"+leader.HTTP+"/tasks", `{"queue": "while-hidden"}`)
	step("closing the tabs", evaluate("tabs.forEach((tab) => tab.close())"))
	b.waitForText("main", "while-hidden")
	b.checkNoErrors()
}
