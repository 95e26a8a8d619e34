package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// Two approvals look the same, so a user who aims at the first must not give the second.
func TestDashboardRejectsAReplacedButton(t *testing.T) {
	t.Parallel()
	url := "http://" + startApprovals(t).HTTP
	task := mustHTTP(t, 201, "POST", url+"/tasks", `{"queue": "orders", "kind": "gates"}`).stringField("id")
	b := newBrowser(t, 1280, 860)
	b.openLive(url + "/ui/tasks/" + task)
	b.waitForGate(1)
	b.run(chromedp.Focus(".card.signal button"))
	sendSignal(t, url, task, "approve", "grace")
	b.waitForGate(2)
	b.pressButton("Send signal")
	b.waitForText("#says", "the page had changed under this button")

	b.run(chromedp.SendKeys(".card.signal [name=payload]", `{"by": "ada"}`))
	b.clickButton("Send signal")
	b.waitForGate(3)
	sendSignal(t, url, task, "ship", "ken")
	b.waitForText("main", "passed: grace, ada, ken")
	b.checkNoErrors()
}

// pressAfterGap is a script with two parameters, a number of milliseconds and a target. One update
// removes a button, and after that time another update puts a button for the target in its place. The
// script presses the new button, and returns whether the page has let the submission pass.
const pressAfterGap = `(async (gap, target) => {
	const { detectSwaps } = await import(new URL("swaps.js", document.querySelector("script[type=module]").src));
	let now = 0;
	performance.now = () => now;
	const root = document.body.appendChild(document.createElement("div"));
	Object.assign(root.style, { position: "fixed", top: "300px", left: "300px" });
	const addButton = (target) => {
		const add = (parent, tag, properties) => parent.appendChild(Object.assign(document.createElement(tag), properties));
		const form = add(root, "form", { method: "post" });
		add(form, "input", { type: "hidden", name: "target", value: target });
		add(form, "button", { textContent: "Retry" });
	};
	addButton("1");
	detectSwaps(root, () => root.replaceChildren());
	now += gap;
	detectSwaps(root, () => addButton(target));
	let passed = false;
	root.addEventListener("submit", (event) => { passed = true; event.preventDefault(); event.stopPropagation(); });
	root.querySelector("button").click();
	return passed;
})(%d, %q)`

func TestDashboardRejectsAButtonThatFillsAGap(t *testing.T) {
	t.Parallel()
	leader, err := newCluster(t).Leader(withTimeout(t, time.Minute))
	must(t, err)
	b := newBrowser(t, 1280, 860)
	for _, c := range []struct {
		name, target string
		gap          time.Duration
		want         bool
	}{
		{"another task's button, soon", "2", 300 * time.Millisecond, false},
		{"another task's button, later", "2", 2 * time.Second, true},
		{"the same task's button, soon", "1", 300 * time.Millisecond, true},
	} {
		b.open("http://" + leader.HTTP + "/ui/tasks")
		if got := evalJS[bool](b, fmt.Sprintf(pressAfterGap, c.gap.Milliseconds(), c.target), chromedp.EvalAwaitPromise); got != c.want {
			t.Errorf("%s: the submission passed: %v, want %v", c.name, got, c.want)
		}
	}
	b.checkNoErrors()
}

func TestDashboardConfirmationAfterBackDoesWhatItShows(t *testing.T) {
	t.Parallel()
	leader, err := newCluster(t).Leader(withTimeout(t, time.Minute))
	must(t, err)
	url := "http://" + leader.HTTP
	submit := func(count int) {
		for range count {
			mustHTTP(t, 201, "POST", url+"/tasks", `{"queue": "mail"}`)
		}
	}
	submit(3)
	b := newBrowser(t, 1280, 860)
	b.openLive(url + "/ui/tasks?queue=mail")
	b.clickButton("Cancel all that match")
	b.clickButton("Cancel all")
	b.waitForText("body", "Done: 3 tasks cancelled")
	submit(2)
	b.goBack()
	b.waitForText("body", "Cancel 2 tasks?")
	b.clickButton("Cancel all")
	b.waitForText("body", "Done: 2 tasks cancelled")
	b.checkNoErrors()
}
