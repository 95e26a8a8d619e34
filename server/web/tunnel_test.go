package web_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

// startTLSProxy starts a proxy that terminates TLS and connects to a master from the address from,
// and returns its URL.
func startTLSProxy(t *testing.T, m *testMaster, from string) string {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	if conn, err := dialer.Dial("tcp", m.addr); err != nil {
		t.Skipf("no second loopback address here: %v", err)
	} else {
		conn.Close()
	}
	proxy := httptest.NewTLSServer(&httputil.ReverseProxy{
		Transport: &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true},
		Rewrite: func(r *httputil.ProxyRequest) {
			if r.In.Header.Get("Authorization") != "" {
				t.Error("the proxy has seen a credential")
			}
			r.Out.URL.Scheme, r.Out.URL.Host = "https", m.addr
		},
	})
	t.Cleanup(proxy.Close)
	return proxy.URL
}

func submitThrough(t *testing.T, url, token, queue string) error {
	c, err := client.New(client.Config{Masters: []string{url}, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err = c.Submit(ctx, client.Task{Queue: queue, Kind: "k", Payload: make([]byte, 2<<20)})
	return err
}

func TestTunnelThroughFollowerHasCallersPermissions(t *testing.T) {
	t.Parallel()
	k := startKeyedCluster(t, 3)
	url := startTLSProxy(t, k.masters[1], "127.0.0.9")
	from := func(name, address string) string {
		return k.postAsRoot("/v1/tokens", fmt.Sprintf(`{"name": %q, "may": ["submit:mail"], "from": [%q]}`, name, address), "secret")
	}
	outside := from("outside", "127.0.0.9")
	inside := from("inside", "127.0.0.1")
	if err := submitThrough(t, url, outside, "mail"); err != nil {
		t.Error(err)
	}
	if err := submitThrough(t, url, outside, "pay"); err == nil || !strings.Contains(err.Error(), "submit:pay") {
		t.Errorf("in another queue: %v, want %s", err, reason.NoRight)
	}
	if err := submitThrough(t, url, inside, "mail"); err == nil || !strings.Contains(err.Error(), "127.0.0.9") {
		t.Errorf("with a token for the masters' own address: %v", err)
	}
}

func TestTunnelConnectsOnlyToMasters(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	other := httptest.NewServer(nil)
	defer other.Close()
	for _, to := range []string{other.Listener.Addr().String(), m.cfg.Bind} {
		s := m.openSocket(tunnel.Path)
		s.send(`{"to": %q}`, to)
		s.wantError(400, reason.InvalidField, "address of a master")
	}
}

func TestManyAnonymousTunnelsCanShareAnAddress(t *testing.T) {
	t.Parallel()
	k := startKeyedCluster(t, 1)
	for i := range 300 {
		conn, err := tunnel.OverWebSocket(t.Context(), "https://"+k.masters[0].addr, &tls.Config{InsecureSkipVerify: true}, "", 0)
		if err != nil {
			t.Fatalf("tunnel %d: %v", i, err)
		}
		defer conn.Close()
	}
}

func TestOnlyAuthenticatedTunnelsCountTowardsTheLimit(t *testing.T) {
	t.Parallel()
	const maxHTTPTunnels = 64
	k := startKeyedCluster(t, 1)
	addr := k.masters[0].addr
	open := func() (net.Conn, error) {
		conn, err := tunnel.OverWebSocket(t.Context(), "https://"+addr, &tls.Config{InsecureSkipVerify: true}, addr, 0)
		if err == nil {
			t.Cleanup(func() { conn.Close() })
		}
		return conn, err
	}
	for i := range maxHTTPTunnels + 1 {
		if _, err := open(); err != nil {
			t.Fatalf("anonymous tunnel %d: %v", i, err)
		}
	}
	root := newCredentials(t, trust.Root, k.key).Client(trust.HTTP)
	for i := range maxHTTPTunnels {
		conn, err := open()
		if err != nil {
			t.Fatalf("authenticated tunnel %d: %v", i, err)
		}
		secured := tls.Client(conn, root)
		fmt.Fprint(secured, "GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
		if _, err := http.ReadResponse(bufio.NewReader(secured), nil); err != nil {
			t.Fatalf("authenticated tunnel %d: %v", i, err)
		}
	}
	if _, err := open(); err == nil || !strings.Contains(err.Error(), "limit of 64") {
		t.Errorf("a tunnel above the limit: %v", err)
	}
}

func TestErrorNamesProxyWithoutWebSocketSupport(t *testing.T) {
	t.Parallel()
	m := startMaster(t)
	proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", m.addr
		r.Out.Header.Del("Upgrade")
	}})
	defer proxy.Close()
	if err := submitThrough(t, proxy.URL, "", "q"); err == nil || !strings.Contains(err.Error(), "let proxies pass the headers Upgrade") {
		t.Errorf("got %v", err)
	}
}
