package web_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/server/web/dashboard"
)

// actionCase describes how a user reaches one action, on the state that prepareActionState creates.
type actionCase struct {
	page   string     // the page with the action's form
	typed  url.Values // the user's input
	setup  []string   // API requests before the page is loaded, as "METHOD PATH BODY"
	change []string   // API requests that change the target after the form was loaded
	done   string     // the message after the action
	// newTasks is the number of tasks that the action submits.
	newTasks int
	hasUndo  bool
}

const (
	failAgain = "FAIL dead" // a pseudo-request that lets a worker fail the next task of the queue dead
	pauseS    = "POST /v1/schedules/s:pause"
	resumeS   = "POST /v1/schedules/s:resume"
	cancel3   = "POST /v1/tasks/3:cancel"
	retry1    = "POST /v1/tasks/1:retry"
	// addDependent gives task 3 a second dependent.
	addDependent = `POST /v1/tasks {"queue": "other", "after": [3]}`
)

// actionCases has a case for every verb of /ui/do, and for the route of every other form.
var actionCases = map[string]actionCase{
	"task.cancel":   {page: "/ui/tasks/3", change: []string{addDependent}, done: "task 3 cancelled, which affects 1 related task", hasUndo: true},
	"task.kill":     {page: "/ui/confirm?verb=task.kill&target=3", change: []string{cancel3, "POST /v1/tasks/3:retry"}, done: "task 3 stopped"},
	"task.retry":    {page: "/ui/tasks/1", change: []string{retry1, failAgain}, done: "task 1 retried"},
	"task.now":      {page: "/ui/tasks/3", change: []string{`PATCH /v1/tasks/3 {"queue": "other"}`}, done: "task 3 set to start now"},
	"task.priority": {page: "/ui/tasks/3", typed: url.Values{"priority": {"7"}}, change: []string{`PATCH /v1/tasks/3 {"priority": 2}`}, done: "task 3 given the new priority"},
	"task.signal": {
		page: "/ui/tasks/2", typed: url.Values{"payload": {"true"}}, done: "task 2 signalled with approve",
		change: []string{`POST /v1/tasks/2:signal {"name": "approve"}`, "PARK 1"},
	},

	"filter.retry":    {page: "/ui/tasks?state=DEAD", change: []string{retry1, failAgain}, done: "1 task retried"},
	"filter.now":      {page: "/ui/tasks?queue=mail", change: []string{cancel3}, done: "1 task set to start now"},
	"filter.priority": {page: "/ui/tasks?queue=mail", typed: url.Values{"priority": {"7"}}, change: []string{cancel3}, done: "1 task given the new priority"},
	"filter.cancel":   {page: "/ui/tasks?queue=mail", change: []string{addDependent}, done: "1 task cancelled, which affects 1 related task", hasUndo: true},
	"filter.purge":    {page: "/ui/queues/mail", change: []string{addDependent}, done: "1 task purged, which affects 1 related task", hasUndo: true},
	"batch.cancel": {
		page: "/ui/batches/1", setup: []string{`POST /v1/batches {"tasks": [{"queue": "letters"}, {"queue": "letters"}]}`},
		change: []string{`POST /v1/tasks {"after": [5]}`}, done: "2 tasks cancelled",
	},

	"queue.pause": {page: "/ui/queues/mail", change: []string{`POST /v1/queues/mail:pause {"until": "2100-01-01T00:00:00Z"}`}, done: "queue mail paused", hasUndo: true},
	"queue.resume": {
		page: "/ui/queues/mail", setup: []string{`POST /v1/queues/mail:pause {"until": "2100-01-01T00:00:00Z"}`},
		change: []string{"POST /v1/queues/mail:pause"}, done: "queue mail resumed", hasUndo: true,
	},

	"schedule.pause":   {page: "/ui/schedules", change: []string{pauseS, resumeS}, done: "schedule s paused", hasUndo: true},
	"schedule.resume":  {page: "/ui/schedules", setup: []string{pauseS}, change: []string{resumeS, pauseS}, done: "schedule s resumed", hasUndo: true},
	"schedule.trigger": {page: "/ui/schedules", change: []string{pauseS}, done: "schedule s triggered. Its run is task 5", newTasks: 1},
	"schedule.delete":  {page: "/ui/schedules", change: []string{"DELETE /v1/schedules/s", createS}, done: "schedule s deleted"},

	"worker.drain":   {page: "/ui/workers/w", change: []string{"POST /v1/workers/w:drain"}, done: "worker w receives no new tasks", hasUndo: true},
	"worker.undrain": {page: "/ui/workers/w", setup: []string{"POST /v1/workers/w:drain"}, change: []string{`POST /v1/workers/w:drain {"undo": true}`}, done: "worker w receives tasks again", hasUndo: true},
	"worker.remove": {
		page: "/ui/workers/w", done: "worker w removed",
		change: []string{"DELETE /v1/workers/w", `POST /v1/workers/w:poll {"boot_id": "restarted", "queues": [{"queue": "idle"}], "max": 1, "poll_seq": "1", "wait": "0s"}`},
	},

	"cluster.transfer": {page: "/ui/cluster", change: []string{"TRANSFER"}, done: "is now the leader", hasUndo: true},

	"/ui/submit":     {page: "/ui/submit", typed: url.Values{"kind": {"charge"}}, done: "task 5 submitted", newTasks: 1},
	"/ui/rerun/{id}": {page: "/ui/rerun/1", typed: url.Values{"payload": {"new"}, "priority": {"3"}}, change: []string{retry1}, done: "task 1 retried"},
	"/ui/limits/{name}": {
		page: "/ui/limits/mail", typed: url.Values{"max_running": {"3"}}, change: []string{`PATCH /v1/queues/mail {"max_running": 9}`}, done: "limits of queue mail saved",
	},
	"/ui/schedule": {
		page: "/ui/schedule?name=s", change: []string{pauseS}, done: "schedule s saved",
		typed: url.Values{"cron": {"0 3 1 1 *"}, "queue": {"other"}, "kind": {"report"}, "overlap": {"OVERLAP_ALLOW"}, "misfire": {"MISFIRE_LAST"}, "do": {"save"}},
	},
	"/ui/backfill/{name}": {
		page: "/ui/backfill/s", typed: url.Values{"start_time": {"2020-01-01T00:00:00Z"}, "end_time": {"2022-01-01T00:00:00Z"}},
		change: []string{pauseS}, done: "2 runs of schedule s submitted", newTasks: 2,
	},
}

const createS = `POST /v1/schedules {"name": "s", "spec": {"cron": "0 3 1 1 *", "task": {"queue": "reports", "kind": "report"}}}`

// actionTest is a cluster with the state of one actionCase.
type actionTest struct {
	*testMaster
	actionCase
	name    string
	masters []*testMaster
}

// prepareActionState starts a cluster with a schedule, a worker and four tasks: 1 is dead, 2 waits for a signal,
// 3 is due in nine days, and 4 depends on 3 in another queue.
func prepareActionState(t *testing.T, name string) *actionTest {
	a := &actionTest{actionCase: actionCases[name], name: name}
	if name == "cluster.transfer" {
		a.masters = startMasters(t, 3)
		a.typed = url.Values{"target": {a.masters[1].cfg.Name}}
	} else {
		a.masters = startMasters(t, 1)
	}
	a.testMaster = a.masters[0]
	a.run(`POST /v1/tasks {"queue": "dead", "kind": "send"}`, failAgain, `POST /v1/tasks {"queue": "flow", "kind": "order"}`, "PARK 0",
		`POST /v1/tasks {"queue": "mail", "kind": "remind", "delay": "216h"}`, addDependent, createS)
	a.run(a.setup...)
	return a
}

func (a *actionTest) run(requests ...string) {
	a.t.Helper()
	for _, request := range requests {
		method, rest, _ := strings.Cut(request, " ")
		path, body, _ := strings.Cut(rest, " ")
		switch method {
		case "FAIL":
			a.failNextTask(path, "no route to host", true)
		case "PARK": // path is the index of the awaited signal
			poll := a.wantStatus(200, "POST", "/v1/workers/w:poll", `{"boot_id": "b", "queues": [{"queue": "flow"}], "max": 1, "poll_seq": "1`+path+`", "wait": "20s", "steps": true}`)
			got := poll.body["assignments"].([]any)[0].(map[string]any)
			a.run(fmt.Sprintf(`POST /v1/workers/w:fail {"boot_id": "b", "failure": {"task": %q, "fence": %q, "park": {"kind": "STEP_SIGNAL", "name": "approve", "index": %s}}}`, got["task"], got["fence"], path))
		case "TRANSFER":
			a.wantStatus(200, "POST", "/v1/cluster:transfer", fmt.Sprintf(`{"to": %q}`, a.masters[2].cfg.Name))
			a.awaitLeader(a.masters[2].cfg.Name)
		default:
			if resp := a.call(method, path, body); resp.status >= 300 {
				a.t.Fatalf("%s: %d %s", request, resp.status, resp.raw)
			}
		}
	}
}

// awaitLeader waits until the master that serves the pages knows a leader, which must have this name unless
// name is "". It returns the leader's name.
func (a *actionTest) awaitLeader(name string) string {
	for {
		l, changed := a.node.Leader()
		if l.Name != "" && (name == "" || l.Name == name) {
			return l.Name
		}
		<-changed
	}
}

// fillIn returns the form that makes the action take effect, after its confirmation page or its preview.
func (a *actionTest) fillIn() (path string, fields url.Values) {
	a.t.Helper()
	path, marker := "/ui/do", `value="`+a.name+`"`
	if strings.HasPrefix(a.name, "/") {
		path, _, _ = strings.Cut(a.page, "?")
		marker = `action="` + path[1:] + `"`
	}
	fields = findForm(a.mustGetPage(a.page), marker)
	if fields == nil {
		a.t.Fatalf("%s has no form with %s", a.page, marker)
	}
	maps.Copy(fields, a.typed)
	switch {
	case path == "/ui/do":
		fields.Set("verb", a.name)
		if !slices.Contains(immediateVerbs, a.name) && !fields.Has("yes") {
			_, page := a.visit(path, fields)
			fields = findForm(page, marker)
		}
	case strings.HasPrefix(path, "/ui/backfill/"):
		_, page := a.visit(path, fields)
		maps.Copy(fields, findForm(page, marker))
	}
	if !fields.Has("intent") {
		a.t.Fatalf("the form has no request id: %v", fields)
	}
	return path, fields
}

var immediateVerbs = []string{
	"task.now", "task.priority", "task.signal", "queue.pause", "queue.resume", "schedule.pause", "schedule.resume", "schedule.trigger",
	"worker.drain", "worker.undrain",
}

// state returns what users can see of the cluster, by object and field. The counters of changes are left out
// unless withRevisions is set.
func (a *actionTest) state(withRevisions bool) map[string]string {
	a.t.Helper()
	state := map[string]string{"leader": a.awaitLeader("")}
	for list, fields := range map[string][]string{
		"tasks":     {"id", "state", "spec", "scheduled_for", "waits_for", "steps", "+generation"},
		"queues":    {"name", "paused", "resume_time", "held_until", "settings"},
		"schedules": {"name", "paused", "spec", "+version"},
		"workers":   {"worker_id", "drained"},
	} {
		query := "?consistency=LINEARIZABLE"
		if list == "tasks" {
			query += "&full=true"
		}
		rows, _ := a.wantStatus(200, "GET", "/v1/"+list+query, "").body[list].([]any)
		for _, row := range rows {
			row := row.(map[string]any)
			key := fmt.Sprint(list, " ", row[fields[0]], " ")
			for _, field := range fields {
				if name, isRevision := strings.CutPrefix(field, "+"); withRevisions || !isRevision {
					state[key+name] = fmt.Sprint(row[name])
				}
			}
			if row["scheduled_for"] == "delay" {
				state[key+"start"] = fmt.Sprint(row["eligible_time"])
			}
		}
	}
	return state
}

func countTasks(state map[string]string) (n int) {
	for key := range state {
		if strings.HasPrefix(key, "tasks ") && strings.HasSuffix(key, " id") {
			n++
		}
	}
	return n
}

// allActions returns every verb of /ui/do, and the route of every other form that changes the cluster.
func allActions(t *testing.T) []string {
	names := dashboard.Verbs()
	for _, route := range findInSources(t, "dashboard/*.go", `mux\.HandleFunc\("POST ([^"]+)"`) {
		if !slices.Contains([]string{"/ui/do", "/ui/login", "/ui/logout", "/ui/code", "/ui/handover"}, route) {
			names = append(names, route)
		}
	}
	return names
}

// Every action takes effect once however often its form is sent, does nothing if its target has changed, and
// has an undo only if that restores the earlier state.
func TestEveryActionDoesWhatItShowedOnce(t *testing.T) {
	for _, name := range allActions(t) {
		t.Run(name, func(t *testing.T) {
			if _, ok := actionCases[name]; !ok {
				t.Fatal("add the action to actionCases")
			}
			t.Parallel()
			t.Run("twice and undone", func(t *testing.T) { prepareActionState(t, name).checkRepeatAndUndo() })
			if name != "/ui/submit" { // a submit has no target
				t.Run("outdated", func(t *testing.T) { prepareActionState(t, name).checkOutdated() })
			}
		})
	}
}

func (a *actionTest) checkRepeatAndUndo() {
	t := a.t
	before, visibleBefore := a.state(true), a.state(false)
	path, fields := a.fillIn()
	var pages [2]string
	var clicks sync.WaitGroup
	for i := range pages {
		clicks.Go(func() { _, pages[i] = a.visit(path, fields) })
	}
	clicks.Wait()
	for _, page := range pages {
		mustContain(t, "a double click", page, a.done)
		if hasUndo := strings.Contains(page, ">Undo<"); hasUndo != a.hasUndo {
			t.Fatalf("the page has an undo: %t, want %t", hasUndo, a.hasUndo)
		}
	}
	after := a.state(true)
	if maps.Equal(before, after) {
		t.Fatal("the action has had no effect")
	}
	if n := countTasks(after) - countTasks(before); n != a.newTasks {
		t.Errorf("a double click has submitted %d tasks, want %d", n, a.newTasks)
	}
	_, page := a.masters[len(a.masters)-1].visit(path, fields)
	mustContain(t, "a reload", page, a.done)
	a.wantState("after a reload", after)
	if !a.hasUndo {
		return
	}
	undo := findForm(pages[1], ">Undo<")
	for range 2 {
		_, page = a.visit("/ui/do", undo)
		mustContain(t, "the undo", page, "Done: ")
		if diff := cmp.Diff(visibleBefore, a.state(false)); diff != "" {
			t.Fatalf("the undo has not restored the state (-before +after):\n%s", diff)
		}
	}
	undone := a.state(true)
	a.visit(path, fields)
	a.wantState("after Back and a second submission", undone)
}

func (a *actionTest) checkOutdated() {
	path, fields := a.fillIn()
	if len(a.change) == 0 {
		a.t.Fatal("the case does not change its target")
	}
	a.run(a.change...)
	changed := a.state(true)
	status, page := a.visit(path, fields)
	if status != http.StatusConflict {
		a.t.Errorf("the status is %d, want 409", status)
	}
	mustContain(a.t, "an outdated form", page, "Nothing was done, because")
	a.wantState("after an outdated form", changed)
}

func (a *actionTest) wantState(when string, want map[string]string) {
	a.t.Helper()
	if diff := cmp.Diff(want, a.state(true)); diff != "" {
		a.t.Fatalf("the state has changed %s (-want +got):\n%s", when, diff)
	}
}
