package web_test

import (
	"bufio"
	"context"
	"net/http"
	"strings"
	"testing"
	"time"
)

// eventSource simulates a browser's EventSource, which stores the last event id between
// connections.
type eventSource struct {
	t           *testing.T
	url         string
	lastEventID string
}

// read opens the stream and reads it as EventSource does, until the stream closes or keepReading
// returns false. It returns the HTTP status and the data of the events.
func (e *eventSource) read(keepReading func(data string) bool) (status int, got []string) {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(e.t.Context(), 30*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, "GET", e.url, nil)
	if err != nil {
		e.t.Fatal(err)
	}
	req.Header.Set("Accept", "text/event-stream")
	if e.lastEventID != "" {
		req.Header.Set("Last-Event-ID", e.lastEventID)
	}
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		e.t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == 200 && resp.Header.Get("Content-Type") != "text/event-stream" {
		e.t.Fatalf("%s is %s", e.url, resp.Header.Get("Content-Type"))
	}
	id, data := e.lastEventID, ""
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ": ")
		switch {
		case name == "id":
			id = value
		case name == "data":
			data = value
		case lines.Text() == "":
			e.lastEventID = id
			if data == "" {
				if !keepReading("") {
					return resp.StatusCode, got
				}
				continue
			}
			got = append(got, data)
			if !keepReading(data) {
				return resp.StatusCode, got
			}
			data = ""
		case !strings.HasPrefix(lines.Text(), ":"):
			e.t.Errorf("a browser does not know %q", lines.Text())
		}
	}
	return resp.StatusCode, got
}

// The test follows a task through a follower as EventSource does. It disconnects and resumes twice,
// gets each update once, and gets a 204 after the task has finished.
func TestFollowResumesWithEventSource(t *testing.T) {
	masters := startMasters(t, 3)
	leader, follower := masters[0], masters[1]
	id := leader.wantStatus(201, "POST", "/tasks", `{"queue": "w"}`).stringAt("id")
	e := &eventSource{t: t, url: "http://" + follower.addr + "/v1/tasks/" + id + ":follow"}
	once := func(string) bool { return false }
	if status, got := e.read(once); status != 200 || len(got) != 1 || !strings.Contains(got[0], `"READY"`) {
		t.Fatalf("the first state: %d %s", status, got)
	}
	if _, got := e.read(once); len(got) != 0 {
		t.Errorf("nothing has changed, and it is told of %s", got)
	}
	poll := leader.wantStatus(200, "POST", "/v1/workers/w:poll", `{"boot_id": "b", "queues": [{"queue": "w"}], "max": 1, "poll_seq": "1", "wait": "20s"}`)
	x := poll.body["assignments"].([]any)[0].(map[string]any)
	fence := x["fence"].(string)
	output := func(offset, data string) {
		t.Helper()
		leader.wantStatus(200, "POST", "/v1/workers/w:heartbeat", `{"boot_id": "b", "held": ["`+fence+`"], "output": [{"task": "`+id+`", "fence": "`+fence+`", "attempt": 1, "offset": "`+offset+`", "stream": "STDOUT", "data": "`+data+`"}]}`)
	}
	output("0", "Zmlyc3Q=")
	_, got := e.read(func(data string) bool { return !strings.Contains(data, "Zmlyc3Q=") })
	if all := strings.Join(got, "\n"); strings.Count(all, `"RUNNING"`) != 1 {
		t.Errorf("a running task with output: %s", all)
	}
	output("5", "c2Vjb25k")
	leader.wantStatus(200, "POST", "/v1/workers/w:complete", `{"boot_id": "b", "completion": {"task": "`+id+`", "fence": "`+fence+`"}}`)
	var all strings.Builder
	for range 10 { // a change of leader closes the stream early, so reopen it
		_, got = e.read(func(string) bool { return true })
		all.WriteString(strings.Join(got, "\n"))
		if strings.Contains(all.String(), `"SUCCEEDED"`) {
			break
		}
	}
	if strings.Count(all.String(), "c2Vjb25k") != 1 || strings.Contains(all.String(), "Zmlyc3Q=") || strings.Count(all.String(), `"SUCCEEDED"`) != 1 || strings.Contains(all.String(), `"RUNNING"`) {
		t.Errorf("the rest: %s", all.String())
	}
	if status, got := e.read(once); status != 204 || len(got) != 0 {
		t.Errorf("behind the end: %d %s, want 204", status, got)
	}
}

// An invalid stream request is rejected with its HTTP status, before the stream starts.
func TestStreamsAreRejectedBeforeTheyStart(t *testing.T) {
	masters := startMasters(t, 3)
	id := masters[0].wantStatus(201, "POST", "/tasks", `{}`).stringAt("id")
	for _, m := range masters {
		for _, accept := range []string{"", "application/json", "text/event-stream", "text/event-stream, */*"} {
			m.wantProblem(m.call("GET", "/v1/tasks/999:follow", "", "Accept", accept), 404, "TASK_NOT_FOUND", "999")
			m.wantProblem(m.call("GET", "/v1/events:watch?since=bad", "", "Accept", accept), 400, "INVALID_FIELD", "since")
			m.wantProblem(m.call("GET", "/v1/tasks/"+id+":follow", "", "Accept", accept, "Last-Event-ID", "5.0"), 400, "MALFORMED_REQUEST", "Last-Event-ID")
			a := m.call("GET", "/v1/tasks/999", "", "Accept", accept)
			m.wantProblem(a, 404, "TASK_NOT_FOUND", "999")
			for name, values := range a.header {
				if len(values) != 1 {
					t.Errorf("%s is there %d times", name, len(values))
				}
			}
		}
		m.wantStatus(200, "GET", "/v1/tasks/"+id+":follow?once=true", "")
		if a := m.call("GET", "/v1/tasks/"+id+":follow?redirect=1&once=true", ""); m != masters[0] && a.header.Get("Location") != "http://"+masters[0].addr+"/v1/tasks/"+id+":follow?once=true" {
			t.Errorf("a redirect: %d %v", a.status, a.header)
		}
	}
}
