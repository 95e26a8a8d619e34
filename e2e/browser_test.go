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

// pageTimeout is how long a page may take for anything before it counts as hung.
const pageTimeout = time.Minute

// browser is one tab of a Chromium without a window.
type browser struct {
	t   testing.TB
	ctx context.Context

	mu            sync.Mutex // guards the rest
	pageErrors    []string   // exceptions, errors of the console, violations of the policy
	requestURLs   []string   // addresses
	receivedBytes float64    // transferred
}

// newBrowser opens a tab of a size; the test's clean-up closes it.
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
		// Errors about a master that is gone are here, too; some tests are about that.
		if e.Entry.Level == "error" && e.Entry.Source != "network" {
			b.pageErrors = append(b.pageErrors, string(e.Entry.Source)+": "+e.Entry.Text)
		}
	case *network.EventRequestWillBeSent:
		b.requestURLs = append(b.requestURLs, e.Request.URL)
	case *network.EventDataReceived:
		b.receivedBytes += float64(e.DataLength)
	}
}

// cdpAction is a command of the protocol as a step.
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

// evalJS returns what an expression is on the page.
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

// poll waits until an expression is true, and returns how long that took.
func (b *browser) poll(expression string) (time.Duration, error) {
	for start := time.Now(); ; sleepFor(b.t, 20*time.Millisecond) {
		// While a page gives way to the next there is nothing to ask.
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

// waitForText waits until an element holds a text, and returns how long that took.
func (b *browser) waitForText(selector, text string) time.Duration {
	b.t.Helper()
	shown := fmt.Sprintf("(document.querySelector(%q)?.innerText ?? '')", selector)
	took, err := b.poll(shown + fmt.Sprintf(".includes(%q)", text))
	if err != nil {
		b.t.Fatalf("%s does not show %q within %v, but %q", selector, text, pageTimeout, evalJS[string](b, shown))
	}
	return took
}

// clickButton clicks a button by its text and waits for the page that follows.
func (b *browser) clickButton(text string) {
	b.t.Helper()
	found := evalJS[bool](b, fmt.Sprintf(`(() => {
		const button = [...document.querySelectorAll("button")].find((x) => x.innerText === %q || x.ariaLabel === %q);
		if (!button) return false;
		window.old = true;
		button.click();
		return true;
	})()`, text, text))
	if !found {
		b.t.Fatalf("no button %q on %q", text, evalJS[string](b, "document.body.innerText"))
	}
	b.waitUntil("!window.old && document.readyState === 'complete'")
}

// checkAccessibility runs axe-core on the page and wants no violation.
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

// checkOnDisplays audits the open page on each display, wants it to fit, and stays on the last one. The page is not loaded
// again, which would also compile axe-core again. picture names the screenshots, if there are to be any.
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

// checkNoErrors wants no exception, error or violation so far.
func (b *browser) checkNoErrors() {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.pageErrors {
		b.t.Error(f)
	}
	b.pageErrors = nil
}

// saveScreenshot writes a screenshot to the directory that SCREENSHOTS names, if it is set.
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
