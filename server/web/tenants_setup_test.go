package web_test

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// tenantCluster is a cluster that the tenants acme and globex share. Every name and text of a
// tenant contains the tenant's name, and its payloads, results, output and errors end in "-secret".
type tenantCluster struct {
	*keyedCluster
	tokens              map[string]string
	placeholders        map[string][]string // the values of each request placeholder, from both tenants
	crossTenantRequests []string            // requests whose responses may contain the other tenant's data
	pollSeq             int
}

func startTenantCluster(t *testing.T) *tenantCluster {
	c := &tenantCluster{keyedCluster: startKeyedCluster(t, 1), tokens: map[string]string{}, placeholders: map[string][]string{
		"{part}": {"output"}, "{master}": {"n1"}, "{worker}": {"both"},
	}}
	c.tokens["platform"] = c.createToken("platform", "submit", "work")
	c.tokens["admin"] = c.createToken("admin", "admin")
	for _, name := range []string{"acme", "globex"} {
		c.tokens[name] = c.createToken(name+"-token", "operate:"+name+".*", "command:"+name+".*", "work:"+name+".*")
	}
	c.tokens["acme watcher"] = c.createToken("acme-watcher", "watch:acme.*")
	c.tokens["acme submitter"] = c.createToken("acme-submitter", "submit:acme.*")
	c.populate("acme", "globex")
	last, _ := strconv.Atoi(findGroups(`"id":"(\d+)"`, c.mustSend("admin", "GET /v1/tasks"))[0])
	for id := 1; id <= last; id++ {
		c.addPlaceholderValues("{task}", strconv.Itoa(id))
	}
	c.populate("globex", "acme") // its tasks mirror acme's, so those ids suffice for both tenants
	c.awaitHistory()
	c.addPlaceholderValues("{error}", findGroups(`id="g-([^"]+)"`, c.mustSend("admin", "GET /ui/dead"))...)
	c.addPlaceholderValues("{group}", findGroups(`"id":"(\w+)"`, c.mustSend("admin", "GET /v1/dead/groups"))...)
	return c
}

func (c *tenantCluster) addPlaceholderValues(placeholder string, values ...string) {
	c.placeholders[placeholder] = append(c.placeholders[placeholder], values...)
}

// findGroups returns the first capture group of every match.
func findGroups(pattern, text string) (out []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		out = append(out, m[1])
	}
	return out
}

// mustSend sends a request that must succeed, and returns the response body.
func (c *tenantCluster) mustSend(who, request string) string {
	c.t.Helper()
	status, body := c.send(who, request)
	if status >= 300 {
		c.t.Fatalf("%s, %s: %d %s", who, request, status, body)
	}
	return body
}

// populate creates the records of the tenant us, including records that lead from its queues to
// those of the tenant them.
func (c *tenantCluster) populate(us, them string) {
	secret := func(tenant string) string { return base64.StdEncoding.EncodeToString([]byte(tenant + "-secret")) }
	spec := func(tenant, queue string) string {
		return fmt.Sprintf(`"queue": "%s.%s", "kind": "%[1]s-kind", "labels": {"of": "%[1]s-label"}, "payload": %[3]q`, tenant, queue, secret(tenant))
	}
	callback := `"on_success": [{` + spec(them, "callback") + `}]`
	replacer := strings.NewReplacer("$us", us, "$them", them, "$secret", secret(us), "$callback", callback)
	do := func(who, format string, args ...any) string {
		c.t.Helper()
		return c.mustSend(who, replacer.Replace(fmt.Sprintf(format, args...)))
	}
	create := func(who, format string, args ...any) string {
		c.t.Helper()
		return findGroups(`"(?:id|task|sweep)":"(\d+)"`, do(who, format, args...))[0]
	}
	// start assigns the next task of a queue, and returns the JSON fields that identify its
	// attempt.
	start := func(who, worker, queue string) string {
		c.t.Helper()
		c.pollSeq++
		body := do(who, `POST /v1/workers/%s:poll {"boot_id": "b", "max": 1, "poll_seq": %d, "steps": true, "wait": "20s", "queues": [{"queue": %q}]}`, worker, c.pollSeq, queue)
		return findGroups(`("task":"\d+","fence":"\d+")`, body)[0]
	}
	// run starts and finishes the next attempt in a queue, on a worker that serves both tenants.
	run := func(queue, report, fields string) {
		c.t.Helper()
		do("platform", `POST /v1/workers/both:report {"boot_id": "b", %q: [{%s, %s}]}`, report, start("platform", "both", queue), fields)
	}
	const permanentFailure = `"error": "$us-secret", "permanent": true`

	// Dead, archived and succeeded tasks, each with a callback in the other tenant's queue.
	do(us, `PATCH /v1/queues/$us.old {"retain_dead_count": 0, "archive": "ARCHIVING_ALL"}`)
	for _, queue := range []string{"old", "main"} {
		do("platform", `POST /v1/tasks {%s, "request_id": "$us-%s", $callback}`, spec(us, queue), queue)
		run("$us."+queue, "failures", permanentFailure)
	}
	id, _ := strconv.Atoi(create("platform", `POST /v1/tasks {%s, $callback}`, spec(us, "main")))
	run("$us.main", "completions", `"result": "$secret"`)
	c.crossTenantRequests = append(c.crossTenantRequests, fmt.Sprintf("GET /v1/tasks/%d/inputs", id+1)) // a callback reads the task that it follows

	// A workflow with a child in the other tenant's queue. The parent may read the child's outcome.
	parent := create(us, `POST /v1/tasks {%s}`, spec(us, "flow"))
	run("$us.flow", "failures", `"park": {"kind": "STEP_CALL", "name": "$us-step", "call": {`+spec(them, "child")+`}}`)
	run("$them.child", "completions", `"result": "b2s="`)
	id, _ = strconv.Atoi(parent)
	c.addPlaceholderValues("{child}", strconv.Itoa(id+1))
	c.crossTenantRequests = append(c.crossTenantRequests, fmt.Sprintf("GET /v1/tasks/%d/inputs?children=%d", id, id+1))

	// A failing schedule. One of its runs moves to the other tenant's queue, and fails again with
	// an error that has the same title.
	schedule := fmt.Sprint("nightly-", len(us)) // has no tenant name, because a moved run keeps it
	do("platform", `POST /v1/schedules {"name": %q, "spec": {"cron": "0 3 1 1 *", "task": {"queue": "$us.main"}}}`, schedule)
	moved := create(us, `POST /v1/schedules/%s:trigger {}`, schedule)
	run("$us.main", "failures", `"error": "KeyError: 'name'", "retry_after": "1h"`)
	do("admin", `PATCH /v1/tasks/%s {"queue": "$them.moved", "delay": "0s"}`, moved)
	run("$them.moved", "failures", `"error": "KeyError: '$them-secret'", "permanent": true`)
	do("platform", `POST /v1/schedules {"name": "$us-schedule", "spec": {"cron": "0 3 1 1 *", "task": {%s, $callback}}}`, spec(us, "main"))
	do(us, `POST /v1/schedules/$us-schedule:trigger {}`)
	run("$us.main", "failures", permanentFailure)

	// A running task with output, a command that no worker can run, and a broadcast.
	running := create(us, `POST /v1/tasks {%s, "unique_key": "$us-key", "timeout": "1h"}`, spec(us, "main"))
	attempt := start(us, "$us-worker", "$us.main")
	do(us, `POST /v1/workers/$us-worker:output {"boot_id": "b", "output": [{%s, "stream": "STDOUT", "data": "$secret"}]}`, attempt)
	do(us, `POST /v1/tasks {"queue": "$us.main", "cmd": "$us-program $us-secret", "require": {"site": "$us-site"}}`)
	do(us, `POST /v1/tasks {%s, "broadcast": {"deadline": "1h"}}`, spec(us, "main"))

	// A batch of the tenant's own, and a batch whose dependencies cross between the tenants twice.
	c.addPlaceholderValues("{batch}", create(us, `POST /v1/batches {"batch": {"name": "$us-batch"}, "tasks": [{%s}]}`, spec(us, "later")))
	c.addPlaceholderValues("{batch}", create("platform", `POST /v1/batches {"batch": {"follow_up": [{%[1]s}]}, "tasks": [{%[1]s, "after": [%[3]s]}, {%[2]s, "after": [%[3]s]}]}`,
		spec(them, "later"), spec(us, "later"), running))
	c.addPlaceholderValues("{sweep}", create(us, `POST /v1/tasks:update {"filter": "queue=$us.later", "changes": {"priority": 1}}`))

	// A large payload.
	blob := findGroups(`"blob":"([^"]+)"`, do(us, `POST /v1/blobs?queue=$us.later $us-secret`))[0]
	c.addPlaceholderValues("{large}", create(us, `POST /v1/tasks {"queue": "$us.later", "payload_blob": %q}`, blob)+"/blobs/payload")

	c.addPlaceholderValues("{attempt}", attempt)
	c.addPlaceholderValues("{output}", strings.Join(findGroups(`(\d+)`, attempt), "/"))
	c.addPlaceholderValues("{queue}", us+".main", us+".old")
	c.addPlaceholderValues("{schedule}", us+"-schedule", schedule)
	c.addPlaceholderValues("{worker}", us+"-worker")
	c.addPlaceholderValues("{token}", us+"-token")
	c.addPlaceholderValues("{key}", us+"-key", us+"-old")
	c.addPlaceholderValues("{word}", us[:3], us+"-kind", "of%3D"+us+"-label")
}

// awaitHistory waits until the charts, the banner and the archive include the tenant that was
// populated last.
func (c *tenantCluster) awaitHistory() {
	resp := c.openRequest(c.rootClient, c.masters[0], "", "GET", "/ui/live", "")
	defer resp.Body.Close()
	updates := bufio.NewScanner(resp.Body)
	for request, want := range map[string]string{
		"GET /ui/charts": "globex.main", "GET /ui/submit": "globex-site", "GET /ui/dead?queue=globex.old": `id="g-`,
		"GET /v1/tasks?filter=archived%3Dtrue": "globex.old",
	} {
		for !strings.Contains(c.mustSend("admin", request), want) {
			if !updates.Scan() {
				c.t.Fatalf("%s never had %s: %v", request, want, updates.Err())
			}
		}
	}
}
