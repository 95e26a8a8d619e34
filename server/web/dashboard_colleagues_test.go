package web_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestUndoLeavesALaterPause(t *testing.T) {
	a := prepareActionState(t, "queue.pause")
	_, page := a.visit(a.fillIn())
	a.run("POST /v1/queues/mail:resume", "POST /v1/queues/mail:pause")
	_, page = a.visit("/ui/do", findForm(page, ">Undo<"))
	mustContain(t, "the undo", page, "Nothing was done, because queue mail has been paused again")
}

func TestUndoneCancellationIsCalledRestored(t *testing.T) {
	a := prepareActionState(t, "task.cancel")
	_, page := a.visit(a.fillIn())
	_, page = a.visit("/ui/do", findForm(page, ">Undo<"))
	mustContain(t, "the undo", page, "Done: task 3 restored")
}

func TestTwoUsersBackfillARangeOnce(t *testing.T) {
	a := prepareActionState(t, "/ui/backfill/{name}")
	a.run(`POST /v1/schedules {"name": "s", "replace": true, "spec": {"cron": "0 3 1 1 *", "task": {"cmd": "backup"}}}`)
	path, first := a.fillIn()
	_, second := a.fillIn()
	a.typed = url.Values{"start_time": {"2010-01-01T00:00:00Z"}, "end_time": {"2011-01-01T00:00:00Z"}}
	_, otherRange := a.fillIn()
	a.visit(path, first)
	_, page := a.visit(path, otherRange)
	mustContain(t, "the backfill of another range", page, "Done: 1 run of schedule s submitted")
	_, page = a.visit(path, second)
	mustContain(t, "the second backfill", page, "Nothing was done, because task 6 has been submitted for this range")
}

func TestLimitsFormMergesAnotherEdit(t *testing.T) {
	a := prepareActionState(t, "/ui/limits/{name}")
	path, fields := a.fillIn()
	a.run(`PATCH /v1/queues/mail {"max_running": 9, "max_tasks": 50}`)
	_, page := a.visit(path, fields)
	mustContain(t, "the conflict", page, "Somebody else has set this to 9.", `name="max_tasks" value="50"`, `name="max_running" value="3"`)
	fields.Set("max_tasks", "50")
	maps.Copy(fields, findForm(page, `action="ui/limits/mail"`))
	a.visit(path, fields)
	if queue := a.wantStatus(200, "GET", "/v1/queues/mail", ""); fmt.Sprint(queue.body["settings"]) != "map[max_running:3 max_tasks:50]" {
		t.Errorf("the settings are %v", queue.body["settings"])
	}
}

func TestScheduleFormCanOverwriteAnotherEdit(t *testing.T) {
	a := prepareActionState(t, "/ui/schedule")
	path, fields := a.fillIn()
	a.run(pauseS)
	status, page := a.visit(path, fields)
	if status != http.StatusConflict {
		t.Errorf("the status is %d, want 409", status)
	}
	mustContain(t, "the conflict", page, "Save again to overwrite", `href="ui/schedule?name=s"`)
	maps.Copy(fields, findForm(page, `action="ui/schedule"`))
	_, page = a.visit(path, fields)
	mustContain(t, "the second save", page, "Done: schedule s saved")

	a.run("DELETE /v1/schedules/s")
	if _, page = a.visit(path, fields); strings.Contains(page, "rpc error") {
		t.Error("the form shows a raw gRPC error for a deleted schedule")
	}
}

func TestRemovalOfABusyWorkerIsExplainedFirst(t *testing.T) {
	m := startMaster(t)
	m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "mail", "kind": "send"}`)
	m.startAttempt("mail", "1")
	m.confirm("/ui/workers/w", "worker.remove", "The worker is running 1 task")
}
