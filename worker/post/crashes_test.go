package post_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/worker"
	"github.com/taskraft/taskraft/worker/post"
)

// newSender returns a function that delivers a task to app, and returns the name of the outcome.
func newSender(t *testing.T, app http.HandlerFunc) func(id uint64, kind string) string {
	s := httptest.NewServer(app)
	t.Cleanup(s.Close)
	h, err := post.Handler(post.Config{URL: s.URL})
	if err != nil {
		t.Fatal(err)
	}
	return func(id uint64, kind string) string {
		switch _, err := h(t.Context(), &worker.Task{ID: id, Kind: kind}); {
		case err == nil:
			return "success"
		case reflect.TypeOf(err) == reflect.TypeOf(worker.Outage(io.EOF)):
			return "outage"
		case strings.Contains(err.Error(), "one at a time"):
			return "wait"
		}
		return "failure"
	}
}

func wantOutcome(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %s, want %s", what, got, want)
	}
}

// A task that crashes the application after every restart uses its attempts. A task whose requests
// those crashes interrupt does not.
func TestTaskThatCrashesTheApplication(t *testing.T) {
	for _, status := range []int{0, http.StatusBadGateway} {
		var crashed atomic.Bool
		arrived, proceed := make(chan bool), make(chan bool)
		send := newSender(t, func(w http.ResponseWriter, r *http.Request) {
			switch r.Header.Get("Taskraft-Kind") {
			case "bad":
				crashed.Store(true)
			case "slow":
				arrived <- true
				<-proceed
			}
			if crashed.Load() {
				respond(w, status)
			}
		})
		for _, want := range [][2]string{{"outage", "outage"}, {"outage", "outage"}, {"wait", "success"}} {
			crashed.Store(false)
			wantOutcome(t, "a task after the restart", send(3, "good"), "success")
			bystander := make(chan string, 1)
			go func() { bystander <- send(2, "slow") }()
			<-arrived
			bad := send(1, "bad")
			proceed <- true
			wantOutcome(t, "the bad task", bad, want[0])
			wantOutcome(t, "the task beside it", <-bystander, want[1])
		}
		for range 2 {
			crashed.Store(false)
			wantOutcome(t, "the bad task by itself", send(1, "bad"), "failure")
			wantOutcome(t, "the bad task before the restart", send(1, "bad"), "outage")
		}
	}
}

// If every HEAD request fails, the success of other tasks identifies a bad task.
func TestEndpointThatFailsHEAD(t *testing.T) {
	send := newSender(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Taskraft-Kind") != "good" {
			respond(w, http.StatusBadGateway)
		}
	})
	for range 5 {
		wantOutcome(t, "before any success", send(1, "bad"), "outage")
	}
	wantOutcome(t, "another task", send(2, "good"), "success")
	wantOutcome(t, "after a success", send(1, "bad"), "failure")
	wantOutcome(t, "after a repair", send(1, "good"), "success")
}
