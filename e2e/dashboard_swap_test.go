package e2e

import (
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
