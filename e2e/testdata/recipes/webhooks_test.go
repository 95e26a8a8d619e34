package myapp

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"
	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/tasktest"
)

const secret = "whsec_c2VjcmV0LW9mLWEtY3VzdG9tZXI="

type Endpoint struct{ URL, Secret string }

var customersURL string

func loadEndpoint(_ context.Context, id string) (*Endpoint, error) {
	if id == "deleted" {
		return nil, nil
	}
	if strings.Contains(id, "://") {
		return &Endpoint{id, secret}, nil
	}
	return &Endpoint{customersURL + "/" + id, secret}, nil
}

// customers serves the endpoints. Each responds with its entry in statuses, and hangs without one.
type customers struct {
	mu       sync.Mutex
	statuses map[string]int
	received map[string][]time.Time // the master's times of the verified requests, by delivery ID
	master   *tasktest.Master
}

func (s *customers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := must(standardwebhooks.NewWebhook(secret)).Verify(must(io.ReadAll(r.Body)), r.Header); err != nil {
		http.Error(w, err.Error(), http.StatusUnauthorized)
		return
	}
	id := r.Header.Get("webhook-id")
	s.mu.Lock()
	s.received[id] = append(s.received[id], s.master.Now())
	status := s.statuses[r.URL.Path[1:]]
	s.mu.Unlock()
	if status == 0 {
		<-r.Context().Done()
		return
	}
	w.Header().Set("location", "/ok")
	w.WriteHeader(status)
}

func (s *customers) timesOf(id string) []time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.received[id]
}

func TestWebhooks(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	s := &customers{statuses: map[string]int{"ep7": 404, "ep8": 410, "moved": 307, "ok": 204}, received: map[string][]time.Time{}}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	customersURL = server.URL
	m, c := start(t, "webhooks", task.Handle(Deliver, deliver))
	s.master = m
	page := string(must(os.ReadFile("docs/recipes/outgoing-webhooks.md")))
	runBlock := func(i int) {
		cmd := exec.CommandContext(ctx, "bash", "-ec", regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(page, -1)[i][1])
		cmd.Env = append(os.Environ(), "TASKRAFT_MASTERS="+m.Addrs()[0])
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	send := func(endpoint, event string) uint64 {
		return must(SendWebhook(ctx, c, endpoint, event, `{"name": "Zoë"}`))
	}
	runBlock(0)

	// The attempts start at the times in the page's table, with their jitter.
	id := send("ep7", "e1")
	expect(t, "the same event again", send("ep7", "e1"), id)
	gone := send("ep8", "e1")
	moved := send("moved", "e1")
	withDefault := must(Deliver.Submit(ctx, c, Delivery{"moved", "default", "{}"}, func(t *client.Task) { t.BackoffBase, t.BackoffMax = 0, 0 })).ID
	expect(t, "advance", m.Advance(ctx, 4*24*time.Hour), nil)
	expect(t, "attempts", awaitState(t, c, id, "DEAD").GetFailures(), 20)
	expect(t, "attempts after 307", awaitState(t, c, moved, "DEAD").GetFailures(), 20)
	expect(t, "attempts after 410", awaitState(t, c, gone, "DEAD").GetFailures(), 1)
	times := s.timesOf("msg_e1_ep7")
	starts := rowOf(page, "Time after the first")
	for i, attempt := range rowOf(page, "Attempt") {
		got, want := times[must(strconv.Atoi(attempt))-1].Sub(times[0]), must(time.ParseDuration(starts[i]))
		if (got - want).Abs() > want/5+30*time.Second {
			t.Errorf("attempt %s starts after %v, and the page says %v", attempt, got, want)
		}
	}
	short := awaitState(t, c, withDefault, "DEAD")
	if got := short.GetFinishTime().AsTime().Sub(short.GetSubmitTime().AsTime()); got.Round(time.Hour) != 2*time.Hour {
		t.Errorf("the default backoff lasts %v", got)
	}

	// A replay has the same ID, and leaves other endpoints alone.
	s.mu.Lock()
	s.statuses["ep7"] = 200
	s.mu.Unlock()
	runBlock(1)
	awaitState(t, c, id, "SUCCEEDED")
	expect(t, "deliveries", len(s.timesOf("msg_e1_ep7")), 21)
	expect(t, "deliveries to another endpoint", len(s.timesOf("msg_e1_ep8")), 1)
	awaitState(t, c, send("deleted", "e1"), "SUCCEEDED")

	// An endpoint that hangs blocks no other, and its request ends with the attempt.
	for event := range 12 {
		send("slow", fmt.Sprint(event))
	}
	until(t, "four requests hang", func() bool { return len(s.timesOf("msg_3_slow")) > 0 })
	awaitState(t, c, send("ok", "e1"), "SUCCEEDED")
	expect(t, "running tasks", must(c.Queue(ctx, "webhooks")).GetRunning(), 4)
	hanging := must(Deliver.Submit(ctx, c, Delivery{"slow", "msg", "{}"}, func(t *client.Task) { t.Timeout, t.MaxAttempts = 200*time.Millisecond, 1 }))
	expect(t, "the handler outlives its attempt", awaitState(t, c, hanging.ID, "DEAD").GetEnded()[0].GetNotStopped(), false)
}

// TestWebhooksUseTheProxyAndKeepSecrets is not parallel, because it sets the proxy.
func TestWebhooksUseTheProxyAndKeepSecrets(t *testing.T) {
	requests := make(chan string, 2)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		requests <- r.RequestURI + " " + password
		panic(http.ErrAbortHandler)
	}))
	defer server.Close()
	defer func(before string) { proxy = before }(proxy)
	proxy = server.URL
	host := server.Listener.Addr().String()
	for _, address := range []string{"http://shop:s3cret@" + host + "/?key=s3cret", "http://shop:s3cret/x@" + host} {
		if _, err := deliver(t.Context(), Delivery{address, "msg", "{}"}); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: %v", address, err)
		}
	}
	expect(t, "the request to the proxy", <-requests, "http://"+host+"/?key=s3cret s3cret")
}

// rowOf returns the other cells of the table row that has this title.
func rowOf(page, title string) []string {
	return strings.Split(regexp.MustCompile(`\| ` + title + ` \| (.*) \|`).FindStringSubmatch(page)[1], " | ")
}
