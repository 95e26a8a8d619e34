package web_test

import (
	"net/url"
	"testing"
)

// A wall-clock time that the clocks repeat or skip means the instant at which the schedule fires.
func TestBackfillAcrossAChangeOfTheClocks(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "s", "spec": {"cron": "30 2 * * *", "time_zone": "Europe/Berlin", "task": {"queue": "q"}}}`)
	for _, tt := range []struct{ from, until, want string }{
		{"2025-10-26T02:30", "2025-10-27T02:30", "Sun 26 Oct 2025, 02:30 CEST"},
		{"2026-03-29T02:30", "2026-03-30T02:30", "Sun 29 Mar 2026, 03:00 CEST"},
	} {
		form := uneditedForm(m.mustGetPage("/ui/backfill/s"))
		form.Set("start_time", tt.from)
		form.Set("end_time", tt.until)
		_, page := m.visit("/ui/backfill/s", form)
		mustContain(t, tt.from, page, "<h2>1 run</h2>", tt.want)
	}
}

// uneditedScheduleForm is like uneditedForm, and adds the selected policies.
func uneditedScheduleForm(page string) url.Values {
	form := uneditedForm(page)
	for _, name := range []string{"overlap", "misfire"} {
		form[name] = findSubmatches(page, `<select name="`+name+`">.*?<option value="(\w+)" selected`)
	}
	return form
}

func TestEditedScheduleStaysWithItsApplication(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	declare := func(revision, cron string) {
		t.Helper()
		m.call("POST", "/v1/schedules", `{"name": "purge", "app": "shop", "revision": "`+revision+`", "spec": {"cron": "`+cron+`", "task": {"queue": "shop"}}}`)
	}
	save := func(edits url.Values) {
		t.Helper()
		form := uneditedScheduleForm(m.mustGetPage("/ui/schedule?name=purge"))
		for name := range edits {
			form.Set(name, edits.Get(name))
		}
		_, preview := m.visit("/ui/schedule", form)
		form = uneditedScheduleForm(preview)
		form.Set("do", "save")
		if status, page := m.visit("/ui/schedule", form); status != 200 {
			t.Fatalf("save: %d %s", status, mainElement(page))
		}
	}
	check := func(step, cron string, dormant bool) {
		t.Helper()
		got := m.wantStatus(200, "GET", "/v1/schedules/purge", "")
		if got.stringAt("app") != "shop" || got.stringAt("spec", "cron") != cron || (got.stringAt("dormant_since") != "") != dormant {
			t.Errorf("%s: got %s, want %s, dormant: %t", step, got.raw, cron, dormant)
		}
	}
	declare("r1", "0 1 * * *")
	save(nil)
	check("saved unchanged", "0 1 * * *", false)
	save(url.Values{"cron": {"0 2 * * *"}})
	declare("r1", "0 1 * * *")
	check("edited, and declared again", "0 2 * * *", false)
	declare("r2", "0 3 * * *")
	check("deployed", "0 3 * * *", false)

	m.wantStatus(200, "POST", "/v1/workers/w:poll", `{"boot_id": "b", "queues": [{"queue": "shop"}], "max": 1, "poll_seq": "1", "wait": "0s", "app": "shop"}`)
	mustContain(t, "the form", m.mustGetPage("/ui/schedule?name=purge"), "saving does not wake it")
	save(url.Values{"cron": {"0 4 * * *"}})
	check("edited while dormant", "0 4 * * *", true)
}

func TestEndedSchedule(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "sale", "spec": {"cron": "@daily", "time_zone": "Europe/Berlin",
		"start_time": "2020-01-01T00:00:00Z", "end_time": "2020-02-01T00:00:00Z", "task": {"queue": "q"}}}`)
	m.wantStatus(200, "POST", "/v1/schedules/sale:trigger", `{}`)
	const start, end = "Wed 1 Jan 2020, 01:00 CET", "Sat 1 Feb 2020, 01:00 CET"
	mustContain(t, "the list", m.mustGetPage("/ui/schedules"), ">ended</span>", start, end, "no run has finished yet")
	form := m.mustGetPage("/ui/schedule?name=sale")
	mustContain(t, "the form", form, "no more runs before its end", start, end)
	mustLack(t, "the form", form, "never fires")
}
