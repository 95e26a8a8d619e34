package web_test

import (
	"net/url"
	"strings"
	"testing"
)

func TestPreviewsWarnThatNothingIsSaved(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/schedules", `{"name": "n", "spec": {"cron": "@yearly", "task": {"kind": "k"}}}`)
	page := m.mustGetPage("/ui/schedule?name=n")
	if strings.Contains(page, "Not saved yet") {
		t.Error("a form that was only opened is called unsaved")
	}
	form := uneditedForm(page)
	form.Set("cron", "7 7 1 1 *")
	form.Set("do", "save")
	_, page = m.visit("/ui/schedule", form)
	mustContain(t, "the first save", page, `role="alert"><b>Not saved yet.</b>`)
	_, page = m.visit("/ui/backfill/n", url.Values{"start_time": {"2020-01-01"}, "end_time": {"2022-01-01"}})
	mustContain(t, "a backfill", page, "Nothing is submitted yet.")
}
