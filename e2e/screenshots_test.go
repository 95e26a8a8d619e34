//go:build screenshots

package e2e

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

var healthyFor = flag.Duration("healthy-for", 6*time.Minute, "how long the shop runs before its faulty release")

// TestTakeScreenshots writes the manual's pictures to $SCREENSHOTS. It runs the shop on a real
// cluster until the charts have a history, and then deploys the faulty release.
func TestTakeScreenshots(t *testing.T) {
	s := newStore(t)
	b := newBrowser(t, 1280, 900)
	shoot := func(name, page, text string) {
		t.Helper()
		b.openLive(s.url + "/ui/" + page)
		b.waitForText("main", text)
		b.saveScreenshot(name)
	}
	traffic := &shopTraffic{store: s, random: rand.New(rand.NewPCG(1, 2))}

	traffic.run(*healthyFor - 20*time.Second)
	order := s.post("/tasks", `{"queue": "orders", "kind": "fulfil", "unique_key": "order-1042", "payload": {"order": 1042}}`).stringField("id")
	traffic.run(20 * time.Second)
	shoot("dashboard", "", "Tasks per second")
	shoot("task", "tasks/"+order, "Waiting for the signal")

	for _, to := range []string{"full-1@example.org", "full-2@example.net"} {
		s.post("/tasks", `{"queue": "mail", "kind": "send", "payload": {"to": %q}}`, to)
	}
	s.post("/tasks", `{"queue": "reports", "cmd": "ls /backups/today", "max_attempts": 1}`)
	traffic.run(20 * time.Second)
	s.deploy("42")
	for range 3 {
		s.post("/tasks", `{"queue": "imports", "kind": "import", "max_attempts": 1, "payload": {"columns": ["sku", "price"]}}`)
	}
	traffic.run(*healthyFor / 4)
	b.run(chromedp.EmulateViewport(1280, 1080)) // so that the chart of run times fits
	shoot("queue", "queues/thumbnails", "The typical run time rose from")
	b.run(chromedp.EmulateViewport(1280, 720))
	shoot("dead", "dead?sort=new", "KeyError in convert")
	b.checkNoErrors()
}

// shopTraffic submits the shop's tasks at rates that rise and fall.
type shopTraffic struct {
	*store
	random  *rand.Rand
	elapsed time.Duration
}

func (s *shopTraffic) run(d time.Duration) {
	const interval = 130 * time.Millisecond // out of step with the samples of the charts
	tick := time.Tick(interval)
	for range d / interval {
		<-tick
		s.elapsed += interval
		var tasks []string
		// add appends one interval's tasks for a mean rate per second, which swings with a period in seconds.
		add := func(rate, period float64, task func(n int) string) {
			swing := 1 + 0.4*math.Sin(2*math.Pi*s.elapsed.Seconds()/period)
			for range int(rate*swing*interval.Seconds() + s.random.Float64()) {
				tasks = append(tasks, task(1000+s.random.IntN(9000)))
			}
		}
		add(11, 260, func(n int) string {
			return fmt.Sprintf(`{"queue": "mail", "kind": "send", "payload": {"to": "customer-%d@example.org"}}`, n)
		})
		add(6, 170, func(n int) string {
			return fmt.Sprintf(`{"queue": "thumbnails", "kind": "resize", "payload": {"photo": "products/%d.jpg", "width": 320}}`, n)
		})
		add(3, 410, func(n int) string {
			return fmt.Sprintf(`{"queue": "billing", "kind": "charge", "max_attempts": 2, "payload": {"customer": "cus_%d", "amount": %d, "currency": "EUR"}}`, n, 10+n%90)
		})
		add(0.4, 130, func(n int) string { return fmt.Sprintf(`{"queue": "reports", "cmd": "sleep %d"}`, 2+n%8) })
		add(7, 300, func(int) string { return `{"queue": "orders", "kind": "pack"}` })
		if len(tasks) > 0 {
			s.post("/v1/tasks:batch", `{"tasks": [%s]}`, strings.Join(tasks, ","))
		}
	}
}
