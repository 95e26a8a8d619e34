package post_test

import (
	"context"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/trace"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
	"github.com/taskraft/taskraft/worker/post"
)

// startAppAndWorker starts an application, a master, and a worker that delivers the master's tasks
// to the application.
func startAppAndWorker(t *testing.T, app http.HandlerFunc) (*tasktest.Master, *httptest.Server) {
	t.Helper()
	s := httptest.NewServer(app)
	t.Cleanup(s.Close)
	return startWorker(t, post.Config{URL: s.URL + "/task?key=secret"}), s
}

func startWorker(t *testing.T, cfg post.Config) *tasktest.Master {
	t.Helper()
	h, err := post.Handler(cfg)
	if err != nil {
		t.Fatal(err)
	}
	m := tasktest.Start(t)
	m.Work(worker.Config{Slots: 4, Default: h, Queues: []worker.Queue{{Name: "default"}, {Name: "mail"}}})
	return m
}

// runTask submits a task, and returns its record when it has finished.
func runTask(t *testing.T, m *tasktest.Master, task client.Task) *taskraftv1.Task {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	r, err := m.Client().Submit(ctx, task)
	if err != nil {
		t.Fatal(err)
	}
	record, err := m.Client().Wait(ctx, r.ID)
	if record == nil {
		record, _ = m.Client().Get(t.Context(), r.ID)
		t.Fatalf("%v: %v", err, record)
	}
	return record
}

// The application receives the payload and the task's headers, and its response becomes the result.
func TestRequest(t *testing.T) {
	got := make(chan *http.Request, 1)
	m, _ := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- r
		w.Header().Set("Content-Type", "text/plain")
		w.WriteHeader(http.StatusCreated)
		_, _ = w.Write([]byte(strings.ToUpper(string(body))))
	})
	record := runTask(t, m, client.Task{Queue: "mail", Kind: "é mail\u2028/100%", Payload: []byte("hello"), ContentType: "text/x-greeting; charset=utf-8"})
	if record.GetState() != taskraftv1.TaskState_SUCCEEDED || string(record.GetResult()) != "HELLO" || record.GetResultContentType() != "text/plain" {
		t.Errorf("the task is %v", record)
	}
	r := <-got
	key := r.Header.Get("Idempotency-Key")
	if !strings.HasPrefix(key, "1-") || r.Header.Get("Taskraft-Fence") == "" {
		t.Errorf("idempotency key %q, fence %q", key, r.Header.Get("Taskraft-Fence"))
	}
	for _, name := range []string{"Taskraft-Fence", "Idempotency-Key"} {
		r.Header.Del(name)
	}
	want := http.Header{
		"Accept-Encoding": nil, "Content-Length": {"5"}, "Content-Type": {"text/x-greeting; charset=utf-8"}, "User-Agent": {"Taskraft"},
		"Taskraft-Failures": {"0"}, "Taskraft-Last-Attempt": {"false"},
		"Taskraft-Task": {"1"}, "Taskraft-Attempt": {"1"}, "Taskraft-Queue": {"mail"}, "Taskraft-Kind": {"%C3%A9%20mail%E2%80%A8/100%25"},
	}
	delete(want, "Accept-Encoding")
	if diff := cmp.Diff(want, r.Header); diff != "" || r.Method != http.MethodPost || r.URL.String() != "/task?key=secret" {
		t.Errorf("%s %s: %s", r.Method, r.URL, diff)
	}
}

func TestCorrectedPayloadHasANewKey(t *testing.T) {
	keys := make(chan string, 1)
	m, _ := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) {
		keys <- r.Header.Get("Idempotency-Key")
		w.WriteHeader(http.StatusBadRequest)
	})
	record := runTask(t, m, client.Task{Payload: []byte("-5")})
	// Workers of every version must agree on this key.
	first := "1-" + strconv.FormatInt(record.GetSubmitTime().AsTime().UnixNano(), 36)
	got := []string{<-keys}
	for _, payload := range []*client.Payload{nil, {Data: []byte("-5")}, {Data: []byte("5")}, nil, {Data: []byte("6")}} {
		if _, err := m.Client().RetryWith(t.Context(), record.GetId(), client.RetryOptions{Payload: payload}); err != nil {
			t.Fatal(err)
		}
		got = append(got, <-keys)
		if ended, err := m.Client().Wait(t.Context(), record.GetId()); ended == nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff([]string{first, first, first, first + "-p1", first + "-p1", first + "-p2"}, got); diff != "" {
		t.Errorf("keys (-want +got):\n%s", diff)
	}
}

// A payload without a content type is sent as JSON if it is valid JSON.
func TestContentTypes(t *testing.T) {
	m, _ := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte(r.Header.Get("Content-Type"))) })
	for _, tt := range []struct {
		payload, contentType, want string
		state                      taskraftv1.TaskState
	}{
		{`{"to": "ada"}`, "", "application/json", taskraftv1.TaskState_SUCCEEDED},
		{"to ada", "", "", taskraftv1.TaskState_SUCCEEDED},
		{`{"to": "ada"}`, "text/plain", "text/plain", taskraftv1.TaskState_SUCCEEDED},
		{"to ada", "text/é; x=100%", "text/é; x=100%", taskraftv1.TaskState_SUCCEEDED},
	} {
		record := runTask(t, m, client.Task{Payload: []byte(tt.payload), ContentType: tt.contentType})
		if record.GetState() != tt.state || string(record.GetResult()) != tt.want {
			t.Errorf("%q as %q: %v %q %s", tt.payload, tt.contentType, record.GetState(), record.GetResult(), record.GetError())
		}
	}
}

// The request belongs to the trace of its task.
func TestTrace(t *testing.T) {
	m, _ := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte(r.Header.Get("traceparent"))) })
	sc := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{15: 7}, SpanID: trace.SpanID{7: 9}, TraceFlags: trace.FlagsSampled})
	r, err := m.Client().Submit(trace.ContextWithRemoteSpanContext(t.Context(), sc), client.Task{})
	if err != nil {
		t.Fatal(err)
	}
	task, err := m.Client().Wait(t.Context(), r.ID)
	if got := string(task.GetResult()); err != nil || !strings.HasPrefix(got, "00-"+sc.TraceID().String()+"-") || !strings.HasSuffix(got, "-01") {
		t.Errorf("traceparent: %s (%v)", got, err)
	}
}

// Each response status has the right consequence for the task.
func TestResponseStatuses(t *testing.T) {
	elsewhere := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("a redirect was followed") }))
	defer elsewhere.Close()
	m, s := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) {
		status := r.Header.Get("Taskraft-Kind")
		second := r.Header.Get("Taskraft-Attempt") != "1"
		w.Header().Set("Location", elsewhere.URL)
		if second && status != "404" {
			return // the retry succeeds
		}
		w.Header().Set("Content-Type", r.Header.Get("Content-Type"))
		w.Header().Set("Retry-After", "0")
		w.WriteHeader(map[string]int{"302": 302, "307": 307, "404": 404, "408": 408, "422": 422, "425": 425, "429": 429, "500": 500, "503": 503, "599": 599}[status])
		_, _ = io.Copy(w, r.Body)
	})
	const again, dead = taskraftv1.TaskState_SUCCEEDED, taskraftv1.TaskState_DEAD
	for _, tt := range []struct {
		status, body, contentType string
		state                     taskraftv1.TaskState
		want                      string
	}{
		{"302", "", "", dead, "302 Found (redirects are not followed: configure the final URL): " + elsewhere.URL},
		{"307", "", "", dead, "307 Temporary Redirect (redirects are not followed: configure the final URL): " + elsewhere.URL},
		{"404", "<h1>Not here</h1>", "text/html; charset=utf-8", dead, "404 Not Found"},
		{"422", "no such user\n  at line 7", "text/plain", dead, "422 Unprocessable Entity: no such user"},
		{"408", "", "", again, "408 Request Timeout"},
		{"425", "", "", again, "425 Too Early"},
		{"429", "slowly", "text/plain", again, "429 Too Many Requests: slowly"},
		{"500", "", "", again, "500 Internal Server Error"},
		{"503", "", "", again, "503 Service Unavailable"},
		{"599", "", "", again, "599"},
	} {
		record := runTask(t, m, client.Task{Kind: tt.status, Payload: []byte(tt.body), ContentType: tt.contentType, BackoffBase: time.Hour, BackoffMax: time.Hour})
		want := "POST " + s.URL + "/task: " + tt.want
		if got := record.GetEnded()[0].GetError(); record.GetState() != tt.state || got != want {
			t.Errorf("%s: %v with %q, want %v with %q", tt.status, record.GetState(), got, tt.state, want)
		}
		if tt.state == dead && string(record.GetResult()) != tt.body {
			t.Errorf("%s: the task keeps %q, want the answer", tt.status, record.GetResult())
		}
	}
}

// Invalid settings are rejected, and the errors do not reveal secrets.
func TestInvalidConfig(t *testing.T) {
	dir := t.TempDir()
	file := func(text string, mode os.FileMode) string {
		name := filepath.Join(dir, "key-"+base64.RawURLEncoding.EncodeToString([]byte(text)))
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(name, mode); err != nil {
			t.Fatal(err)
		}
		return name
	}
	const good = "http://127.0.0.1:1/task"
	for _, tt := range []struct {
		cfg  post.Config
		want string
	}{
		{post.Config{}, "want http://HOST:PORT/PATH"},
		{post.Config{URL: "127.0.0.1:3000/task"}, "not a URL"},
		{post.Config{URL: "ftp://127.0.0.1/task"}, "want http://"},
		{post.Config{URL: "http:///task"}, "want http://"},
		{post.Config{URL: "http://ada:s3cret@127.0.0.1:port/"}, "not a URL"},
		{post.Config{URL: good, MaxResult: 17 << 20}, "max result"},
		{post.Config{URL: good, Hold: "tenant"}, `want "queue" or "key"`},
		{post.Config{URL: good, SignKeyFile: filepath.Join(dir, "none")}, "no such file"},
		{post.Config{URL: good, SignKeyFile: file("", 0o600)}, "contains no key"},
		{post.Config{URL: good, SignKeyFile: file("s3cret", 0o600)}, "key 1: want whsec_"},
		{post.Config{URL: good, SignKeyFile: file("whsec_czNjcmV0", 0o600)}, "key 1: want whsec_"},
		{post.Config{URL: good, SignKeyFile: file("whsec_", 0o644)}, "all users can read the key"},
	} {
		_, err := post.Handler(tt.cfg)
		if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%+v: %v, want %s", tt.cfg, err, tt.want)
		}
	}
}
