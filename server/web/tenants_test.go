package web_test

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"html"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"github.com/taskraft/taskraft/server/web/dashboard"
)

// routePlaceholders turns the parameters in a route's path into placeholders.
var routePlaceholders = strings.NewReplacer(
	"tasks/{id}/blobs/{blob}", "tasks/{large}",
	"tasks/{id}", "tasks/{task}", "broadcasts/{id}", "broadcasts/{task}", "rerun/{id}", "rerun/{task}", "batches/{id}", "batches/{batch}",
	"sweeps/{id}", "sweeps/{sweep}", "workers/{id}", "workers/{worker}", "{worker_id}", "{worker}", "queues/{name}", "queues/{queue}",
	"limits/{name}", "limits/{queue}", "schedules/{name}", "schedules/{schedule}", "backfill/{name}", "backfill/{schedule}",
	"issuers/{name}", "issuers/corp",
	"tokens/{name}", "tokens/{token}", "members/{name}", "members/{master}", "errors/{key}", "errors/{error}", "{id}/{fence}", "{output}", "{$}", "",
)

// routeVariants has the queries and bodies for the routes that need them.
var routeVariants = map[string][]string{
	"GET /v1/tasks":             {"?full=true", "?filter=archived%3Dtrue&full=true", "?filter=text%3D{word}", "?filter=batch%3D{batch}", "?filter=worker%3D{worker}", "?filter=error%3D{group}"},
	"GET /v1/tasks:find":        {"?unique_key={key}"},
	"GET /v1/tasks:value":       {"?unique_key={key}&name=status"},
	"GET /v1/tasks/{id}:value":  {"?name=status"},
	"GET /v1/tasks:watch":       {` {"ids": [{task}, 999]}`},
	"GET /v1/tasks/{id}:wait":   {"?timeout=0s"},
	"GET /v1/tasks/{id}:follow": {"?once=true"},
	"GET /v1/tasks/{id}/inputs": {"", "?children={child}"},
	"GET /v1/batches/{id}:wait": {"?timeout=0s"},
	"GET /v1/output:search":     {"?text={word}"},
	"GET /v1/dead":              {"", "?filter.group={group}"},
	"GET /v1/kinds":             {"", "?queue={queue}"},
	"GET /v1/events":            {"?page_size=1000", "?queue={queue}"},
	"GET /v1/events:watch":      {"?once=true&since=oldest"},
	"GET /v1/cluster:tunnel":    {` {"to": ""}`},
	"GET /v1/workers:work":      {` {"attach": {"worker_id": "stream", "boot_id": "b", "slots": 1, "queues": [{"queue": "{queue}"}]}}`},

	"POST /tasks":                        {` {"queue": "{queue}"}`},
	"POST /v1/tasks":                     {` {"queue": "{queue}", "request_id": "{key}"}`, ` {"queue": "{queue}", "unique_key": "{key}"}`, ` {"queue": "acme.main", "after": [{task}]}`},
	"POST /v1/tasks:batch":               {` {"tasks": [{"queue": "{queue}"}]}`},
	"POST /v1/batches":                   {` {"tasks": [{"queue": "{queue}"}]}`},
	"POST /v1/tasks:cancel":              {` {"filter": "queue={queue}"}`},
	"POST /v1/tasks:retry":               {` {"filter": "queue={queue}"}`},
	"POST /v1/tasks:update":              {` {"filter": "queue={queue}", "changes": {"priority": 2}}`},
	"POST /v1/tasks:preview":             {` {"action": "ACTION_CANCEL", "filter": "id>=1"}`, ` {"action": "ACTION_RETRY", "ids": [{task}]}`},
	"POST /v1/tasks:change":              {` {"action": "ACTION_UPDATE", "ids": [{task}], "changes": {"priority": 2}}`},
	"POST /v1/tasks:signal":              {` {"unique_key": "{key}", "name": "go"}`},
	"POST /v1/tasks/{id}:signal":         {` {"name": "go"}`},
	"POST /v1/tasks:ask":                 {` {"unique_key": "{key}", "name": "go", "timeout": "0.001s"}`},
	"POST /v1/tasks/{id}:ask":            {` {"name": "go", "timeout": "0.001s"}`},
	"PATCH /v1/tasks/{id}":               {` {"priority": 3}`},
	"PATCH /v1/queues/{name}":            {` {"max_running": 9}`},
	"POST /v1/blobs":                     {"?queue={queue} bytes"},
	"POST /v1/blobs:prepare":             {` {"queue": "{queue}", "size": 5}`},
	"POST /v1/attachments:release":       {` {"ids": [{task}]}`},
	"POST /v1/requests:forget":           {` {"request_ids": ["{key}"]}`},
	"POST /v1/dead:retry":                {` {"filter": {"queue": "{queue}"}}`},
	"POST /v1/schedules":                 {` {"name": "{schedule}", "spec": {"cron": "@yearly", "task": {"queue": "{queue}"}}}`, ` {"name": "{schedule}", "replace": true, "spec": {"cron": "@yearly", "task": {"queue": "acme.main"}}}`},
	"POST /v1/schedules/{name}:backfill": {` {"start_time": "2025-01-01T00:00:00Z", "end_time": "2025-02-01T00:00:00Z"}`},

	"POST /v1/workers/{worker_id}:poll":      {` {"boot_id": "b", "max": 1, "poll_seq": 99, "wait": "0s", "queues": [{"queue": "{queue}"}]}`},
	"POST /v1/workers/{worker_id}:heartbeat": {` {"boot_id": "b"}`},
	"POST /v1/workers/{worker_id}:complete":  {` {"boot_id": "b", "completion": {{attempt}}}`},
	"POST /v1/workers/{worker_id}:fail":      {` {"boot_id": "b", "failure": {{attempt}}}`},
	"POST /v1/workers/{worker_id}:report":    {` {"boot_id": "b", "releases": [{{attempt}}]}`},
	"POST /v1/workers/{worker_id}:steps":     {` {"boot_id": "b", "steps": [{{attempt}, "name": "s"}]}`},
	"POST /v1/workers/{worker_id}:output":    {` {"boot_id": "b", "output": [{{attempt}}]}`},
	"POST /v1/workers/{worker_id}:handlers":  {` {"boot_id": "b", "reports": [{{attempt}, "settled": true}]}`},
	"POST /v1/workers/{worker_id}:waits":     {` {"boot_id": "b", {attempt}, "start": [{"kind": "STEP_SIGNAL", "name": "s"}]}`},

	"GET /ui/tasks":     {"", "?archived=true", "?queue={queue}", "?batch={batch}", "?worker={worker}", "?error={group}", "?text={word}"},
	"GET /ui/workflows": {"", "?queue={queue}", "?show=dead", "?show=succeeded"},
	"GET /ui/events":    {"", "?queue={queue}", "?worker={worker}", "?batch={batch}"},
	"GET /ui/find":      {"?q={word}", "?q={key}", "?q=4", "?q=KeyError"},
	"GET /ui/dead":      {"", "?queue={queue}"},
	"GET /ui/kinds":     {"", "?queue={queue}", "?queue={queue}&kind="},
	"GET /ui/confirm":   {"?verb=filter.retry&target=error%3D{group}+queue%3D{queue}", "?verb=filter.cancel&target=id>%3D1"},
	"GET /ui/charts":    {"", "?queue={queue}"},
	"GET /ui/schedule":  {"", "?name={schedule}"},
	"GET /ui/static/":   {"{version}/app.css"},

	"POST /ui/submit":          {" queue={queue}", " queue={queue}&kind=k&request_id={key}"},
	"POST /ui/schedule":        {" name={schedule}&old=1&cron=@yearly&kind=k", " name=new&cron=@yearly&kind=k"},
	"POST /ui/limits/{name}":   {" max_running=8"},
	"POST /ui/backfill/{name}": {" start_time=2025-01-01&end_time=2025-02-01"},
}

// actionTargets has the targets of the dashboard's actions, keyed by the first word of their verbs.
var actionTargets = map[string]string{
	"task": "{task}", "queue": "{queue}", "filter": "queue%3D{queue}", "schedule": "{schedule}", "cluster": "{master}",
	"worker": "{worker}", "batch": "{batch}",
}

// findInSources returns the first capture group of every match in the source files that a glob
// selects.
func findInSources(t *testing.T, files, pattern string) (out []string) {
	names, _ := filepath.Glob(files)
	for _, name := range names {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, findGroups(pattern, string(source))...)
	}
	if len(out) == 0 {
		t.Fatalf("%s has no %s", files, pattern)
	}
	return out
}

// allRoutes extracts every route, page, export and action from the source files, so that new ones
// are tested automatically. Reads come first and deletions last.
func (c *tenantCluster) allRoutes() []string {
	all := append(findInSources(c.t, "dashboard/*.go", `mux\.Handle(?:Func)?\("?([^",]+)`), "GET /metrics", "GET /readyz", "GET /debug/pprof/heap")
	for _, route := range findInSources(c.t, "routes.yaml", `(?m)^[ -]+(\w+: /\S*)`) {
		method, path, _ := strings.Cut(route, ":")
		all = append(all, strings.ToUpper(method)+path)
	}
	all = slices.DeleteFunc(all, func(route string) bool { return route == "POST /ui/do" })
	for _, verb := range dashboard.Verbs() {
		kind, _, _ := strings.Cut(verb, ".")
		fields := "verb=" + verb + "&back=/ui/submit&priority=4&signal=go&target=" + actionTargets[kind]
		if verb == "schedule.delete" { // the API's own deletion takes the other schedules
			fields = strings.Replace(fields, "{schedule}", "spare", 1)
			c.mustSend("acme", `POST /v1/schedules {"name": "spare", "spec": {"cron": "@yearly", "task": {"queue": "acme.main"}}}`)
		}
		all = append(all, "GET /ui/confirm?"+fields, "POST /ui/do yes=1&"+fields)
	}
	for _, list := range findInSources(c.t, "dashboard/download.go", `(?m)^\t"(\w+)": +\{`) {
		c.addPlaceholderValues("{file}", list+".json", list+".csv")
	}
	c.addPlaceholderValues("{version}", findGroups(`static/(\w+)/`, c.mustSend("admin", "GET /ui/"))[0])
	rank := func(route string) int { return strings.IndexByte("GPD", route[0]) }
	slices.SortStableFunc(all, func(a, b string) int { return rank(a) - rank(b) })
	return all
}

var placeholderPattern = regexp.MustCompile(`\{\w+\}`)

// expand returns the request once for every combination of values for its placeholders.
func (c *tenantCluster) expand(request string) (out []string) {
	name := placeholderPattern.FindString(request)
	if name == "" {
		return []string{request}
	}
	for _, value := range c.placeholders[name] {
		out = append(out, c.expand(strings.Replace(request, name, value, 1))...)
	}
	return out
}

// send sends a request of the form "METHOD PATH BODY" with the token of who, and returns the status
// and body. A GET with a body opens a WebSocket. For an endless stream, it returns only the first
// message.
func (c *tenantCluster) send(who, request string) (int, string) {
	c.t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	if method == "GET" && body != "" {
		s, resp := dialSocket(c.t, "wss://"+c.masters[0].addr+path, &websocket.DialOptions{HTTPClient: c.anonClient, HTTPHeader: http.Header{"Authorization": {"Bearer " + c.tokens[who]}}})
		if s == nil {
			return resp.StatusCode, ""
		}
		defer s.conn.CloseNow()
		s.send("%s", body)
		for {
			_, data, err := s.conn.Read(s.ctx)
			if err != nil {
				c.t.Fatalf("%s, %s: %v", who, request, err)
			}
			if !strings.HasPrefix(string(data), `{"position"`) { // skip the message that only confirms that the stream is open
				return http.StatusOK, string(data)
			}
		}
	}
	media := "application/json"
	if strings.HasPrefix(path, "/ui/") {
		media = "application/x-www-form-urlencoded"
	}
	if form, err := url.ParseQuery(body); err == nil && method == "POST" && strings.HasPrefix(path, "/ui/") {
		body = withHiddenFields(path, form, func(page string) (int, string) { return c.send(who, "GET "+page) }).Encode()
	}
	resp := c.openRequest(c.anonClient, c.masters[0], c.tokens[who], method, path, body, "Content-Type", media)
	defer resp.Body.Close()
	var received strings.Builder
	for r := bufio.NewReader(resp.Body); ; {
		line, err := r.ReadString('\n')
		received.WriteString(line)
		if err == io.EOF || strings.HasPrefix(line, "event: news") || strings.HasSuffix(path, ":watch") {
			return resp.StatusCode, received.String()
		} else if err != nil {
			c.t.Fatalf("%s, %s: %v", who, request, err)
		}
	}
}

var (
	tenantMarkerPatterns = map[string]*regexp.Regexp{"acme": regexp.MustCompile(`acme[.-]\w+`), "globex": regexp.MustCompile(`globex[.-]\w+`)}
	base64FieldPattern   = regexp.MustCompile(`":"[\w+/]{8,}=*"`)
)

// findTenantMarkers returns the names and texts of a tenant that occur in a response, in plain form
// or in base64. It omits those that also occur in the request.
func findTenantMarkers(tenant, request, response string) []string {
	for _, field := range base64FieldPattern.FindAllString(response, -1) {
		data, _ := base64.StdEncoding.DecodeString(strings.Trim(field, `":`)) // most fields are not base64
		response += " " + string(data)
	}
	return slices.DeleteFunc(tenantMarkerPatterns[tenant].FindAllString(response, -1), func(m string) bool { return strings.Contains(request, m) })
}

// The test calls every route with the ids and names of both tenants, and checks that no response
// leaks the other tenant's data.
func TestTenantsSeeNothingOfEachOther(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	w := startTenantCluster(t)
	w.checkTeamDashboard()
	seen := make(map[string]bool)
	for _, route := range w.allRoutes() {
		if !strings.HasPrefix(route, "GET") { // mutations are slower, so they get fewer targets
			w.placeholders["{task}"] = []string{"1", "2", "4"} // acme's archived and dead tasks, and a ready task of globex
			w.placeholders["{queue}"] = []string{"acme.main", "globex.main"}
			w.placeholders["{schedule}"] = []string{"acme-schedule", "globex-schedule"}
		}
		statuses, weakestUser := make(map[int]string), "acme submitter"
		if strings.HasPrefix(route, "GET") {
			weakestUser = "acme watcher"
		}
		suffixes := routeVariants[route]
		if suffixes == nil {
			suffixes = []string{""}
		}
		for _, suffix := range suffixes {
			for _, request := range w.expand(routePlaceholders.Replace(route) + suffix) {
				if strings.HasPrefix(request, "GET /ui/") && suffix == "" {
					w.send("admin", request) // fills the caches that viewers share
				}
				for _, who := range []string{weakestUser, "acme", "globex"} {
					status, body := w.send(who, request)
					statuses[status] = body
					us, them := "acme", "globex"
					if who == them {
						us, them = them, us
					}
					leaks := findTenantMarkers(them, request, body)
					for _, m := range findTenantMarkers(us, request, body) {
						seen[m] = true
						if who != us && m == "acme-secret" { // this user does not have the read role
							leaks = append(leaks, m)
						}
					}
					if len(leaks) > 0 && !slices.Contains(w.crossTenantRequests, request) {
						t.Errorf("%s, %s: %d with %q", who, request, status, slices.Compact(leaks))
					}
				}
			}
		}
		// A route counts as tested if it has served a tenant, or has rejected all of them.
		got := slices.Sorted(maps.Keys(statuses))
		rejection := http.StatusForbidden
		if strings.HasPrefix(route, "GET /ui/login/") { // a sign-in ignores the caller's token
			rejection = http.StatusUnauthorized
		}
		if len(got) == 0 || (got[0] >= 300 && !slices.Equal(got, []int{rejection}) && !slices.Contains(got, 409)) || slices.Contains(got, 500) {
			t.Errorf("%s was not played: it needs a row in parameters, variants or targets: got %v %.300s", route, got, cmp.Or(statuses[400], statuses[500]))
		}
	}
	for _, m := range []string{"secret", "kind", "label", "step", "schedule", "key", "worker", "program", "site", "batch"} {
		if !seen["acme-"+m] || !seen["globex-"+m] {
			t.Errorf("a tenant never saw its own %s", m)
		}
	}
}

// checkTeamDashboard checks that a team's pages show the team's own data, and that their links
// work.
func (c *tenantCluster) checkTeamDashboard() {
	b, opened := c.newBrowser(c.masters[0]), make(map[string]bool)
	b.logIn(c.tokens["acme watcher"])
	for page, want := range map[string]string{
		"/ui/": "Running, by queue", "/ui/charts": "acme.main", "/ui/submit": "acme-site", "/ui/queues/acme.main": "acme-worker",
		"/ui/tasks?kind=globex-kind": "all <b>0</b>", "/ui/tasks?worker=acme-worker&state=RUNNING": "running <b>1</b>",
		"/ui/events?queue=acme.later": "acme-token", "/ui/broadcasts": "acme-kind", "/ui/find?q=globex-old": "No results",
	} {
		_, body := b.getPage(page)
		if !strings.Contains(body, want) {
			c.t.Errorf("%s lacks %s: %s", page, want, body)
		}
		for _, link := range findGroups(`<a [^>]*href="([^"#:]+)["#]`, body) {
			if !opened[link] {
				opened[link] = true
				if status, _ := b.getPage("/" + html.UnescapeString(link)); status != http.StatusOK {
					c.t.Errorf("%s links to %s: %d", page, link, status)
				}
			}
		}
	}
	for _, page := range []string{"/ui/workers", "/ui/workers/both", "/ui/batches", "/ui/tokens", "/metrics"} {
		if status, _ := b.getPage(page); status != http.StatusForbidden {
			c.t.Errorf("%s: %d, want 403", page, status)
		}
	}
	if _, page := c.send("nobody", "GET /ui/static%2Fmissing"); strings.Contains(page, "n1") {
		c.t.Errorf("a page for a caller without a token: %s", page)
	}
}

// Live updates follow changes to the viewer's token: the banner drops a queue when the token loses
// its role there.
func TestLiveUpdatesFollowTheToken(t *testing.T) {
	t.Parallel()
	k := startKeyedCluster(t, 1)
	k.createDeadTask("mail")
	resp := k.openRequest(k.anonClient, k.masters[0], k.createToken("team", "read:mail,other"), "GET", "/ui/live", "")
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	awaitBanner := func(withError bool) {
		for lines.Scan() {
			if line := lines.Text(); strings.HasPrefix(line, `data: "`) && strings.Contains(line, "secret error") == withError {
				return
			}
		}
		t.Fatalf("want a banner, with the error: %v: %v", withError, lines.Err())
	}
	awaitBanner(true)
	if status, body := k.request(k.rootClient, k.masters[0], "", "PATCH", "/v1/tokens/team", `{"may": ["read:other"]}`); status != http.StatusOK {
		t.Fatalf("%d %s", status, body)
	}
	awaitBanner(false)
}

// A stream that follows a task gets no output from after the task has moved to another tenant's
// queue.
func TestFollowStopsOutputAfterMoveToOtherTenant(t *testing.T) {
	t.Parallel()
	k := startKeyedCluster(t, 1)
	w := &tenantCluster{keyedCluster: k, tokens: map[string]string{"admin": k.createToken("admin", "admin")}}
	w.mustSend("admin", `POST /v1/tasks {"queue": "acme.main"}`)
	resp := k.openRequest(k.anonClient, k.masters[0], k.createToken("acme", "read:acme.*"), "GET", "/v1/tasks/1:follow", "")
	defer resp.Body.Close()
	stream := bufio.NewReader(resp.Body)
	if first, err := stream.ReadString('\n'); !strings.Contains(first, "acme.main") {
		t.Fatalf("got %s, %v, want the task", first, err)
	}
	w.mustSend("admin", `PATCH /v1/tasks/1 {"queue": "globex.main"}`)
	attempt := findGroups(`("task":"1","fence":"\d+")`, w.mustSend("admin", `POST /v1/workers/w:poll {"boot_id": "b", "max": 1, "poll_seq": 1, "wait": "20s", "queues": [{"queue": "globex.main"}]}`))[0]
	secret := base64.StdEncoding.EncodeToString([]byte("globex-secret"))
	w.mustSend("admin", `POST /v1/workers/w:heartbeat {"boot_id": "b", "progress": [{`+attempt+`, "message": "globex-progress"}], "output": [{`+attempt+`, "stream": "STDOUT", "data": "`+secret+`"}]}`)
	w.mustSend("admin", `POST /v1/workers/w:complete {"boot_id": "b", "completion": {`+attempt+`}}`)
	rest, err := io.ReadAll(stream)
	if leaks := findTenantMarkers("globex", "globex.main", string(rest)); err != nil || len(leaks) > 0 || !strings.Contains(string(rest), "SUCCEEDED") {
		t.Errorf("got %q, %v in %s, want only the task's queue and state", leaks, err, rest)
	}
}
