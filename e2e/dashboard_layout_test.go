package e2e

import (
	"fmt"
	"strings"
	"testing"
)

// Long names neither push a table's buttons out of sight, nor run into the next cell.
func TestDashboardLayoutWithLongNames(t *testing.T) {
	t.Parallel()
	c := newOnCallCluster(t)
	queue := "customer-notifications-" + strings.Repeat("w", 41)
	c.fail(queue, `"concurrency_key": "`+strings.Repeat("tenant-", 12)+`"`, `"snooze": true, "retry_after": "3600s", "hold": "HOLD_KEY"`)
	c.fail("mail", `"kind": "send"`, `"error": "slow down", "snooze": true, "retry_after": "3600s", "hold": "HOLD_QUEUE"`)
	mustHTTP(t, 201, "POST", c.url+"/v1/tasks", `{"queue": "`+queue+`"}`)
	mustHTTP(t, 201, "POST", c.url+"/v1/tasks", `{"queue": "mail", "kind": "reload", "broadcast": {"late_joiners": true, "selector": {"role": "web"}}}`)
	for i := range 12 {
		mustHTTP(t, 201, "POST", c.url+"/v1/schedules", fmt.Sprintf(`{"name": "s%02d", "spec": {"cron": "@yearly", "end_time": "2020-01-01T00:00:00Z", "task": {"queue": "mail"}}}`, i))
	}

	b := newBrowser(t, 1280, 860)
	b.open(c.url + "/ui/queues")
	b.checkOnDisplays("layout-queues", phone, darkDesktop, desktop)
	if hidden := evalJS[int](b, `[...document.querySelectorAll(".scroll")].reduce((sum, x) => sum + x.scrollWidth - x.clientWidth, 0)`); hidden > 0 {
		t.Errorf("%d pixels of the list of queues are out of sight", hidden)
	}

	b.open(c.url + "/ui/broadcasts")
	b.checkOnDisplays("layout-broadcasts", darkPhone, phone)
	if cells := evalJS[[]string](b, `[...document.querySelectorAll("td")].filter((x) => x.scrollWidth > x.clientWidth).map((x) => x.dataset.th)`); len(cells) > 0 {
		t.Errorf("the cells %q overflow", cells)
	}

	// A saved schedule and its confirmation are in sight, even below the header of a phone.
	b.open(c.url + "/ui/schedule?name=s05")
	b.clickButton("Save")
	b.waitForText("#says", "schedule s05 saved")
	b.waitUntil(`(() => {
		const note = document.getElementById("says").getBoundingClientRect();
		const gap = document.getElementById("s-s05").getBoundingClientRect().top - document.querySelector("header").getBoundingClientRect().bottom;
		return gap >= 0 && gap < 100 && note.top > 0 && note.bottom <= innerHeight;
	})()`)
	b.saveScreenshot("layout-schedule")
	b.checkNoErrors()
}
