package web_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

// rawRoundTrip sends text on a new connection, and reads one response with its body.
func (m *testMaster) rawRoundTrip(text string) (*http.Response, string, net.Conn) {
	m.t.Helper()
	conn, err := net.Dial("tcp", m.addr)
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	if _, err := io.WriteString(conn, text); err != nil {
		m.t.Fatal(err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		m.t.Fatalf("%q: %v", text, err)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		m.t.Fatalf("%q: %v", text, err)
	}
	resp.Body.Close()
	return resp, string(body), conn
}

// The test sends requests like load balancers and Prometheus, which use an arbitrary Host header or
// none.
func TestHealthAndMetricsAcceptAnyHost(t *testing.T) {
	m := startMaster(t)
	for _, path := range []string{"/livez", "/readyz", "/metrics"} {
		for _, request := range []string{
			"GET " + path + " HTTP/1.0\r\n\r\n",
			"HEAD " + path + " HTTP/1.0\r\n\r\n",
			"GET " + path + " HTTP/1.1\r\nHost: balancer.example\r\nConnection: close\r\n\r\n",
			"GET " + path + " HTTP/1.1\r\nHost:\r\nConnection: close\r\n\r\n",
		} {
			method, _, _ := strings.Cut(request, " ")
			conn, err := net.Dial("tcp", m.addr)
			if err != nil {
				t.Fatal(err)
			}
			io.WriteString(conn, request)
			resp, err := http.ReadResponse(bufio.NewReader(conn), &http.Request{Method: method})
			conn.Close()
			if err != nil || resp.StatusCode != 200 {
				t.Errorf("%q: %v %v", request, resp, err)
			}
		}
	}
	if resp, body, _ := m.rawRoundTrip("GET /v1/queues HTTP/1.0\r\n\r\n"); resp.StatusCode != 200 {
		t.Errorf("a read without a Host: %s %s", resp.Status, body)
	}
	if resp, _, _ := m.rawRoundTrip("GET /v1/queues HTTP/1.0\r\nHost: balancer.example\r\n\r\n"); resp.StatusCode != 421 {
		t.Errorf("a read under a foreign name: %s, want 421", resp.Status)
	}
}

// The test sends requests whose length is ambiguous, each with another request smuggled after it.
func TestAmbiguousFramingIsRejected(t *testing.T) {
	m := startMaster(t)
	head := "POST /tasks HTTP/1.1\r\nHost: " + m.addr + "\r\nContent-Type: application/json\r\n"
	smuggled := "POST /tasks HTTP/1.1\r\nHost: " + m.addr + "\r\nContent-Type: application/json\r\nContent-Length: 18\r\n\r\n{\"kind\": \"hidden\"}"
	before := "GET /livez HTTP/1.1\r\nHost: a\r\n\r\n"
	for _, tt := range []struct{ name, request string }{
		{"length and chunks", head + "Content-Length: 7\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"},
		{"chunks and length", head + "Transfer-Encoding: chunked\r\nContent-Length: 7\r\n\r\n2\r\n{}\r\n0\r\n\r\n"},
		{"the same length twice", head + "Content-Length: 2\r\nContent-Length: 2\r\n\r\n{}"},
		{"two lengths", head + "Content-Length: 2\r\nContent-Length: 3\r\n\r\n{}"},
		{"a list of lengths", head + "Content-Length: 2, 2\r\n\r\n{}"},
		{"chunks twice", head + "Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"},
		{"a folded field", head + "X: a\r\n Content-Length: 2\r\n\r\n{}"},
		{"a padded field", head + "Content-Length:" + strings.Repeat(" ", 300) + "2\r\n\r\n{}"},
		{"chunks in HTTP/1.0", strings.Replace(head, "1.1", "1.0", 1) + "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := &testMaster{t: t, addr: m.addr}
			resp, _, conn := m.rawRoundTrip(tt.request + smuggled)
			if resp.StatusCode != 400 || !resp.Close {
				t.Errorf("got %s, close %v: want 400 and the end of the connection", resp.Status, resp.Close)
			}
			if rest, err := io.ReadAll(conn); len(rest) > 0 || (err != nil && strings.Contains(err.Error(), "timeout")) {
				t.Errorf("the connection goes on with %q, %v", rest, err)
			}
			// A pipelining client still gets the responses to its earlier requests.
			if resp, _, _ := m.rawRoundTrip(before + tt.request + smuggled); resp.StatusCode != 200 {
				t.Errorf("the request before it: %s", resp.Status)
			}
		})
	}
	if got := m.wantStatus(200, "GET", "/v1/tasks", ""); got.body["tasks"] != nil {
		t.Errorf("tasks: %s", got.raw)
	}
}

// The test sends several pipelined requests, both in one write and split into writes of various
// sizes.
func TestPipelinedRequestsAreServed(t *testing.T) {
	m := startMaster(t)
	head := "POST /tasks HTTP/1.1\r\nHost: " + m.addr + "\r\nContent-Type: application/json\r\n"
	text := head + "Content-Length: 2\r\n\r\n{}" +
		head + "Transfer-Encoding: chunked\r\n\r\n1;x=y\r\n{\r\n01\r\n}\r\n0\r\nTrailer: Content-Length: 5\r\n\r\n" +
		"\r\nGET /livez HTTP/1.1\nHost: a\n\n" +
		head + "Content-Length: 2\r\n\r\n{}"
	for _, size := range []int{1, 2, 3, 7, 100, len(text)} {
		conn, err := net.Dial("tcp", m.addr)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			for i := 0; i < len(text); i += size {
				io.WriteString(conn, text[i:min(i+size, len(text))])
			}
		}()
		r := bufio.NewReader(conn)
		for i, want := range []int{201, 201, 200, 201} {
			resp, err := http.ReadResponse(r, nil)
			if err != nil || resp.StatusCode != want {
				t.Fatalf("in pieces of %d, answer %d: %v %v, want %d", size, i, resp, err, want)
			}
			io.Copy(io.Discard, resp.Body)
		}
		conn.Close()
	}
}

func TestOptionsHeadAndAllow(t *testing.T) {
	m := startMaster(t)
	id := m.wantStatus(201, "POST", "/tasks", `{}`).stringAt("id")
	for path, allow := range map[string]string{
		"/livez": "GET, HEAD, OPTIONS", "/readyz": "GET, HEAD, OPTIONS", "/metrics": "GET, HEAD, OPTIONS", "/": "GET, HEAD, OPTIONS",
		"/openapi.json": "GET, HEAD, OPTIONS", "/openapi3.json": "GET, HEAD, OPTIONS", "/tasks": "OPTIONS, POST", "/v1/tasks": "GET, HEAD, OPTIONS, POST",
		"/v1/tasks/" + id: "DELETE, GET, HEAD, OPTIONS, PATCH", "/v1/queues/a": "DELETE, GET, HEAD, OPTIONS, PATCH", "/v1/tasks/" + id + ":follow": "GET, HEAD, OPTIONS",
		"/ui/": "GET, HEAD, OPTIONS", "/ui/queues": "GET, HEAD, OPTIONS", "/ui/submit": "GET, HEAD, OPTIONS, POST", "/ui/do": "OPTIONS, POST",
	} {
		for method, status := range map[string]int{"OPTIONS": 204, "TRACE": 405} {
			req, _ := http.NewRequestWithContext(t.Context(), method, "http://"+m.addr+path, nil)
			resp, err := http.DefaultTransport.RoundTrip(req)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if got := resp.Header.Get("Allow"); resp.StatusCode != status || got != allow {
				t.Errorf("%s %s: %s with Allow %q, want %d with %q", method, path, resp.Status, got, status, allow)
			}
		}
		if strings.Contains(allow, "HEAD") {
			checkHeadMatchesGet(t, "http://"+m.addr+path)
		}
	}
	m.wantProblem(m.call("OPTIONS", "/v1/nothing", ""), 404, "NO_ROUTE", "nothing")
}

// checkHeadMatchesGet checks that HEAD returns the same status and headers as GET.
func checkHeadMatchesGet(t *testing.T, url string) {
	t.Helper()
	var seen [2]string
	for i, method := range []string{"GET", "HEAD"} {
		req, _ := http.NewRequestWithContext(t.Context(), method, url, nil)
		req.Header.Set("Accept-Encoding", "identity")
		resp, err := http.DefaultTransport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close() // do not read the body, because a stream never finishes
		for _, name := range []string{"Date", "Taskraft-Index", "Taskraft-Term", "Content-Length"} {
			resp.Header.Del(name)
		}
		seen[i] = fmt.Sprint(resp.Status, resp.Header)
	}
	if seen[0] != seen[1] {
		t.Errorf("%s: HEAD has %s, GET %s", url, seen[1], seen[0])
	}
}
