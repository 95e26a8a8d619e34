package web_test

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// keyedCluster is a test cluster with a cluster key. The leader is first in masters.
type keyedCluster struct {
	t          *testing.T
	masters    []*testMaster
	key        *trust.Key
	rootClient *http.Client
	anonClient *http.Client
	workerSeq  int
}

func startKeyedCluster(t *testing.T, n int) *keyedCluster {
	t.Helper()
	k := &keyedCluster{t: t, key: newKey(t)}
	k.masters = startMastersWith(t, n, func() *trust.Negotiator { return trust.NewNegotiator(newCredentials(t, trust.Master, k.key), false) })
	k.rootClient, k.anonClient = k.newHTTPClient(newCredentials(t, trust.Root, k.key).Client(trust.HTTP)), k.newHTTPClient(&tls.Config{InsecureSkipVerify: true})
	return k
}

func (k *keyedCluster) newHTTPClient(c *tls.Config) *http.Client {
	tr := &http.Transport{TLSClientConfig: c}
	k.t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr, Timeout: 2 * time.Minute}
}

// openRequest makes a request, with a bearer token unless token is empty. The caller must close the
// response body.
func (k *keyedCluster) openRequest(c *http.Client, m *testMaster, token, method, path, body string, header ...string) *http.Response {
	k.t.Helper()
	req, err := http.NewRequestWithContext(k.t.Context(), method, "https://"+m.addr+path, strings.NewReader(body))
	if err != nil {
		k.t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	for i := 0; i+1 < len(header); i += 2 {
		if header[i] == "Host" {
			req.Host = header[i+1]
		}
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := c.Do(req)
	if err != nil {
		k.t.Fatalf("%s %s: %v", method, path, err)
	}
	return resp
}

// request is like openRequest, but returns the status and the whole body. It retries after a 503,
// which means that the masters were too busy to keep a leader, and have changed nothing.
func (k *keyedCluster) request(c *http.Client, m *testMaster, token, method, path, body string, header ...string) (int, string) {
	k.t.Helper()
	for timeout := time.After(2 * time.Minute); ; {
		resp := k.openRequest(c, m, token, method, path, body, header...)
		data, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			k.t.Fatalf("%s %s: %v", method, path, err)
		}
		if resp.StatusCode != http.StatusServiceUnavailable {
			return resp.StatusCode, string(data)
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-timeout:
			k.t.Fatalf("%s %s: %s for two minutes: %s", method, path, resp.Status, data)
		}
	}
}

// postAsRoot makes a POST request with the cluster key that must succeed, and returns a string
// field of the response.
func (k *keyedCluster) postAsRoot(path, body, field string) string {
	k.t.Helper()
	status, respBody := k.request(k.rootClient, k.masters[0], "", "POST", path, body)
	var got map[string]any
	if err := json.Unmarshal([]byte(respBody), &got); err != nil || status >= 300 {
		k.t.Fatalf("POST %s %s: %d %s", path, body, status, respBody)
	}
	text, _ := got[field].(string)
	return text
}

// createToken creates a token with the given roles, and returns its secret.
func (k *keyedCluster) createToken(name string, may ...string) string {
	k.t.Helper()
	list, err := json.Marshal(may)
	if err != nil {
		k.t.Fatal(err)
	}
	return k.postAsRoot("/v1/tokens", `{"name": "`+name+`", "may": `+string(list)+`}`, "secret")
}

// readPermissionTable returns the rows of the table of roles and methods. The first row has the
// names of the roles.
func readPermissionTable(t *testing.T) (rows [][]string) {
	t.Helper()
	data, err := os.ReadFile("../../rpc/testdata/rights.tsv")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		rows = append(rows, strings.Split(strings.TrimSuffix(line, "\n"), "\t"))
	}
	return rows
}

// checkPermissions makes every request in the permission table. A request must be allowed if and
// only if its cell in the role's column is in allowedCells.
func (k *keyedCluster) checkPermissions(who string, c *http.Client, token string, rows [][]string, role int, allowedCells []string) {
	k.t.Helper()
	for _, row := range rows[1:] {
		method, path, found := strings.Cut(row[2], " ")
		if !found {
			continue
		}
		filled := strings.SplitN(k.fillPlaceholders(path+"\n"+row[3]), "\n", 2)
		resp := k.openRequest(c, k.masters[0], token, method, filled[0], filled[1])
		if !strings.Contains(path, ":watch") { // those streams never finish
			_, _ = io.Copy(io.Discard, resp.Body) // lets the next request reuse the connection
		}
		resp.Body.Close()
		want := slices.Contains(allowedCells, row[4+role])
		if got := resp.StatusCode; (got != http.StatusForbidden) != want || got == http.StatusUnauthorized || got == http.StatusNotImplemented {
			k.t.Errorf("%s, %s %s: %s, want it allowed: %v", who, row[2], row[3], resp.Status, want)
		}
	}
}

// Each role has the same permissions over HTTP as over gRPC. rpc/auth_roles_test.go uses the same
// table.
func TestRolePermissionsOverHTTP(t *testing.T) {
	k, rows := startKeyedCluster(t, 1), readPermissionTable(t)
	for i, role := range rows[0][4:] {
		for n, scope := range []struct {
			queues string
			cells  []string
		}{{":mail", []string{"queue", "any"}}, {":other", []string{"any"}}, {"", []string{"queue", "any", "all"}}} {
			if role == "admin" && scope.queues != "" {
				continue
			}
			k.checkPermissions(role+scope.queues, k.anonClient, k.createToken(role+strconv.Itoa(n), role+scope.queues), rows, i, scope.cells)
		}
	}
}

// fillPlaceholders replaces the placeholders in a request, and creates the objects that they refer
// to.
func (k *keyedCluster) fillPlaceholders(request string) string {
	k.t.Helper()
	for name, value := range map[string]func() string{
		"{task}":  func() string { return k.postAsRoot("/v1/tasks", `{"queue": "mail"}`, "id") },
		"{batch}": func() string { return k.postAsRoot("/v1/batches", `{"tasks": [{"queue": "mail"}]}`, "id") },
		"{schedule}": func() string {
			k.postAsRoot("/v1/schedules", `{"name": "s", "replace": true, "spec": {"cron": "0 3 1 1 *", "task": {"queue": "mail"}}}`, "name")
			return "s"
		},
		"{worker}": func() string { k.workerSeq++; return "w" + strconv.Itoa(k.workerSeq) },
		"{closed}": func() string {
			addr, err := localcluster.FreeAddress()
			if err != nil {
				k.t.Fatal(err)
			}
			return addr[strings.LastIndexByte(addr, ':')+1:]
		},
	} {
		if strings.Contains(request, name) {
			request = strings.ReplaceAll(request, name, value())
		}
	}
	return request
}

// Every master accepts a token. The leader authorizes a forwarded request with the caller's own
// token and address, which the follower passes on.
func TestTokensWorkAtEveryMaster(t *testing.T) {
	k := startKeyedCluster(t, 3)
	ci := k.createToken("ci", "submit:build")
	here := k.postAsRoot("/v1/tokens", `{"name": "here", "may": ["submit"], "from": ["127.0.0.1"]}`, "secret")
	elsewhere := k.postAsRoot("/v1/tokens", `{"name": "elsewhere", "may": ["submit"], "from": ["10.0.0.0/8"]}`, "secret")
	parsed, err := trust.ParseToken(ci)
	if err != nil {
		t.Fatal(err)
	}
	creds, err := trust.FromToken(parsed)
	if err != nil {
		t.Fatal(err)
	}
	byTLS := k.newHTTPClient(creds.Client(trust.HTTP))
	for i, m := range k.masters {
		k.awaitCatchUp(m)
		for _, c := range []struct {
			name, token, queue string
			client             *http.Client
			status             int
			says               string
		}{
			{"allowed", ci, "build", k.anonClient, 201, `"id"`},
			{"not allowed", ci, "mail", k.anonClient, 403, "ci may submit to build, not to mail: taskraft token allow ci --may submit:mail"},
			{"allowed, by TLS", "", "build", byTLS, 201, `"id"`},
			{"not allowed, by TLS", "", "mail", byTLS, 403, "NO_RIGHT"},
			{"from here", here, "x", k.anonClient, 201, `"id"`},
			{"from elsewhere", elsewhere, "x", k.anonClient, 401, "is not accepted from 127.0.0.1"},
			{"nobody", "", "build", k.anonClient, 401, "NO_CLUSTER_KEY"},
			{"damaged", ci[:len(ci)-1], "build", k.anonClient, 401, "TOKEN_REFUSED"},
			{"with the cluster key", "", "mail", k.rootClient, 201, `"id"`},
			{"a token and the cluster key", ci, "build", k.rootClient, 401, "two sets of credentials"},
		} {
			// A caller cannot change its identity or its address by adding a header.
			got, body := k.request(c.client, m, c.token, "POST", "/v1/tasks", `{"queue": "`+c.queue+`"}`, "X-Forwarded-For", "10.0.0.1")
			if got != c.status || !strings.Contains(body, c.says) {
				t.Errorf("master %d, %s: %d %s, want %d with %q", i, c.name, got, body, c.status, c.says)
			}
		}
	}
	if _, body := k.request(k.rootClient, k.masters[0], "", "GET", "/v1/events?types=created", ""); !strings.Contains(body, `"principal":"client:ci/127.0.0.1`) {
		t.Errorf("no event names the token: %s", body)
	}
}

// awaitCatchUp waits until a master has applied everything that any master has applied.
func (k *keyedCluster) awaitCatchUp(m *testMaster) {
	k.t.Helper()
	newest := uint64(0)
	for _, other := range k.masters { // the first master may no longer be the leader
		newest = max(newest, other.node.Position().Index)
	}
	index := strconv.FormatUint(newest, 10)
	if status, body := k.request(k.rootClient, m, "", "GET", "/v1/queues?min_index="+index, ""); status != http.StatusOK {
		k.t.Fatalf("%d %s", status, body)
	}
}

// Revoking a token closes its streams, including event streams, the dashboard's live updates and
// forwarded streams.
func TestStreamsCloseWhenTokenIsRevoked(t *testing.T) {
	k := startKeyedCluster(t, 3)
	token := k.createToken("viewer", "read")
	var open []*http.Response
	for _, m := range k.masters {
		k.awaitCatchUp(m)
		task := k.postAsRoot("/v1/tasks", `{"queue": "mail"}`, "id")
		for _, path := range []string{"/v1/events:watch", "/ui/live", "/v1/tasks/" + task + ":follow"} {
			resp := k.openRequest(k.anonClient, m, token, "GET", path, "")
			defer resp.Body.Close()
			if _, err := bufio.NewReader(resp.Body).ReadByte(); err != nil || resp.StatusCode != http.StatusOK {
				t.Fatalf("%s: %s, %v", path, resp.Status, err)
			}
			open = append(open, resp)
		}
	}
	if status, body := k.request(k.rootClient, k.masters[0], "", "DELETE", "/v1/tokens/viewer", ""); status != http.StatusOK {
		t.Fatalf("%d %s", status, body)
	}
	for _, resp := range open {
		if _, err := io.Copy(io.Discard, resp.Body); err != nil && strings.Contains(err.Error(), "Timeout") {
			t.Errorf("%s outlives its token: %v", resp.Request.URL, err)
		}
	}
}
