package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	cdpruntime "github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// pageTimeout limits each operation on a page. A page that takes longer counts as hung.
const pageTimeout = time.Minute

// browser is one tab of a headless Chromium.
type browser struct {
	t   testing.TB
	ctx context.Context

	mu            sync.Mutex // guards the fields below
	pageErrors    []string   // exceptions, console errors and Content Security Policy violations
	requestURLs   []string
	receivedBytes float64
}

// newBrowser opens a tab with the given viewport size in pixels. The test's cleanup closes it.
func newBrowser(t testing.TB, width, height int, flags ...chromedp.ExecAllocatorOption) *browser {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatalf("%v: make e2e installs it", err)
	}
	opts := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.NoSandbox,
		chromedp.WindowSize(width, height), chromedp.Flag("force-device-scale-factor", "1"), chromedp.Flag("hide-scrollbars", true))
	ctx, cancel := chromedp.NewExecAllocator(withTimeout(t, 15*time.Minute), append(opts, flags...)...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	b := &browser{t: t, ctx: ctx}
	must(t, chromedp.Listen(ctx, b.recordEvent))
	b.run(
		cdpAction(network.Enable, network.EnableParams{}), cdpAction(cdplog.Enable, cdp.Empty{}),
		cdpAction(cdpruntime.Enable, cdp.Empty{}), chromedp.EmulateViewport(int64(width), int64(height)),
	)
	return b
}

func (b *browser) recordEvent(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *cdpruntime.EventExceptionThrown:
		text := e.ExceptionDetails.Text
		if x := e.ExceptionDetails.Exception; x != nil {
			text += " " + x.Description
		}
		b.pageErrors = append(b.pageErrors, "exception: "+text)
	case *cdplog.EventEntryAdded:
		// Ignore network errors, because some tests kill the master on purpose.
		if e.Entry.Level == "error" && e.Entry.Source != "network" {
			b.pageErrors = append(b.pageErrors, string(e.Entry.Source)+": "+e.Entry.Text)
		}
	case *network.EventRequestWillBeSent:
		b.requestURLs = append(b.requestURLs, e.Request.URL)
	case *network.EventDataReceived:
		b.receivedBytes += float64(e.DataLength)
	}
}

// cdpAction wraps a Chrome DevTools Protocol command as an action for browser.run.
func cdpAction[P, R any](c cdp.Command[P, R], p P) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, c, p)
		return err
	})
}

func (b *browser) run(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, pageTimeout)
	defer cancel()
	must(b.t, chromedp.Do(ctx, steps...))
}

// evalJS evaluates a JavaScript expression in the open page, and returns its value.
func evalJS[T any](b *browser, expression string, opts ...chromedp.EvaluateOption) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, pageTimeout)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, opts...))
	must(b.t, err)
	return v
}

func (b *browser) open(url string) {
	b.t.Helper()
	b.run(chromedp.Navigate(url), chromedp.WaitReady("main"))
}

// poll waits up to pageTimeout for a JavaScript expression to become true, and returns the elapsed
// time.
func (b *browser) poll(expression string) (time.Duration, error) {
	for start := time.Now(); ; sleepFor(b.t, 20*time.Millisecond) {
		// The evaluation fails during a navigation, so errors are retried.
		ok, err := chromedp.Run(b.ctx, chromedp.Evaluate[bool](expression))
		switch took := time.Since(start); {
		case err == nil && ok:
			return took, nil
		case took > pageTimeout:
			return took, errors.Join(fmt.Errorf("not within %v: %s", pageTimeout, expression), err)
		}
	}
}

func (b *browser) waitUntil(expression string) {
	b.t.Helper()
	_, err := b.poll(expression)
	must(b.t, err)
}

// waitForText waits until the element that matches selector contains text, and returns the elapsed
// time.
func (b *browser) waitForText(selector, text string) time.Duration {
	b.t.Helper()
	shown := fmt.Sprintf("(document.querySelector(%q)?.innerText ?? '')", selector)
	took, err := b.poll(shown + fmt.Sprintf(".includes(%q)", text))
	if err != nil {
		b.t.Fatalf("%s does not show %q within %v, but %q", selector, text, pageTimeout, evalJS[string](b, shown))
	}
	return took
}

// buttonJS returns a JavaScript expression for the button with the given text or ARIA label.
func buttonJS(text string) string {
	return fmt.Sprintf(`[...document.querySelectorAll("button")].find((x) => x.innerText === %q || x.ariaLabel === %[1]q)`, text)
}

// pressButton clicks the button with the given text or ARIA label.
func (b *browser) pressButton(text string) {
	b.t.Helper()
	found := evalJS[bool](b, fmt.Sprintf(`(() => {
		const button = %s;
		if (!button) return false;
		window.old = true;
		button.click();
		return true;
	})()`, buttonJS(text)))
	if !found {
		b.t.Fatalf("no button %q on %q", text, evalJS[string](b, "document.body.innerText"))
	}
}

// clickButton is like pressButton, and waits for the next page to load.
func (b *browser) clickButton(text string) {
	b.t.Helper()
	b.pressButton(text)
	b.waitForNextPage()
}

// waitForNextPage waits until a page without the mark window.old has loaded.
func (b *browser) waitForNextPage() {
	b.t.Helper()
	b.waitUntil("!window.old && document.readyState === 'complete'")
}

// goBack presses the browser's Back button, and waits for the page to load.
func (b *browser) goBack() {
	b.t.Helper()
	evalJS[bool](b, `window.old = true; addEventListener("pageshow", () => delete window.old); history.back(); true`)
	b.waitForNextPage()
}

// openLive opens a page, and waits until its event stream has delivered the means for a failover.
func (b *browser) openLive(url string) {
	b.t.Helper()
	b.open(url)
	b.waitForStream()
}

func (b *browser) waitForStream() {
	b.t.Helper()
	b.waitUntil(`"proven" in document.body.dataset`)
}

// formFields returns the fields of the first form that matches selector, as a query string.
func (b *browser) formFields(selector string) string {
	b.t.Helper()
	return evalJS[string](b, formFieldsJS(selector))
}

func formFieldsJS(selector string) string {
	return fmt.Sprintf(`[...new FormData(document.querySelector(%q))].map((field) => field.join("=")).sort().join("&")`, selector)
}

// waitForFields waits until formFields returns want.
func (b *browser) waitForFields(selector, want string) {
	b.t.Helper()
	if _, err := b.poll(formFieldsJS(selector) + " === " + jsonQuote(want)); err != nil {
		b.t.Fatalf("the form has the fields\n%s, want\n%s", b.formFields(selector), want)
	}
}

// checkAccessibility runs axe-core on the open page, and fails the test for each violation. page
// names the page in the error messages.
func (b *browser) checkAccessibility(page string) {
	b.t.Helper()
	source, err := os.ReadFile(filepath.Join(repoRoot, ".tools", "axe", "node_modules", "axe-core", "axe.min.js"))
	if err != nil {
		b.t.Fatalf("%v: make e2e installs it", err)
	}
	if !evalJS[bool](b, "'axe' in window") {
		evalJS[bool](b, string(source)+";true")
	}
	for _, f := range evalJS[[]string](b, `axe.run(document, {resultTypes: ["violations"]}).then((r) =>
		r.violations.flatMap((v) => v.nodes.map((n) => v.id + " (" + v.impact + "): " + n.target + ": " + n.failureSummary)))`, chromedp.EvalAwaitPromise) {
		b.t.Errorf("axe on %s: %s", page, f)
	}
}

// display is a screen width with a colour scheme.
type display struct {
	name, scheme string
	width        int64
}

var (
	desktop     = display{"wide", "light", 1280}
	darkDesktop = display{"dark", "dark", 1280}
	phone       = display{"narrow", "light", 390}
	darkPhone   = display{"narrow-dark", "dark", 390}
)

// checkOnDisplays checks on each display that the open page is accessible and does not overflow
// horizontally. The last display stays in effect. The page is not reloaded between displays,
// because that would compile axe-core again. If screenshotName is not empty, it is the prefix for a
// screenshot of each display.
func (b *browser) checkOnDisplays(screenshotName string, displays ...display) {
	b.t.Helper()
	page := evalJS[string](b, "location.pathname + location.search")
	for _, d := range displays {
		b.run(chromedp.EmulateViewport(d.width, 860), cdpAction(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: d.scheme}},
		}))
		b.waitUntil(fmt.Sprintf("matchMedia('(width: %dpx) and (prefers-color-scheme: %s)').matches", d.width, d.scheme))
		if overflow := evalJS[int](b, "document.documentElement.scrollWidth - innerWidth"); overflow > 0 {
			b.t.Errorf("%s is %d pixels wider than a screen of %d", page, overflow, d.width)
		}
		b.checkAccessibility(page + " (" + d.name + ")")
		if screenshotName != "" {
			b.saveScreenshot(screenshotName + "-" + d.name)
		}
	}
}

// checkNoErrors fails the test for each page error that was recorded since the previous call.
func (b *browser) checkNoErrors() {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.pageErrors {
		b.t.Error(f)
	}
	b.pageErrors = nil
}

// saveScreenshot writes a screenshot to the directory in $SCREENSHOTS. It does nothing if that
// variable is not set.
func (b *browser) saveScreenshot(name string) {
	b.t.Helper()
	dir := os.Getenv("SCREENSHOTS")
	if dir == "" {
		return
	}
	png, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	must(b.t, err)
	must(b.t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644))
}
