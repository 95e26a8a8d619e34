package web_test

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
)

// A logged-in browser has the same permissions as a caller with the bearer token. A token that may
// not watch any queue cannot log in.
func TestLoginSessionHasItsTokensPermissions(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	k, rows := startKeyedCluster(t, 1), readPermissionTable(t)
	for i, role := range rows[0][4:] {
		b, token := k.newBrowser(k.masters[0]), k.createToken(role, role)
		if rows[len(rows)-1][4+i] == "any" { // GET /ui/
			b.logIn(token)
			k.checkPermissions(role+" with a session", b.client, "", rows, i, []string{"queue", "any", "all"})
		} else if status, body := k.request(k.anonClient, b.master, token, "POST", "/ui/code", ""); status != http.StatusForbidden {
			t.Errorf("%s gets a code: %s", role, body)
		}
	}
}

// A page has a button if and only if the permission table allows the button's request. If the
// button is missing, posting its form is rejected too.
func TestButtonsMatchPermissions(t *testing.T) {
	k, rows := startKeyedCluster(t, 1), readPermissionTable(t)
	dead := k.createDeadTask("mail")
	k.createDeadTask("other")
	group := k.onlyDeadGroup("mail")
	k.postAsRoot("/v1/schedules", `{"name": "s", "spec": {"cron": "0 3 1 1 *", "task": {"queue": "mail"}}}`, "name")
	waiting := k.postAsRoot("/v1/tasks", `{"queue": "mail", "delay": "24h"}`, "id")
	for i, role := range rows[0][4:] {
		for _, scope := range []string{":mail", ""} {
			if role == "admin" && scope != "" {
				continue
			}
			b := k.newBrowser(k.masters[0])
			b.logIn(k.createToken(role+strings.ReplaceAll(scope, ":", "-"), "watch", role+scope))
			for _, x := range []struct{ verb, target, page, request string }{
				{"queue.pause", "mail", "/ui/queues/mail", "POST /v1/queues/mail:pause"},
				{"queue.pause", "mail", "/ui/queues", "POST /v1/queues/mail:pause"},
				{"schedule.pause", "s", "/ui/schedules", "POST /v1/schedules/{schedule}:pause"},
				{"schedule.trigger", "s", "/ui/schedules", "POST /v1/schedules/{schedule}:trigger"},
				{"task.cancel", waiting, "/ui/tasks/" + waiting, "POST /v1/tasks/{task}:cancel"},
				{"task.retry", dead, "/ui/tasks/" + dead, "POST /v1/tasks/{task}:retry"},
				{"task.retry", dead, "/ui/tasks?queue=mail", "POST /v1/tasks/{task}:retry"},
				{"filter.retry", "queue=mail error=" + group, "/ui/dead", "POST /v1/tasks:retry"},
			} {
				at := slices.IndexFunc(rows, func(row []string) bool { return row[2] == x.request })
				want := rows[at][4+i] == "queue" || role == "admin"
				status, body := b.getPage(x.page)
				if has := strings.Contains(body, `value="`+x.verb+`"`); (status != http.StatusOK && want) || has != want {
					t.Errorf("%s%s, %s: %d, has the button for %s: %v, want %v", role, scope, x.page, status, x.verb, has, want)
				}
				if want { // do not post the form, because the next role needs the same state
					continue
				}
				_, body = b.postForm("/ui/do", url.Values{"verb": {x.verb}, "target": {x.target}, "yes": {"1"}})
				if !strings.Contains(body, "taskraft token allow") {
					t.Errorf("%s%s, %s without its button: %s", role, scope, x.verb, body)
				}
			}
			if _, body := b.getPage("/ui/queues/other"); scope != "" && strings.Contains(body, `value="queue.`) {
				t.Errorf("%s%s has buttons for another queue", role, scope)
			}
			reads := role == "read" || role == "operate" || role == "admin"
			if _, body := b.getPage("/ui/tasks/" + dead); strings.Contains(body, "secret payload") != reads || strings.Contains(body, "secret error") != reads || strings.Contains(body, "secret result") != reads {
				t.Errorf("%s%s sees what it may not read, or does not see the rest: %s", role, scope, body)
			}
		}
	}
}

// createDeadTask creates a DEAD task whose payload, error and result only some roles may read, and
// returns its id.
func (k *keyedCluster) createDeadTask(queue string) string {
	k.t.Helper()
	id := k.postAsRoot("/v1/tasks", `{"queue": "`+queue+`", "text": "secret payload"}`, "id")
	k.failTask(queue, id)
	return id
}

// failTask makes the worker w fail a task permanently. The task must be the next one in its queue.
func (k *keyedCluster) failTask(queue, id string) {
	k.t.Helper()
	status, body := k.request(k.rootClient, k.masters[0], "", "POST", "/v1/workers/w:poll", `{"boot_id": "b", "max": 1, "poll_seq": "`+id+`", "queues": [{"queue": "`+queue+`"}], "wait": "20s"}`)
	var got struct{ Assignments []struct{ Fence string } }
	if err := json.Unmarshal([]byte(body), &got); err != nil || len(got.Assignments) != 1 {
		k.t.Fatalf("poll: %d %s", status, body)
	}
	k.postAsRoot("/v1/workers/w:fail", `{"boot_id": "b", "failure": {"task": "`+id+`", "fence": "`+got.Assignments[0].Fence+`", "error": "secret error", "result": "c2VjcmV0IHJlc3VsdA==", "permanent": true}}`, "")
}

// onlyDeadGroup returns the id of the only group of dead tasks in a queue.
func (k *keyedCluster) onlyDeadGroup(queue string) string {
	k.t.Helper()
	status, body := k.request(k.rootClient, k.masters[0], "", "GET", "/v1/dead/groups?filter.queue="+queue, "")
	var got struct{ Groups []struct{ ID string } }
	if err := json.Unmarshal([]byte(body), &got); err != nil || len(got.Groups) != 1 {
		k.t.Fatalf("groups: %d %s", status, body)
	}
	return got.Groups[0].ID
}
