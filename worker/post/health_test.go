package post_test

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
	"github.com/taskraft/taskraft/worker/post"
)

// respond writes a status. For status 0 it closes the connection instead.
func respond(w http.ResponseWriter, status int) {
	if status == 0 {
		panic(http.ErrAbortHandler)
	}
	w.WriteHeader(status)
}

func submit(t *testing.T, m *tasktest.Master, n int, task client.Task) (ids []uint64) {
	t.Helper()
	for range n {
		r, err := m.Client().Submit(t.Context(), task)
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, r.ID)
	}
	return ids
}

func waitFinished(t *testing.T, m *tasktest.Master, id uint64) *taskraftv1.Task {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	record, err := m.Client().Wait(ctx, id)
	if record == nil {
		t.Fatalf("task %d: %v", id, err)
	}
	return record
}

// While the whole endpoint fails, tasks with a single attempt survive.
func TestOutages(t *testing.T) {
	for name, tt := range map[string]struct{ post, head, mayDie int }{
		"proxy without a backend":     {502, 502, 0},
		"proxy that knows only POST":  {504, 501, 2},
		"proxy that denies HEAD":      {502, 403, 0},
		"proxy that rejects HEAD":     {502, 405, 2},
		"TCP proxy without a backend": {0, 0, 0},
		"wrong key":                   {401, 405, 0},
		"wrong key in Laravel":        {403, 405, 0},
		"maintenance in the route":    {503, 405, 2},
		"rate limit":                  {429, 405, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const tasks = 4 // one for each slot
			var together sync.WaitGroup
			together.Add(tasks)
			m, _ := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodHead {
					respond(w, tt.head)
				} else if r.Header.Get("Taskraft-Attempt") == "1" {
					together.Done()
					together.Wait()
					respond(w, tt.post)
				}
			})
			dead := 0
			for _, id := range submit(t, m, tasks, client.Task{MaxAttempts: 1}) {
				if record := waitFinished(t, m, id); record.GetState() != taskraftv1.TaskState_SUCCEEDED {
					dead++
				}
			}
			if dead > tt.mayDie {
				t.Errorf("%d tasks are dead, want at most %d", dead, tt.mayDie)
			}
		})
	}
}

// The masters count the sixth UNWELL release in a row as a failure. A task survives an outage with
// more releases than that, which this test produces with many workers.
func TestLongOutage(t *testing.T) {
	t.Parallel()
	const workers = 8
	var posts atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodHead || posts.Add(1) < workers {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	t.Cleanup(s.Close)
	m := tasktest.Start(t)
	for i := range workers {
		h, err := post.Handler(post.Config{URL: s.URL})
		if err != nil {
			t.Fatal(err)
		}
		m.Work(worker.Config{ID: "w" + strconv.Itoa(i), Slots: 1, Default: h})
	}
	if record := runTask(t, m, client.Task{MaxAttempts: 1}); record.GetState() != taskraftv1.TaskState_SUCCEEDED {
		t.Errorf("the task is %v", record)
	}
}

// If only one task gets a status that suggests an outage, that task fails and the tasks after it
// run.
func TestOneBadTask(t *testing.T) {
	for _, status := range []int{0, 401, 403, 500, 502, 503} {
		t.Run(strconv.Itoa(status), func(t *testing.T) {
			t.Parallel()
			m, _ := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) {
				if r.Header.Get("Taskraft-Kind") == "bad" {
					respond(w, status)
				}
			})
			bad := submit(t, m, 1, client.Task{Kind: "bad", MaxAttempts: 1})[0]
			for _, id := range submit(t, m, 10, client.Task{MaxAttempts: 1}) {
				if record := waitFinished(t, m, id); record.GetState() != taskraftv1.TaskState_SUCCEEDED {
					t.Errorf("a good task is %v", record)
				}
			}
			if record := waitFinished(t, m, bad); record.GetState() != taskraftv1.TaskState_DEAD {
				t.Errorf("the bad task is %v", record)
			}
		})
	}
}

// A series of bad tasks on a working application pauses the worker only once per 200 tasks, and
// logs one warning.
func TestBadTasksDoNotDelayOthers(t *testing.T) {
	for _, status := range []int{403, 429, 503} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				respond(w, status)
			}
		}))
		t.Cleanup(s.Close)
		var log strings.Builder
		h, err := post.Handler(post.Config{URL: s.URL, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		var pauses []uint64
		for id := range uint64(500) {
			if _, err := h(t.Context(), &worker.Task{ID: id + 1}); reflect.TypeOf(err) == reflect.TypeOf(worker.Outage(io.EOF)) {
				pauses = append(pauses, id+1)
			}
		}
		if !slices.Equal(pauses, []uint64{200, 400}) || strings.Count(log.String(), strconv.Itoa(status)+" "+http.StatusText(status)) != 1 {
			t.Errorf("%d: pauses after the tasks %v, and the log has %s", status, pauses, &log)
		}
	}
}

// A request whose reused connection closes is not sent again on the other idle connections.
func TestOneAttemptIsOneRequest(t *testing.T) {
	for _, payload := range []string{"", "{}"} {
		var warm sync.WaitGroup
		warm.Add(4)
		var charges atomic.Int64
		m, _ := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) {
			switch r.Header.Get("Taskraft-Kind") {
			case "warm":
				warm.Done()
				warm.Wait()
			case "charge":
				charges.Add(1)
				respond(w, 0)
			}
		})
		after := submit(t, m, 4, client.Task{Kind: "warm"})
		record := runTask(t, m, client.Task{Kind: "charge", Payload: []byte(payload), MaxAttempts: 1, After: after})
		if n := charges.Load(); n != 1 || record.GetState() != taskraftv1.TaskState_DEAD {
			t.Errorf("payload %q: %d requests, and the task is %v", payload, n, record.GetState())
		}
	}
}

// A content type that a result cannot have does not fail the task.
func TestOddContentType(t *testing.T) {
	m, _ := startAppAndWorker(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "multipart/mixed; boundary="+strings.Repeat("x", 120))
	})
	if record := runTask(t, m, client.Task{}); record.GetState() != taskraftv1.TaskState_SUCCEEDED || record.GetResultContentType() != "multipart/mixed" {
		t.Errorf("the task is %v", record)
	}
}

// A route need not handle HEAD. Its only task still uses its attempts, instead of being resent
// until another task succeeds.
func TestBadTaskOfARouteWithoutHEAD(t *testing.T) {
	for _, head := range []int{404, 405, 500, 501} {
		m, _ := startAppAndWorker(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodHead {
				respond(w, head)
			} else if r.Header.Get("Taskraft-Attempt") == "1" {
				respond(w, http.StatusGatewayTimeout)
			}
		})
		if record := runTask(t, m, client.Task{MaxAttempts: 1}); record.GetState() != taskraftv1.TaskState_DEAD {
			t.Errorf("HEAD gets %d: the task was sent again, and is %v", head, record.GetState())
		}
	}
}
