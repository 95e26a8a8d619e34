package e2e

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/taskraft/taskraft/lab/localcluster"
)

const payloadJS = `document.querySelector("[name=payload]")`

// recordArrivalJS runs in every new document. It records in localStorage whether the user could see
// a login form or an empty payload. On each page that waits for input, it types one "+".
const recordArrivalJS = `new MutationObserver(() => {
	const isShown = (x) => x?.checkVisibility({ visibilityProperty: true });
	if (isShown(document.querySelector("[name=code]"))) localStorage.fault = "a login form";
	const payload = ` + payloadJS + `;
	if (isShown(payload) && !payload.value) localStorage.fault = "an empty form";
}).observe(document, { childList: true, subtree: true, attributes: true });
document.addEventListener("readystatechange", () => {
	if (document.readyState === "interactive") document.body.dispatchEvent(new KeyboardEvent("keydown", { key: "+", bubbles: true }));
});`

func TestDashboardHandoverKeepsTheUserTyping(t *testing.T) {
	c, key, _ := startDashboardWithKey(t)
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	m := followers[0]
	b := newTrustingBrowser(t, 1280, 860)
	b.open(dashboardURL(m) + "submit")
	code, _, _ := strings.Cut(mustRunCLI(t, c, "ui", "--code", "--http", m.HTTP, "--cluster-key-file", key), "\n")
	b.logIn(code)
	b.waitUntil("document.body.dataset.tickets === '2'")
	b.run(cdpAction(page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: recordArrivalJS}))
	b.run(chromedp.SendKeys("[name=payload]", "[]"))
	const buttonTopJS = `document.querySelector("main form button").getBoundingClientRect().top`
	top := evalJS[float64](b, buttonTopJS)
	evalJS[bool](b, `const payload = `+payloadJS+`;
		payload.setSelectionRange(1, 1);
		window.typist = setInterval(() => document.execCommand("insertText", false, "a"), 100);
		true`)

	must(t, m.Kill())
	b.waitForText("#says", "You can keep typing")
	if got := evalJS[float64](b, buttonTopJS); got != top {
		t.Errorf("the notes have moved a button from %v to %v", top, got)
	}
	b.checkAccessibility("a page that waits for a pause")
	b.saveScreenshot("typing")
	typed := evalJS[string](b, "clearInterval(typist); payload.value")
	b.waitForText("#says", m.Name+" was lost")
	b.waitUntil("document.activeElement === " + payloadJS)
	b.run(chromedp.KeyEvent("z"))
	// One "+" was typed on the page that logs in, and one on the form before it had its input.
	if got, want := evalJS[string](b, payloadJS+".value"), strings.TrimSuffix(typed, "]")+"++z]"; got != want {
		t.Errorf("the payload is %q, want %q", got, want)
	}
	if fault := evalJS[string](b, `localStorage.fault ?? ""`); fault != "" {
		t.Errorf("the handover has shown %s", fault)
	}
	b.checkNoErrors()
}

// A killed master drops new requests for some milliseconds before its event streams close.
func TestDashboardKeepsAFormThatItsMasterDrops(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	var isDropping atomic.Bool
	forward := newMasterProxy(func() *localcluster.Master { return leader })
	proxy := serveUntilCleanup(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isDropping.Load() {
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	b := newBrowser(t, 1280, 860)
	b.openLive(proxy + "/ui/submit")
	b.run(chromedp.SendKeys("[name=kind]", "typed"))
	isDropping.Store(true)
	b.run(chromedp.Click(`nav a[href="ui/queues"]`))
	b.waitForText("#says", "The link will open as soon as")
	b.pressButton("Submit")
	b.waitForText("#says", "will be sent as soon as")
	isDropping.Store(false)
	b.waitForText("h1", "Task ")
	if n := countTasks(t, proxy, "default"); n != 1 {
		t.Errorf("one press has submitted %d tasks", n)
	}

	// Without a proxy, a link opens on another master.
	b.openLive("http://" + leader.HTTP + "/ui/submit")
	b.run(chromedp.SendKeys("[name=kind]", "typed"))
	must(t, leader.Process().Freeze())
	defer func() { must(t, leader.Process().Thaw()) }()
	b.run(chromedp.Click(`nav a[href="ui/queues"]`))
	b.waitForText("h1", "Queues")
	b.checkNoErrors()
}
