package web_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
)

func newCredentials(t *testing.T, role trust.Role, k *trust.Key) *trust.Credentials {
	t.Helper()
	p, err := trust.FromKeys([]*trust.Key{k}, role, "test", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func newKey(t *testing.T) *trust.Key {
	t.Helper()
	k, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// In a locked cluster, a client with the cluster key is served by every master, including
// followers. Other clients can only check whether a master is live.
func TestLockedClusterRequiresAuthentication(t *testing.T) {
	key := newKey(t)
	masters := startMastersWith(t, 3, func() *trust.Negotiator { return trust.NewNegotiator(newCredentials(t, trust.Master, key), false) })
	old := newCredentials(t, trust.Root, key).Client(trust.HTTP)
	old.MinVersion, old.MaxVersion = tls.VersionTLS12, tls.VersionTLS12
	callers := map[string]*http.Client{}
	for name, cfg := range map[string]*tls.Config{
		"root": newCredentials(t, trust.Root, key).Client(trust.HTTP), "a browser": {InsecureSkipVerify: true}, "TLS 1.2": old,
		"another key": func() *tls.Config {
			c := newCredentials(t, trust.Root, newKey(t)).Client(trust.HTTP)
			c.VerifyConnection = nil // this client does not verify the server
			return c
		}(),
	} {
		tr := &http.Transport{TLSClientConfig: cfg}
		t.Cleanup(tr.CloseIdleConnections)
		callers[name] = &http.Client{Transport: tr}
	}
	for _, m := range masters {
		for range 200 { // silent connections must not lock other clients out
			c, err := net.Dial("tcp", m.addr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
		}
	}
	for _, c := range []struct {
		who, scheme, path string
		status            int // 0 if no response is expected
		want              string
	}{
		{"root", "https", "/v1/queues", http.StatusOK, "position"},
		{"root", "https", "/ui/", http.StatusOK, "<html"},
		{"root", "https", "/metrics", http.StatusOK, "taskraft_"},
		{"a browser", "https", "/livez", http.StatusOK, "live"},
		{"a browser", "https", "/v1/queues", http.StatusUnauthorized, "NO_CLUSTER_KEY"},
		{"a browser", "https", "/ui/", http.StatusUnauthorized, "NO_CLUSTER_KEY"},
		{"a browser", "https", "/metrics", http.StatusUnauthorized, "NO_CLUSTER_KEY"},
		{"a browser", "http", "/livez", http.StatusForbidden, "TLS_ONLY"},
		{"a browser", "http", "/v1/queues", http.StatusForbidden, "TLS_ONLY"},
		{"another key", "https", "/livez", 0, ""},
		{"TLS 1.2", "https", "/livez", 0, ""},
	} {
		for _, m := range masters {
			resp, err := callers[c.who].Get(c.scheme + "://" + m.addr + c.path)
			if err != nil {
				if c.status != 0 {
					t.Errorf("%s, %s: %v", c.who, c.path, err)
				}
				continue
			}
			body, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if resp.StatusCode != c.status || !strings.Contains(string(body), c.want) {
				t.Errorf("%s, %s %s: got %d %.200s, want %d with %q", c.who, c.scheme, c.path, resp.StatusCode, body, c.status, c.want)
			}
		}
	}
}

// startUnlocked runs a master that has a cluster key, but also accepts plaintext.
func startUnlocked(t *testing.T) *testMaster {
	t.Helper()
	m := startMastersWith(t, 1, func() *trust.Negotiator {
		return trust.NewNegotiator(newCredentials(t, trust.Master, newKey(t)), false)
	})[0]
	if err := m.node.SetLock(t.Context(), false, false); err != nil {
		t.Fatal(err)
	}
	return m
}

// Locking the cluster closes a stream that a browser has opened over TLS without a certificate,
// because a new request like it would be rejected.
func TestLockClosesUnauthenticatedStreams(t *testing.T) {
	m := startUnlocked(t)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, "GET", "https://"+m.addr+"/v1/events:watch?since=1", nil)
	if err != nil {
		t.Fatal(err)
	}
	tr := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer tr.CloseIdleConnections()
	resp, err := tr.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body := bufio.NewReader(resp.Body)
	if line, err := body.ReadString('\n'); err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("before the lock: %s, %q, %v", resp.Status, line, err)
	}
	if err := m.node.SetLock(ctx, true, false); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, body); ctx.Err() != nil {
		t.Errorf("the stream outlives the lock: %v", err)
	}
}

// While the cluster is unlocked, a client that makes requests does not count as unauthenticated,
// with or without a certificate. Many clients may share the address of one proxy.
func TestUnlockedClusterDoesNotLimitAnonymousConnections(t *testing.T) {
	m := startUnlocked(t)
	callers := make([]net.Conn, 600) // all of them connect before any sends a request
	for i := range callers {
		c, err := net.Dial("tcp", m.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(20 * time.Second))
		callers[i] = c
	}
	for i, c := range callers {
		if _, err := io.WriteString(c, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatalf("connection %d: %v", i+1, err)
		}
		resp.Body.Close()
	}
}
