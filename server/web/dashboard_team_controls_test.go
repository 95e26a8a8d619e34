package web_test

import (
	"net/http"
	"testing"
)

// A token may edit and delete the schedules that it has created, and cancel its batches.
func TestTeamControlsItsOwnSchedulesAndBatches(t *testing.T) {
	k := startKeyedCluster(t, 1)
	team := k.createToken("team", "watch:mail", "submit:mail", "operate:print", "submit:print")
	create := func(path, body string) {
		t.Helper()
		if status, text := k.request(k.anonClient, k.masters[0], team, "POST", path, body); status != http.StatusCreated {
			t.Fatalf("%s: %d %s", path, status, text)
		}
	}
	create("/v1/schedules", `{"name": "ours", "spec": {"cron": "@daily", "task": {"queue": "mail"}}}`)
	create("/v1/batches", `{"tasks": [{"queue": "print"}, {"queue": "mail"}]}`)
	k.postAsRoot("/v1/schedules", `{"name": "theirs", "spec": {"cron": "@daily", "task": {"queue": "mail"}}}`, "name")
	k.failTask("print", "1")
	b := k.newBrowser(k.masters[0])
	b.logIn(team)

	_, page := b.getPage("/ui/schedules")
	mustContain(t, "the schedules", page, `aria-label="Edit ours"`, `aria-label="Delete ours"`)
	for _, denied := range []string{"Pause ours", "Backfill ours", "Edit theirs", "Delete theirs"} {
		mustLack(t, "the schedules", page, denied)
	}
	_, page = b.getPage("/ui/schedule?name=ours")
	form := uneditedScheduleForm(page)
	form.Set("do", "save")
	form.Set("payload", "edited")
	_, page = b.postForm("/ui/schedule", form)
	mustContain(t, "the saved schedule", page, "<bdi>edited</bdi>")

	for _, x := range []struct{ page, verb, want string }{
		{"/ui/schedules", "schedule.delete", "deleted"}, {"/ui/batches/1", "filter.retry", "retried"}, {"/ui/batches/1", "batch.cancel", "cancelled"},
	} {
		_, page = b.getPage(x.page)
		for _, step := range []string{"the button", "its confirmation"} {
			fields := findForm(page, `value="`+x.verb+`"`)
			if fields == nil {
				t.Fatalf("%s: %s is missing on %s", x.verb, step, mainElement(page))
			}
			fields.Set("verb", x.verb)
			_, page = b.postForm("/ui/do", fields)
		}
		mustContain(t, x.verb, page, "Done: ", x.want)
	}
}
