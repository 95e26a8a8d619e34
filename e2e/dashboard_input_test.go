package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/worker"
)

// startApprovals starts a cluster whose worker runs the workflow "gates". It waits for the signal
// "approve" twice, and then for "ship". The function returns the leader.
func startApprovals(t *testing.T) *localcluster.Master {
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	cfg := worker.DefaultConfig()
	cfg.Masters, cfg.ID = c.Addrs(), "approvals"
	cfg.Queues = []worker.Queue{{Name: "orders"}}
	cfg.Handlers = map[string]worker.Handler{"gates": worker.Workflow(func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
		var values []string
		for i, name := range []string{"approve", "approve", "ship"} {
			if err := runSimulatedStep(ctx, fmt.Sprintf("reach gate %d", i+1), 0); err != nil {
				return worker.Result{}, err
			}
			value, err := worker.WaitSignal[struct{ By string }](ctx, name, time.Hour)
			if err != nil {
				return worker.Result{}, err
			}
			values = append(values, value.By)
		}
		return worker.Result{Data: []byte("passed: " + strings.Join(values, ", "))}, nil
	})}
	done := make(chan error, 1)
	go func() { done <- worker.Run(t.Context(), cfg) }()
	t.Cleanup(func() { must(t, <-done) })
	return leader
}

// waitForGate waits until the page of a "gates" workflow offers the signal of a gate.
func (b *browser) waitForGate(gate int) {
	b.t.Helper()
	b.waitUntil(fmt.Sprintf(`document.querySelector("main").innerText.includes("reach gate %d") && !!document.querySelector("main .card.signal")`, gate))
}

func sendSignal(t *testing.T, url, task, name, by string) {
	t.Helper()
	mustHTTP(t, 200, "POST", url+"/v1/tasks/"+task+":signal", fmt.Sprintf(`{"name": %q, "payload": {"by": %q}}`, name, by))
}

// A refresh changes the page around a form with input, and leaves that form's fields alone.
func TestDashboardRefreshKeepsTypedInput(t *testing.T) {
	t.Parallel()
	url := "http://" + startApprovals(t).HTTP
	task := mustHTTP(t, 201, "POST", url+"/tasks", `{"queue": "orders", "kind": "gates"}`).stringField("id")
	b := newBrowser(t, 1280, 860)
	b.openLive(url + "/ui/tasks/" + task)
	b.waitForGate(1)
	b.run(chromedp.SendKeys(".card.signal [name=payload]", `{"by": "ada"}`))
	typed := b.formFields(".card.signal")

	sendSignal(t, url, task, "approve", "grace")
	b.waitForText("main", "reach gate 2")
	b.waitForFields(".card.signal", typed)
	if !evalJS[bool](b, `document.activeElement.value === '{"by": "ada"}'`) {
		t.Error("the field has lost the focus")
	}

	sendSignal(t, url, task, "approve", "linus")
	b.waitForGate(3)
	b.waitForFields(".leftover form", typed)
	if fields := b.formFields("main .card.signal"); strings.Contains(fields, "ada") {
		t.Errorf("the input has moved into the form of another signal: %s", fields)
	}
	b.checkAccessibility("input that has lost its form")
	b.clickButton("Send signal")
	b.waitForText("body", "Nothing was done")
	sendSignal(t, url, task, "ship", "ken")
	b.open(url + "/ui/tasks/" + task)
	b.waitForText("main", "passed: grace, linus, ken")
	b.checkNoErrors()
}

func TestDashboardBackKeepsSelectionAndIntent(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	url := "http://" + leader.HTTP
	submit := func() string { return mustHTTP(t, 201, "POST", url+"/tasks", `{"queue": "mail"}`).stringField("id") }
	ids := []string{submit(), submit(), submit(), submit()}
	b := newBrowser(t, 1280, 860)
	b.openLive(url + "/ui/tasks")
	b.pressButton("Cancel selected")
	b.waitForText("#says", "Select at least one task first")
	if !evalJS[bool](b, "window.old") {
		t.Error("a button that has nothing to act on has left the page")
	}

	b.run(chromedp.Click("#t"+ids[2]+" [type=checkbox]"), chromedp.Click("#t"+ids[1]+" [type=checkbox]"))
	b.clickLink("#t"+ids[1], ids[1])
	submit()
	b.goBack()
	b.waitForStream()
	b.waitForText("#held", "2 selected")
	if got := evalJS[[]string](b, `[...document.querySelectorAll("[name=target]:checked")].map((x) => x.value)`); !slices.Equal(got, []string{ids[2], ids[1]}) {
		t.Errorf("the tasks %v are selected after Back, want %s and %s", got, ids[2], ids[1])
	}

	b.open(url + "/ui/submit")
	b.run(chromedp.SendKeys("[name=queue]", "once"), chromedp.SendKeys("[name=cmd]", "true"))
	sent := b.formFields("main form")
	b.clickButton("Submit")
	b.goBack()
	b.waitForFields("main form", sent)
	b.clickButton("Submit")
	if n := countTasks(t, url, "once"); n != 1 {
		t.Errorf("Back and Submit have made %d tasks", n)
	}
	b.checkNoErrors()
}

// slowLink is a proxy that delays each response by 250 ms. It forwards a POST even if the browser
// abandons it, as a network does.
type slowLink struct {
	forward http.Handler
	// holdsNextPost makes the response to the next POST wait until the browser abandons it, so that
	// a second click finds the old page also on a busy machine.
	holdsNextPost atomic.Bool
	posts         atomic.Int64 // the POST requests that the master has answered
}

func (l *slowLink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodPost && l.holdsNextPost.Swap(false) {
		l.forward.ServeHTTP(httptest.NewRecorder(), r.WithContext(context.WithoutCancel(r.Context())))
		l.posts.Add(1)
		<-r.Context().Done()
		return
	}
	simulateWork(r.Context(), 250*time.Millisecond)
	l.forward.ServeHTTP(w, r)
	if r.Method == http.MethodPost {
		l.posts.Add(1)
	}
}

func TestDashboardDoubleClickActsOnce(t *testing.T) {
	t.Parallel()
	leader := startApprovals(t)
	url := "http://" + leader.HTTP
	link := &slowLink{forward: newMasterProxy(func() *localcluster.Master { return leader })}
	slow := serveUntilCleanup(t, link) + "/ui/"
	b := newBrowser(t, 1280, 860)
	// A page probes its master before it posts, and clicks during that probe cause only one request.
	const gap = 2 * time.Second
	// doubleClick clicks a button, and after a gap whichever button has its text by then.
	doubleClick := func(text string) {
		t.Helper()
		want := link.posts.Load() + 2
		link.holdsNextPost.Store(true)
		evalJS[bool](b, fmt.Sprintf("window.old = true; %s.click(); setTimeout(() => %[1]s.click(), %d); true", buttonJS(text), gap.Milliseconds()))
		must(t, localcluster.Poll(withTimeout(t, time.Minute), 10*time.Millisecond, "both requests of "+text, func() bool { return link.posts.Load() == want }))
		b.waitForNextPage()
	}
	checkTasks := func(what, queue string, want int) {
		t.Helper()
		if got := countTasks(t, url, queue); got != want {
			t.Errorf("after a double click on %s, there are %d tasks, want %d", what, got, want)
		}
		if evalJS[bool](b, `!!document.querySelector("main .note.bad, #says .note.bad")`) {
			t.Errorf("a double click on %s ends in an error: %s", what, evalJS[string](b, "document.body.innerText"))
		}
	}

	b.openLive(slow + "submit")
	b.run(chromedp.SendKeys("[name=queue]", "orders"), chromedp.SendKeys("[name=kind]", "gates"))
	doubleClick("Submit")
	checkTasks("Submit", "orders", 1)

	// The gap is long enough for the workflow to reach its next gate, and for the page to hear of that.
	task := evalJS[string](b, `location.pathname.split("/").at(-1)`)
	b.waitForGate(1)
	b.run(chromedp.SendKeys(".card.signal [name=payload]", `{"by": "ada"}`))
	doubleClick("Send signal")
	b.waitForGate(2)
	doubleClick("Send signal") // without input, which would keep the form by itself
	b.waitForGate(3)
	// The second click can also arrive after the next page has loaded.
	if evalJS[bool](b, buttonJS("Send signal")+`.dispatchEvent(new MouseEvent("click", {bubbles: true, cancelable: true, detail: 2}))`) {
		t.Error("the second half of a double click has pressed a button of the next page")
	}
	sendSignal(t, url, task, "ship", "ken")
	b.waitForText("main", "passed: ada, , ken")

	b.openLive(slow + "rerun/" + task)
	doubleClick("Rerun")
	checkTasks("Rerun", "orders", 2)

	mustHTTP(t, 201, "POST", url+"/v1/schedules", `{"name": "yearly", "spec": {"cron": "0 0 1 1 *", "overlap": "ALLOW", "task": {"queue": "runs"}}}`)
	b.openLive(slow + "schedules")
	doubleClick("Run now: yearly")
	checkTasks("Run now", "runs", 1)

	b.openLive(slow + "backfill/yearly")
	b.run(chromedp.SetValue("[name=start_time]", "2024-06-01T00:00"), chromedp.SetValue("[name=end_time]", "2026-06-01T00:00"))
	b.clickButton("Preview")
	doubleClick("Submit 2 tasks")
	checkTasks("a backfill", "runs", 3)
	b.checkNoErrors()
}
