package e2e

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// jsonResponse is a master's HTTP response, with its JSON body decoded.
type jsonResponse struct {
	status int
	header http.Header
	body   map[string]any
}

func (r *jsonResponse) stringField(name string) string { s, _ := r.body[name].(string); return s }

// doHTTP makes one request, and decodes the JSON response. header holds alternating names and
// values.
func doHTTP(ctx context.Context, method, url, body string, header ...string) (*jsonResponse, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultTransport.RoundTrip(req) // does not follow redirects
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	a := &jsonResponse{status: resp.StatusCode, header: resp.Header}
	err = json.Unmarshal(text, &a.body)
	return a, err
}

// mustHTTP calls doHTTP, and fails the test unless the response has the given status.
func mustHTTP(t testing.TB, status int, method, url, body string, header ...string) *jsonResponse {
	t.Helper()
	a, err := doHTTP(withTimeout(t, time.Minute), method, url, body, header...)
	must(t, err)
	if a.status != status {
		t.Fatalf("%s %s: got %d, want %d: %v", method, url, a.status, status, a.body)
	}
	return a
}

// submitOverHTTP submits a task with an Idempotency-Key derived from i, and returns its id. It
// tries the masters in turn until one accepts the task.
func submitOverHTTP(t *testing.T, masters []*localcluster.Master, i int, body string) string {
	t.Helper()
	ctx := withTimeout(t, time.Minute)
	for n := i; ; n++ {
		m := masters[n%len(masters)]
		a, err := doHTTP(ctx, "POST", "http://"+m.HTTP+"/tasks", body, "Idempotency-Key", fmt.Sprintf("key-%d", i))
		switch {
		case err == nil && (a.status == 201 || a.status == 200):
			return a.stringField("id")
		case err == nil && a.status < 500:
			t.Fatalf("submit %d: %d %v", i, a.status, a.body)
		case ctx.Err() != nil:
			t.Fatalf("submit %d: %v", i, context.Cause(ctx))
		}
	}
}

// TestPythonWorker runs the worker in examples/python while tasks are submitted over HTTP to each
// master in turn, and kills the leader halfway through. Each task must succeed in its first
// attempt.
func TestPythonWorker(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	args := []string{filepath.Join(repoRoot, "examples", "python", "worker.py"), "py", leader.HTTP}
	for _, f := range followers {
		args = append(args, f.HTTP)
	}
	log := filepath.Join(c.Dir(), "python.log")
	python, err := exec.LookPath("python3")
	must(t, err)
	worker, err := localcluster.Start(localcluster.Spec{Name: "python", Path: python, Args: args, Log: log})
	must(t, err)
	t.Cleanup(func() { must(t, worker.Kill()) })

	const n = 120
	ids := make([]string, n)
	for i := range n {
		text := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "task %d", i))
		ids[i] = submitOverHTTP(t, c.Masters(), i, `{"queue": "py", "payload": "`+text+`"}`)
		if i == n/2 {
			must(t, leader.Kill())
		}
	}
	url := "http://" + followers[0].HTTP
	for i, id := range ids {
		var got *jsonResponse
		must(t, localcluster.Poll(withTimeout(t, time.Minute), 10*time.Millisecond, "task "+id+" has ended", func() bool {
			got, err = doHTTP(t.Context(), "GET", url+"/tasks/"+id, "", "Prefer", "wait=20")
			return err == nil && got.status == 200 && got.stringField("state") == "SUCCEEDED"
		}))
		want := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "TASK %d", i))
		if got.stringField("result") != want || got.body["attempts"] != 1.0 {
			t.Errorf("task %s: got %v", id, got.body)
		}
	}
	must(t, leader.Start())
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
	_, _, err = c.Digest(withTimeout(t, time.Minute))
	must(t, err)
}

// TestFollowerHTTP checks that a follower forwards or redirects the HTTP requests that need the
// leader. It then checks the responses of a master that has lost its quorum.
func TestFollowerHTTP(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	followers, err := c.Followers(withTimeout(t, time.Minute))
	must(t, err)
	url := "http://" + followers[0].HTTP
	leaderURL := "http://" + leader.HTTP

	a := mustHTTP(t, 201, "POST", url+"/tasks", `{"cmd": "touch test.txt"}`)
	if got := a.header.Get("Taskraft-Leader"); got != leaderURL {
		t.Errorf("Taskraft-Leader %q, want %q", got, leaderURL)
	}
	mustHTTP(t, 200, "GET", url+"/tasks/"+a.stringField("id"), "")
	mustHTTP(t, 200, "GET", url+"/v1/tasks/"+a.stringField("id")+"?consistency=stale&min_index="+a.header.Get("Taskraft-Index"), "")
	mustHTTP(t, 200, "POST", url+"/v1/tasks/"+a.stringField("id")+":cancel", `{"reason": "sent to a follower"}`, "Origin", url)
	if got := mustHTTP(t, 307, "POST", url+"/v1/tasks?redirect=1", `{}`); got.header.Get("Location") != leaderURL+"/v1/tasks" {
		t.Errorf("Location %q, want %s/v1/tasks", got.header.Get("Location"), leaderURL)
	}
	mustHTTP(t, 200, "GET", url+"/readyz", "")

	must(t, leader.Kill())
	must(t, followers[1].Kill())
	mustHTTP(t, 200, "GET", url+"/livez", "")
	must(t, localcluster.Poll(withTimeout(t, time.Minute), pollInterval, "a master alone is not ready", func() bool {
		got, err := doHTTP(t.Context(), "GET", url+"/readyz", "")
		return err == nil && got.status == 503 && strings.Contains(fmt.Sprint(got.body["checks"]), "no leader is known")
	}))
	got := mustHTTP(t, 503, "POST", url+"/tasks", `{}`)
	if got.header.Get("Retry-After") == "" || got.stringField("reason") != "NO_LEADER" {
		t.Errorf("without a leader: %v %v", got.header, got.body)
	}
	mustHTTP(t, 200, "GET", url+"/v1/tasks?consistency=stale", "")

	must(t, leader.Start())
	must(t, localcluster.Poll(withTimeout(t, time.Minute), pollInterval, "two masters accept", func() bool {
		got, err := doHTTP(t.Context(), "POST", "http://"+leader.HTTP+"/tasks", `{}`)
		return err == nil && got.status == 201
	}))
}

const pollInterval = 20 * time.Millisecond
