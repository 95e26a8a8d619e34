package e2e

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestDashboardByName uses the dashboard over plain HTTP under a host name that is not loopback. A
// browser then sends fewer headers about the origin of a form. The test runs once directly against
// the master, and once through a proxy that serves the dashboard under a path prefix.
func TestDashboardByName(t *testing.T) {
	c := newCluster(t, "--http-host", "tasks.example")
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	_, port, _ := strings.Cut(leader.HTTP, ":")
	proxy := httptest.NewServer(http.StripPrefix("/queue", newMasterProxy(func() *localcluster.Master { return leader })))
	defer proxy.Close()
	_, proxyPort, _ := strings.Cut(strings.TrimPrefix(proxy.URL, "http://"), ":")
	for name, baseURL := range map[string]string{"own": "http://tasks.example:" + port, "proxy": "http://tasks.example:" + proxyPort + "/queue"} {
		t.Run(name, func(t *testing.T) {
			queue := "by-" + name
			mustHTTP(t, 201, "POST", "http://"+leader.HTTP+"/tasks", `{"queue": "`+queue+`"}`)
			b := newBrowser(t, 1280, 860, chromedp.Flag("host-resolver-rules", "MAP tasks.example 127.0.0.1"))
			b.open(baseURL + "/")
			b.waitUntil("document.querySelectorAll('.graph').length === 5")
			b.open(baseURL + "/ui/queues")
			b.clickButton("Pause " + queue)
			b.waitForText("#says", "paused")
			b.waitForText("#q-"+queue, "Resume")
			b.waitForStream()
			mustHTTP(t, 200, "POST", "http://"+leader.HTTP+"/v1/queues/"+queue+":resume", "")
			b.waitForText("#q-"+queue, "Pause")

			b.open(baseURL + "/ui/submit")
			b.run(chromedp.SendKeys("[name=cmd]", "echo 'from the page'"), chromedp.SendKeys("[name=delay]", "1h"))
			b.clickButton("Submit")
			b.waitForText("main", "from the page")
			b.clickButton("Cancel")
			b.clickButton("Yes, cancel")
			b.waitForText("main", "cancelled")
			b.checkNoErrors()
			b.mu.Lock()
			defer b.mu.Unlock()
			for _, r := range b.requestURLs {
				if !strings.HasPrefix(r, baseURL+"/") {
					t.Errorf("the page asked %s", r)
				}
			}

			// A form that another origin's page submits to the dashboard is rejected.
			page := "data:text/html,<main><form method=post action='" + baseURL + "/ui/do'><input name=verb value=queue.pause><input name=target value=" + queue + "><button>Send</button></form></main>"
			other := newBrowser(t, 1280, 860, chromedp.Flag("host-resolver-rules", "MAP tasks.example 127.0.0.1"))
			other.open(page)
			other.clickButton("Send")
			other.waitForText("body", "ross-origin requests are not allowed")
		})
	}
}
