package web_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
)

// testSocket is the client's side of a WebSocket.
type testSocket struct {
	t    *testing.T
	ctx  context.Context
	conn *websocket.Conn
}

func dialSocket(t *testing.T, url string, options *websocket.DialOptions) (*testSocket, *http.Response) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	conn, resp, err := websocket.Dial(ctx, url, options)
	if resp == nil {
		t.Fatalf("open %s: %v", url, err)
	}
	if err != nil {
		return nil, resp
	}
	t.Cleanup(func() { conn.CloseNow() })
	return &testSocket{t, ctx, conn}, resp
}

func (m *testMaster) openSocket(path string) *testSocket {
	m.t.Helper()
	s, resp := dialSocket(m.t, "ws://"+m.addr+path, nil)
	if s == nil {
		m.t.Fatalf("open %s: %s", path, resp.Status)
	}
	return s
}

func (s *testSocket) send(format string, args ...any) {
	s.t.Helper()
	if err := s.conn.Write(s.ctx, websocket.MessageText, fmt.Appendf(nil, format, args...)); err != nil {
		s.t.Fatal(err)
	}
}

// readUntil reads messages until one has the field. The result's body is that field, or its first
// element if it is a list.
func (s *testSocket) readUntil(field string) *testResponse {
	s.t.Helper()
	for {
		_, raw, err := s.conn.Read(s.ctx)
		if err != nil {
			s.t.Fatalf("waiting for %s: %v", field, err)
		}
		var m map[string]any
		if err := json.Unmarshal(raw, &m); err != nil {
			s.t.Fatalf("%v in %s", err, raw)
		}
		v, ok := m[field]
		if list, isList := v.([]any); isList {
			v = list[0]
		}
		if ok {
			body, _ := v.(map[string]any)
			return &testResponse{raw: raw, body: body}
		}
		if m["error"] != nil {
			s.t.Fatalf("waiting for %s: %s", field, raw)
		}
	}
}

// awaitClose reads until the socket closes. It returns the close code, or -1 if the connection was
// dropped without one.
func (s *testSocket) awaitClose() int {
	s.t.Helper()
	for {
		if _, _, err := s.conn.Read(s.ctx); s.ctx.Err() != nil {
			s.t.Fatal("the socket stays open")
		} else if err != nil {
			return int(websocket.CloseStatus(err))
		}
	}
}

func (s *testSocket) wantError(status int, reason, substr string) {
	s.t.Helper()
	if a := s.readUntil("error"); a.body["status"] != float64(status) || a.stringAt("reason") != reason || !strings.Contains(string(a.raw), substr) {
		s.t.Errorf("got %s, want %d %s and %q", a.raw, status, reason, substr)
	}
	if code := s.awaitClose(); code != 4000+status {
		s.t.Errorf("closed with %d, want %d", code, 4000+status)
	}
}

const attachFormat = `{"attach": {"worker_id": %q, "boot_id": "b", "queues": [{"queue": %q}], "slots": 1, "ttl": "5m", "held": [%s]}}`

func TestWebSocketsWorkAtEveryMaster(t *testing.T) {
	masters := startMasters(t, 3)
	for i, m := range masters[:2] {
		name := fmt.Sprint("q", i)
		results := m.openSocket("/v1/tasks:watch")
		work := m.openSocket("/v1/workers:work")
		work.send(attachFormat, name, name, "")
		work.readUntil("attached")
		id := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "`+name+`", "text": "in"}`).stringAt("id")
		results.send(`{"ids": [%s, 999999]}`, id)
		if got := results.readUntil("unknown"); !strings.Contains(string(got.raw), `"999999"`) {
			t.Errorf("got %s, want the unknown id", got.raw)
		}
		got := work.readUntil("assignments")
		if got.stringAt("task") != id || got.stringAt("payload") != "aW4=" {
			t.Fatalf("got %s, want task %s", got.raw, id)
		}
		m.wantStatus(200, "POST", "/v1/workers/"+name+":heartbeat", `{"boot_id": "b"}`) // as SDKs send it from another thread
		idle := m.openSocket("/v1/tasks:watch")
		idle.readUntil("position")
		if err := idle.conn.Ping(idle.conn.CloseRead(idle.ctx)); err != nil {
			t.Errorf("ping: %v", err)
		}
		idle.conn.CloseNow()
		work.send(`{"completions": [{"task": %s, "fence": %s, "result": "b3V0"}]}`, id, got.stringAt("fence"))
		if got := work.readUntil("outcomes"); got.stringAt("outcome") != "ACCEPTED" {
			t.Errorf("got %s", got.raw)
		}
		if got := results.readUntil("ended"); got.stringAt("id") != id || got.stringAt("result") != "b3V0" {
			t.Errorf("got %s, want the result of task %s", got.raw, id)
		}
		work.send(`{"goodbye": true}`)
		if code := work.awaitClose(); code != int(websocket.StatusNormalClosure) {
			t.Errorf("closed with %d after a goodbye", code)
		}
	}

	noRedirects := &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	_, resp := dialSocket(t, "ws://"+masters[1].addr+"/v1/tasks:watch?redirect=1", &websocket.DialOptions{HTTPClient: noRedirects})
	if want := "http://" + masters[0].addr + "/v1/tasks:watch"; resp.StatusCode != 307 || resp.Header.Get("Location") != want {
		t.Errorf("got %s to %s, want a redirect to %s", resp.Status, resp.Header.Get("Location"), want)
	}

	// An attempt outlives its leader: the worker attaches again, and reports to the next leader.
	m := masters[1]
	id := m.wantStatus(201, "POST", "/v1/tasks", `{"queue": "moving"}`).stringAt("id")
	results := m.openSocket("/v1/tasks:watch")
	work := m.openSocket("/v1/workers:work")
	results.readUntil("position")
	work.send(attachFormat, "w", "moving", "")
	fence := work.readUntil("assignments").stringAt("fence")
	m.wantStatus(200, "POST", "/v1/cluster:transfer", "{}")
	work.awaitClose()
	results.awaitClose()
	m.wantStatus(200, "GET", "/v1/tasks/"+id, "") // waits until the next leader is serving
	results = m.openSocket("/v1/tasks:watch")
	work = m.openSocket("/v1/workers:work")
	results.send(`{"ids": [%s]}`, id)
	work.send(attachFormat, "w", "moving", fence)
	work.send(`{"completions": [{"task": %s, "fence": %s}]}`, id, fence)
	if got := results.readUntil("ended"); got.stringAt("state") != "SUCCEEDED" || got.body["attempts"] != 1.0 {
		t.Errorf("got %s, want success in one attempt", got.raw)
	}
}

func TestWebSocketRejectsInvalidInput(t *testing.T) {
	m := startMaster(t)
	for _, c := range []struct {
		path, message string
		status        int
		reason, word  string
	}{
		{"/v1/tasks:watch", `{"ids": [0]}`, 400, "INVALID_FIELD", "ids"},
		{"/v1/tasks:watch", `{"idz": [1]}`, 400, "MALFORMED_REQUEST", "idz"},
		{"/v1/tasks:watch", "x\r\n folded\r\n\r\n", 400, "MALFORMED_REQUEST", ""},
		{"/v1/tasks:watch", strings.Repeat(" ", 4<<20) + "{}", 413, "BODY_TOO_LARGE", "bytes"},
		{"/v1/workers:work", `{"goodbye": true}`, 400, "INVALID_FIELD", "attach"},
		{"/v1/workers:work", `{"completions": [` + strings.Repeat("{},", 250_000) + `{}]}`, 413, "BODY_TOO_LARGE", "objects"},
		{"/v1/workers:work", `{"failures": [{"error": "\"` + strings.Repeat("{", 250_001) + `"}]}`, 400, "INVALID_FIELD", "attach"},
	} {
		s := m.openSocket(c.path)
		s.send("%s", c.message)
		s.wantError(c.status, c.reason, c.word)
	}
	for origin, want := range map[string]int{"http://" + m.addr: 101, "http://elsewhere.example": 403} {
		_, resp := dialSocket(t, "ws://"+m.addr+"/v1/workers:work", &websocket.DialOptions{HTTPHeader: http.Header{"Origin": {origin}}})
		if resp.StatusCode != want {
			t.Errorf("a page of %s gets %s, want %d", origin, resp.Status, want)
		}
	}
	if _, resp := dialSocket(t, "ws://"+m.addr+"/v1/tasks:watch?ids=1", nil); resp.StatusCode != 400 {
		t.Errorf("a parameter gets %s, want 400", resp.Status)
	}

	// Masked frames are random bytes, of which some look like an ambiguous HTTP request.
	s := m.openSocket("/v1/tasks:watch")
	for range 8 {
		s.send("%s{}", strings.Repeat(" \t\r\n", 500_000))
	}
	s.send(`{"ids": [999]}`)
	s.readUntil("unknown")

	m.server.Close()
	s.awaitClose()
}

func TestWebSocketPermissions(t *testing.T) {
	k := startKeyedCluster(t, 3)
	worker := k.createToken("worker", "work:mail")
	other := k.createToken("other", "watch:other")
	id := k.postAsRoot("/v1/tasks", `{"queue": "secret"}`, "id")
	open := func(m *testMaster, token, path string) (*testSocket, *http.Response) {
		options := &websocket.DialOptions{HTTPClient: k.anonClient, HTTPHeader: http.Header{}}
		if token != "" {
			options.HTTPHeader.Set("Authorization", "Bearer "+token)
		}
		return dialSocket(t, "wss://"+m.addr+path, options)
	}
	var attached []*testSocket
	for i, m := range k.masters[:2] {
		if _, resp := open(m, "", "/v1/tasks:watch"); resp.StatusCode != 401 {
			t.Errorf("without a token: %s, want 401", resp.Status)
		}
		s, _ := open(m, other, "/v1/tasks:watch")
		s.send(`{"ids": [%s]}`, id)
		s.wantError(403, "NO_RIGHT", "")
		s, _ = open(m, worker, "/v1/workers:work")
		s.send(attachFormat, "w", "secret", "")
		s.wantError(403, "NO_RIGHT", "secret")
		s, _ = open(m, worker, "/v1/workers:work")
		s.send(attachFormat, fmt.Sprint("w", i), "mail", "")
		s.readUntil("attached")
		attached = append(attached, s)
	}
	idle, _ := open(k.masters[1], other, "/v1/tasks:watch")
	idle.readUntil("position")
	for _, name := range []string{"worker", "other"} {
		if status, body := k.request(k.rootClient, k.masters[0], "", "DELETE", "/v1/tokens/"+name, ""); status != 200 {
			t.Fatalf("revoke: %d %s", status, body)
		}
	}
	idle.wantError(401, "TOKEN_REFUSED", "")
	for _, s := range attached {
		s.readUntil("error") // the error is about the token, or about the session that was closed with it
	}
}
