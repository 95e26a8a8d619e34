package post_test

import (
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/testport"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker/post"
)

// However an application misbehaves, the request is aborted when the attempt finishes, and reads no
// more than a result can hold.
func TestBadServers(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	const timeout = 300 * time.Millisecond
	ended := make(chan string, 10)
	var sent atomic.Int64
	m, _ := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead {
			return
		}
		kind := r.Header.Get("Taskraft-Kind")
		defer func() { ended <- kind }()
		_, _ = io.Copy(io.Discard, r.Body) // a server notices a disconnected client only after it has read the body
		flush := func() { _ = http.NewResponseController(w).Flush() }
		switch kind {
		case "slow":
			<-r.Context().Done()
		case "dies":
			panic(http.ErrAbortHandler)
		case "dies-later":
			w.Header().Set("Content-Length", "100")
			_, _ = w.Write([]byte("half of"))
			flush()
			panic(http.ErrAbortHandler)
		case "trickles":
			for r.Context().Err() == nil {
				_, _ = w.Write([]byte("."))
				flush()
				<-time.After(10 * time.Millisecond)
			}
		case "error-trickles":
			w.WriteHeader(http.StatusNotFound)
			flush()
			<-r.Context().Done()
		case "gigabyte", "error-of-gigabyte":
			if kind != "gigabyte" {
				w.WriteHeader(http.StatusBadRequest)
			}
			for chunk := make([]byte, 1<<20); sent.Load() < 1<<30; {
				n, err := w.Write(chunk)
				sent.Add(int64(n))
				if err != nil {
					return
				}
			}
		case "endless-header":
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			_, err = io.WriteString(conn, "HTTP/1.1 200 OK\r\n")
			for err == nil {
				_, err = io.WriteString(conn, "X: "+strings.Repeat("x", 1000)+"\r\n")
			}
		}
	})
	for _, tt := range []struct{ kind, want string }{
		{"slow", "attempt timed out"},
		{"dies", "EOF"},
		{"dies-later", "read the response: unexpected EOF"},
		{"trickles", "attempt timed out"},
		{"error-trickles", "404 Not Found"},
		{"gigabyte", ""},
		{"error-of-gigabyte", "400 Bad Request"},
		{"endless-header", "response headers exceeded"},
	} {
		sent.Store(0)
		limit := timeout
		if tt.want != "attempt timed out" {
			limit = time.Minute
		}
		record := runTask(t, m, client.Task{Kind: tt.kind, Timeout: limit, MaxAttempts: 1})
		if tt.kind == "gigabyte" { // a 2xx status means success, however large the body is
			if record.GetState() != taskraftv1.TaskState_SUCCEEDED || !strings.Contains(string(record.GetResult()), "larger than 16777216 bytes") {
				t.Errorf("%s: %v with the result %.100q", tt.kind, record.GetState(), record.GetResult())
			}
		} else if record.GetState() != taskraftv1.TaskState_DEAD || !strings.Contains(record.GetError(), tt.want) {
			t.Errorf("%s: %v with %q, want %q", tt.kind, record.GetState(), record.GetError(), tt.want)
		}
		select {
		case <-ended:
		case <-time.After(time.Minute):
			t.Fatalf("%s: the request goes on", tt.kind)
		}
		if n := sent.Load(); n > 64<<20 {
			t.Errorf("%s: %d bytes were taken", tt.kind, n)
		}
	}
}

// Cancelling a task aborts its request.
func TestCancel(t *testing.T) {
	began, ended := make(chan struct{}), make(chan struct{})
	m, _ := startAppAndWorker(t, func(_ http.ResponseWriter, r *http.Request) {
		close(began)
		<-r.Context().Done()
		close(ended)
	})
	r, err := m.Client().Submit(t.Context(), client.Task{})
	if err != nil {
		t.Fatal(err)
	}
	<-began
	if _, _, err := m.Client().Cancel(t.Context(), r.ID, "not needed"); err != nil {
		t.Fatal(err)
	}
	<-ended
	if record, err := m.Client().Wait(t.Context(), r.ID); record.GetState() != taskraftv1.TaskState_CANCELLED {
		t.Errorf("the task is %v (%v)", record, err)
	}
}

// A task uses no attempt while the application is down, and runs when the application is back.
func TestApplicationIsDown(t *testing.T) {
	addr := testport.Address(t)
	m := startWorker(t, post.Config{URL: "http://" + addr})
	r, err := m.Client().Submit(t.Context(), client.Task{MaxAttempts: 1})
	if err != nil {
		t.Fatal(err)
	}
	for {
		task, err := m.Client().Get(t.Context(), r.ID)
		if err != nil {
			t.Fatal(err)
		}
		if len(task.GetEnded()) > 0 {
			break
		}
		<-time.After(10 * time.Millisecond)
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	app := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	go func() { _ = app.Serve(l) }()
	defer app.Close()
	task, err := m.Client().Wait(t.Context(), r.ID)
	if err != nil || task.GetFailures() != 0 || !strings.Contains(task.GetEnded()[0].GetError(), "connection refused") {
		t.Errorf("the task is %v (%v)", task, err)
	}
}
