package web_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"
)

func TestMalformedBodiesAreRejected(t *testing.T) {
	m := startMaster(t)
	tests := []struct {
		name, path, body string
		word             string
	}{
		{"no JSON", "/tasks", `{"cmd": `, "after 8 bytes"},
		{"no object", "/tasks", `[]`, "want an object"},
		{"trailing data", "/tasks", `{} {}`, "(line 1:4)"},
		{"trailing data, whole message", "/v1/tasks:batch", `{} x`, "(line 1:4)"},
		{"duplicate key", "/tasks", `{"kind": "a", "kind": "b"}`, "kind"},
		{"duplicate key of a map", "/tasks", `{"require": {"a": "1", "a": "2"}}`, "duplicate"},
		{"unknown field", "/tasks", `{"kynd": "a"}`, "kynd"},
		{"NaN", "/v1/workers/w:heartbeat", `{"boot_id": "b", "progress": [{"fraction": NaN}]}`, "(line 1:"},
		{"1e400", "/tasks", `{"priority": 1e400}`, "1e400"},
		{"depth 10,001", "/tasks", strings.Repeat(`{"on_success":[`, 10_001), "depth"},
		{"wrong type", "/tasks", `{"priority": "high"}`, "priority"},
		{"control character", "/tasks", "{\"kind\": \"\x01\"}", "(line 1:"},
		{"invalid UTF-8", "/tasks", "{\"kind\": \"\xff\"}", "UTF-8"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			m := &testMaster{t: t, addr: m.addr}
			m.wantProblem(m.call("POST", tt.path, tt.body), 400, "MALFORMED_REQUEST", tt.word)
		})
	}
	t.Run("content types", func(t *testing.T) {
		m := &testMaster{t: t, addr: m.addr}
		for _, media := range []string{"", "text/plain", "application/x-www-form-urlencoded", "application/", "application/x-ndjson"} {
			m.wantProblem(m.call("POST", "/tasks", `{}`, "Content-Type", media), 415, "UNSUPPORTED_MEDIA", "application/json")
		}
		m.wantStatus(201, "POST", "/tasks", `{}`, "Content-Type", "application/json; charset=utf-8")
	})
	t.Run("compressed", func(t *testing.T) {
		m := &testMaster{t: t, addr: m.addr}
		a := m.call("POST", "/tasks", "\x1f\x8b", "Content-Encoding", "gzip")
		m.wantProblem(a, 415, "UNSUPPORTED_MEDIA", "gzip")
		if a.header.Get("Accept-Encoding") != "identity" {
			t.Errorf("headers %v", a.header)
		}
	})
	t.Run("1 MiB and more", func(t *testing.T) {
		m := &testMaster{t: t, addr: m.addr}
		m.wantProblem(m.call("POST", "/tasks", `{"kind": "`+strings.Repeat("x", 1<<20)+`"}`), 413, "BODY_TOO_LARGE", "1048576")
	})
	// Only the one well-formed request has created a task.
	if got := m.wantStatus(200, "GET", "/v1/tasks", ""); len(got.body["tasks"].([]any)) != 1 {
		t.Errorf("tasks: %s", got.raw)
	}
}

// sendRaw calls write on a new connection. It returns the status of the response, or 0 if there is
// none, and how long that took.
func (m *testMaster) sendRaw(write func(net.Conn)) (status int, took time.Duration) {
	m.t.Helper()
	conn, err := net.Dial("tcp", m.addr)
	if err != nil {
		m.t.Fatal(err)
	}
	defer conn.Close()
	start := time.Now()
	conn.SetDeadline(start.Add(time.Minute))
	done := make(chan struct{})
	go func() {
		defer close(done)
		write(conn)
	}()
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	took = time.Since(start)
	if err == nil {
		status = resp.StatusCode
		resp.Body.Close()
	} else if took >= time.Minute {
		m.t.Errorf("after %v the master has neither answered nor closed the connection", took)
	}
	conn.Close()
	<-done
	return status, took
}

// drip writes text, and then one byte every few milliseconds until the other side stops reading.
func drip(conn net.Conn, text string) {
	_, err := io.WriteString(conn, text)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for err == nil {
		<-tick.C
		_, err = conn.Write([]byte("x"))
	}
}

func TestSlowAndEndlessRequestsAreRejected(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m := startMaster(t)
	head := "POST /tasks HTTP/1.1\r\nHost: " + m.addr + "\r\nContent-Type: application/json\r\n"
	tests := []struct {
		name   string
		write  func(net.Conn)
		status int
	}{
		{"headers drip", func(c net.Conn) { drip(c, "GET / HTTP/1.1\r\nX: ") }, 0},
		{"body drips", func(c net.Conn) { drip(c, head+"Content-Length: 100000\r\n\r\n") }, 408},
		{"endless chunks", func(c net.Conn) {
			_, err := io.WriteString(c, head+"Transfer-Encoding: chunked\r\n\r\n")
			for err == nil {
				_, err = fmt.Fprintf(c, "10000\r\n%s\r\n", strings.Repeat("x", 0x10000))
			}
		}, 413},
		{"shorter than its Content-Length", func(c net.Conn) {
			io.WriteString(c, head+"Content-Length: 10\r\n\r\n{}")
			c.(*net.TCPConn).CloseWrite()
		}, 400},
		{"wrong Content-Length", func(c net.Conn) { io.WriteString(c, head+"Content-Length: -5\r\n\r\n{}") }, 400},
		{"absolute form of another host", func(c net.Conn) {
			io.WriteString(c, "GET http://attacker.example/v1/tasks HTTP/1.1\r\nHost: "+m.addr+"\r\n\r\n")
		}, 421},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			m := &testMaster{t: t, addr: m.addr}
			status, took := m.sendRaw(tt.write)
			// A case that expects a closed connection also accepts a 408.
			if status != tt.status && !(tt.status == 0 && status == 408) {
				t.Errorf("got %d after %v, want %d", status, took, tt.status)
			}
		})
	}
}

func TestHostAndOriginChecks(t *testing.T) {
	m := startMaster(t)
	for _, tt := range []struct {
		header []string
		status int
		reason string
	}{
		{[]string{"Origin", "https://attacker.example"}, 403, "CROSS_ORIGIN"},
		{[]string{"Origin", "null"}, 403, "CROSS_ORIGIN"},
		{[]string{"Sec-Fetch-Site", "cross-site"}, 403, "CROSS_ORIGIN"},
		{[]string{"Sec-Fetch-Site", "same-site"}, 403, "CROSS_ORIGIN"},
		{[]string{"Sec-Fetch-Site", "same-origin", "Origin", "http://" + m.addr}, 201, ""},
		{nil, 201, ""},
		// Without TLS, and except on loopback, a browser sends only Origin.
		{[]string{"Host", "tasks.example:7402", "Origin", "http://tasks.example:7402"}, 201, ""},
		{[]string{"Host", "tasks.example:7402", "Origin", "http://tasks.example:8080"}, 403, "CROSS_ORIGIN"},
		// A proxy that rewrites the Host header.
		{[]string{"Origin", "http://tasks.example"}, 201, ""},
		{[]string{"Origin", "http://tasks.example:8080"}, 403, "CROSS_ORIGIN"},
		{[]string{"Origin", "http://localhost"}, 403, "CROSS_ORIGIN"},
		{[]string{"Origin", "http://tasks.example:8080", "X-Forwarded-Host", "tasks.example:8080"}, 201, ""},
		{[]string{"Origin", "https://tasks.example", "X-Forwarded-Host", "Tasks.Example:443, inner", "X-Forwarded-Proto", "https"}, 201, ""},
		{[]string{"Origin", "http://tasks.example", "X-Forwarded-Host", "tasks.example", "X-Forwarded-Proto", "https"}, 403, "CROSS_ORIGIN"},
		{[]string{"Origin", "http://192.0.2.1", "X-Forwarded-Host", "192.0.2.1"}, 201, ""},
		{[]string{"Origin", "http://attacker.example", "X-Forwarded-Host", "attacker.example"}, 403, "CROSS_ORIGIN"},
		{[]string{"Origin", "http://attacker.example", "X-Forwarded-Host", "tasks.example"}, 403, "CROSS_ORIGIN"},
		{[]string{"Origin", "http://tasks.example", "Sec-Fetch-Site", "same-site"}, 403, "CROSS_ORIGIN"},
		{[]string{"Host", "attacker.example"}, 421, "WRONG_HOST"},
		{[]string{"Host", "192.0.2.1:7402"}, 421, "WRONG_HOST"},
		{[]string{"Host", "localhost.attacker.example"}, 421, "WRONG_HOST"},
		{[]string{"Host", ""}, 201, ""},
		{[]string{"Host", "localhost:1"}, 201, ""},
		{[]string{"Host", "[::1]:7402"}, 201, ""},
		{[]string{"Host", "Tasks.Example"}, 201, ""},
	} {
		t.Run(strings.Join(tt.header, " "), func(t *testing.T) {
			m := &testMaster{t: t, addr: m.addr}
			a := m.call("POST", "/tasks", `{}`, tt.header...)
			if tt.status == 201 && a.status == 201 {
				return
			}
			m.wantProblem(a, tt.status, tt.reason, "")
		})
	}
}

// A connection beyond the limit is closed immediately. When another connection closes, its slot
// becomes available.
func TestConnectionsAreLimited(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m := startMaster(t)
	var held []net.Conn
	defer func() {
		for _, c := range held {
			c.Close()
		}
	}()
	// After a request, a connection may stay idle for minutes. Without a request, it would lose its
	// slot within seconds.
	probe := func(c net.Conn) error {
		c.SetDeadline(time.Now().Add(time.Minute))
		if _, err := io.WriteString(c, "HEAD /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			return err
		}
		_, err := http.ReadResponse(bufio.NewReaderSize(c, 256), nil)
		return err
	}
	for len(held) < 4096 {
		c, err := net.Dial("tcp", m.addr)
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, c)
		if err := probe(c); err != nil {
			t.Fatalf("connection %d is under the cap, but is not served: %v", len(held), err)
		}
	}
	more, err := net.Dial("tcp", m.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer more.Close()
	if err := probe(more); err == nil || os.IsTimeout(err) {
		t.Errorf("a connection over the cap is not closed: %v", err)
	}
	if err := probe(held[len(held)-1]); err != nil {
		t.Errorf("a connection under the cap is closed: %v", err)
	}
	held[0].Close()
	deadline := time.Now().Add(10 * time.Second)
	for {
		resp, err := http.Get("http://" + m.addr + "/livez")
		if err == nil {
			resp.Body.Close()
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("no room again: %v", err)
		}
	}
}
