package web_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/server"
	"github.com/taskraft/taskraft/server/frontend"
	"github.com/taskraft/taskraft/server/servertest"
	"github.com/taskraft/taskraft/server/sso"
)

// testMaster is a real master whose HTTP server listens on loopback.
type testMaster struct {
	t      *testing.T
	addr   string
	node   *cluster.Node
	conn   grpc.ClientConnInterface
	server server.Frontend
	cfg    cluster.Config
	stop   func()
	audit  *auditLog
	// pollSeq is the last poll_seq that failNextTask has used.
	pollSeq int
	// onResponse, if set, is called with every response.
	onResponse func(method, path string, a *testResponse)
}

// testResponse is an HTTP response with its body decoded as JSON.
type testResponse struct {
	status int
	header http.Header
	raw    []byte
	body   map[string]any
}

// startMaster runs a single master for the duration of the test, and waits until it is the leader.
func startMaster(t *testing.T) *testMaster {
	t.Helper()
	return startMasters(t, 1)[0]
}

// startMasters runs a cluster of n masters for the duration of the test. The leader is first in the
// result.
func startMasters(t *testing.T, n int) []*testMaster {
	t.Helper()
	return startMastersWith(t, n, func() *trust.Negotiator { return nil })
}

// startMastersWith is like startMasters, and gives each master a negotiator from newNegotiator.
func startMastersWith(t *testing.T, n int, newNegotiator func() *trust.Negotiator) []*testMaster {
	t.Helper()
	var peers []cluster.Peer
	for i := range n {
		raft, err := localcluster.FreeAddress()
		if err != nil {
			t.Fatal(err)
		}
		peers = append(peers, cluster.Peer{Name: fmt.Sprintf("n%d", i+1), Raft: raft})
	}
	var masters []*testMaster
	for i := range peers {
		masters = append(masters, runMaster(t, peers, i, newNegotiator()))
	}
	for {
		leader, changed := masters[0].node.Leader()
		for i, m := range masters {
			if _, port, _ := strings.Cut(m.addr, ":"); leader.Name != "" && strings.HasSuffix(leader.HTTP, ":"+port) {
				masters[0], masters[i] = masters[i], masters[0]
				return masters
			}
		}
		select {
		case <-changed:
		case <-time.After(2 * time.Minute):
			t.Fatal("no leader after 2 minutes")
		}
	}
}

func runMaster(t *testing.T, peers []cluster.Peer, i int, negotiator *trust.Negotiator) *testMaster {
	t.Helper()
	cfg := cluster.DefaultConfig()
	cfg.Name, cfg.DataDir = peers[i].Name, t.TempDir()
	cfg.Bind = peers[i].Raft
	cfg.Peers, cfg.Negotiator = peers, negotiator
	cfg.Logger = slog.New(slog.DiscardHandler)
	return runMasterWithConfig(t, cfg)
}

// runMasterWithConfig runs a master on new client ports, until it is stopped or the test finishes.
func runMasterWithConfig(t *testing.T, cfg cluster.Config) *testMaster {
	t.Helper()
	rpcCfg := rpc.DefaultConfig()
	rpcCfg.Logger, rpcCfg.Negotiator = cfg.Logger, cfg.Negotiator
	audit := new(auditLog)
	rpcCfg.Audit = slog.New(slog.NewTextHandler(audit, nil))
	rpcCfg.SSO = func(n *cluster.Node) rpc.SSO { return sso.New(n, cfg.Logger) }
	frontendCfg := frontend.Config{HTTPHosts: []string{"tasks.example"}}
	addrs := server.Addrs{GRPC: servertest.AnyPort, HTTP: servertest.AnyPort}
	s := servertest.Start(t, server.Config{Node: cfg, API: rpcCfg, Frontends: frontendCfg.New}, addrs)
	return &testMaster{t: t, cfg: cfg, stop: s.Stop, addr: s.Addrs.HTTP, node: s.Node, conn: s.API.Local(), server: s.Frontends.HTTP, audit: audit}
}

// call makes a request, and sends a non-empty body as JSON. header holds pairs of a name and a
// value, where an empty value removes the header.
func (m *testMaster) call(method, path, body string, header ...string) *testResponse {
	m.t.Helper()
	var r io.Reader
	if body != "" {
		r = strings.NewReader(body)
	}
	req, err := http.NewRequestWithContext(m.t.Context(), method, "http://"+m.addr+path, r)
	if err != nil {
		m.t.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i+1 < len(header); i += 2 {
		switch {
		case header[i] == "Host":
			req.Host = header[i+1]
		case header[i+1] == "":
			req.Header.Del(header[i])
		default:
			req.Header.Set(header[i], header[i+1])
		}
	}
	resp, err := http.DefaultTransport.RoundTrip(req) // does not follow redirects
	if err != nil {
		m.t.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	a := &testResponse{status: resp.StatusCode, header: resp.Header}
	if a.raw, err = io.ReadAll(resp.Body); err != nil {
		m.t.Fatalf("%s %s: %v", method, path, err)
	}
	// Decode only the first message of a stream.
	line := a.raw
	if _, data, found := bytes.Cut(line, []byte("data: ")); found && a.header.Get("Content-Type") == "text/event-stream" {
		line = data
	}
	line, _, _ = bytes.Cut(line, []byte("\n"))
	if err := json.Unmarshal(line, &a.body); err != nil {
		m.t.Fatalf("%s %s: %v in %q", method, path, err, a.raw)
	}
	if m.onResponse != nil {
		m.onResponse(method, path, a)
	}
	return a
}

// wantStatus is like call, but fails the test unless the response has the given status.
func (m *testMaster) wantStatus(status int, method, path, body string, header ...string) *testResponse {
	m.t.Helper()
	a := m.call(method, path, body, header...)
	if a.status != status {
		m.t.Fatalf("%s %s %.200s: got %d, want %d: %s", method, path, body, a.status, status, a.raw)
	}
	return a
}

// stringAt returns the string at a path of field names in the body, or "" if there is none.
func (a *testResponse) stringAt(path ...string) string {
	var v any = a.body
	for _, name := range path {
		m, _ := v.(map[string]any)
		v = m[name]
	}
	s, _ := v.(string)
	return s
}

// wantProblem checks that a response is a problem document with the status and reason, and that its
// body contains substr.
func (m *testMaster) wantProblem(a *testResponse, status int, reason, substr string) {
	m.t.Helper()
	if a.status != status || a.stringAt("reason") != reason || a.header.Get("Content-Type") != "application/problem+json" {
		m.t.Errorf("got %d %s %s, want a problem %d %s", a.status, a.header.Get("Content-Type"), a.raw, status, reason)
	}
	if !strings.Contains(string(a.raw), substr) {
		m.t.Errorf("got %s, want %q in it", a.raw, substr)
	}
}
