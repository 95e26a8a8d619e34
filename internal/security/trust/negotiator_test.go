package trust

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

func newTestKey(t testing.TB) *Key {
	t.Helper()
	k, err := ParseKey(NewKey())
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func newTestCreds(t testing.TB, role Role, keys ...*Key) *Credentials {
	t.Helper()
	p, err := FromKeys(keys, role, "n1", "127.0.0.1", "localhost")
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// startEchoServer starts a server behind a Negotiator that echoes lines, and returns its address.
func startEchoServer(t testing.TB, g *Negotiator, service Service) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	l = g.Listen(service, l)
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() {
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(5 * time.Second))
				r := bufio.NewReader(c)
				if first, err := r.Peek(1); err != nil || first[0] == tlsHandshakeByte { // reject TLS, as a master without a key does
					return
				}
				for {
					line, err := r.ReadString('\n')
					if err != nil {
						return
					}
					if a, ok := c.(*LazyConn); ok && a.State().Refused() {
						line = "refused\n"
					}
					_, _ = io.WriteString(c, line)
				}
			})
		}
	})
	t.Cleanup(func() {
		l.Close()
		wg.Wait()
	})
	return l.Addr().String()
}

func dialTo(addr string) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", addr) }
}

// sendHelloAndClose sends a line, closes the connection, and returns the response.
func sendHelloAndClose(c net.Conn, err error) (string, error) {
	if err != nil {
		return "", err
	}
	defer c.Close()
	return sendHello(c)
}

func sendHello(c net.Conn) (string, error) {
	_ = c.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := io.WriteString(c, "hello\n"); err != nil {
		return "", err
	}
	return bufio.NewReader(c).ReadString('\n')
}

// The test calls each service of a locked master with every kind of client.
func TestLockedServices(t *testing.T) {
	k, other := newTestKey(t), newTestKey(t)
	g := NewNegotiator(newTestCreds(t, Master, k), false)
	with := func(p *Credentials, service Service, change func(*tls.Config)) func(string) (net.Conn, error) {
		return func(addr string) (net.Conn, error) {
			c := p.Client(service)
			if change != nil {
				change(c)
			}
			return (&tls.Dialer{Config: c}).DialContext(t.Context(), "tcp", addr)
		}
	}
	for _, service := range []Service{Raft, GRPC, HTTP} {
		addr := startEchoServer(t, g, service)
		wrong := GRPC
		if service == GRPC {
			wrong = Raft
		}
		stranger := &tls.Config{InsecureSkipVerify: true, NextProtos: []string{string(service)}}
		for _, c := range []struct {
			name string
			call func(string) (net.Conn, error)
			want string // the response; empty if there is none
		}{
			{"a master", with(newTestCreds(t, Master, k), service, nil), "hello\n"},
			{"a command of root's", with(newTestCreds(t, Root, k), service, nil), map[bool]string{false: "hello\n"}[service == Raft]},
			{"a master of another cluster", with(newTestCreds(t, Master, other), service, nil), ""},
			{"one that does not look", with(newTestCreds(t, Master, other), service, func(c *tls.Config) { c.VerifyConnection = nil }), ""},
			{"TLS 1.2", with(newTestCreds(t, Master, k), service, func(c *tls.Config) { c.MinVersion, c.MaxVersion = 0, tls.VersionTLS12 }), ""},
			{"another service's caller", with(newTestCreds(t, Master, k), wrong, nil), ""},
			{"no certificate", func(addr string) (net.Conn, error) { return tls.Dial("tcp", addr, stranger) }, map[bool]string{false: "hello\n"}[service == Raft]},
			{"plain text", func(addr string) (net.Conn, error) { return dialTo(addr)(t.Context()) }, map[bool]string{false: "refused\n"}[service == Raft]},
		} {
			if got, err := sendHelloAndClose(c.call(addr)); got != c.want {
				t.Errorf("%s, %s: %q, %v; want %q", service, c.name, got, err, c.want)
			}
		}
	}
}

// A chain that includes the cluster's CA but is not signed by it is rejected.
func TestForgedCertificate(t *testing.T) {
	k := newTestKey(t)
	forged, err := newTestCreds(t, Master, newTestKey(t)).certificate(Pin{})
	if err != nil {
		t.Fatal(err)
	}
	addr := startEchoServer(t, NewNegotiator(newTestCreds(t, Master, k), false), Raft)
	forged.Certificate[1] = k.root.Raw
	c := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{*forged}, NextProtos: []string{string(Raft)}}
	if got, err := sendHelloAndClose(tls.Dial("tcp", addr, c)); err == nil {
		t.Errorf("it was let in: %q", got)
	}
}

func TestKeyMismatchNamesBothKeys(t *testing.T) {
	k, other := newTestKey(t), newTestKey(t)
	addr := startEchoServer(t, NewNegotiator(newTestCreds(t, Master, k), false), GRPC)
	_, err := tls.Dial("tcp", addr, newTestCreds(t, Root, other).Client(GRPC))
	if e, ok := errors.AsType[*KeyMismatchError](err); !ok || e.Got != k.Pin() || e.Want != other.Pin() {
		t.Errorf("%v; want both keys", err)
	}
}

// During a key rotation, masters have both keys in either order, or only one. Masters at adjacent
// steps can connect.
func TestKeyRotationSteps(t *testing.T) {
	old, next := newTestKey(t), newTestKey(t)
	steps := [][]*Key{{old}, {old, next}, {next, old}, {next}}
	for i, server := range steps {
		for _, j := range []int{i - 1, i, i + 1} {
			if j < 0 || j == len(steps) {
				continue
			}
			addr := startEchoServer(t, NewNegotiator(newTestCreds(t, Master, server...), false), Raft)
			if _, err := sendHelloAndClose(tls.Dial("tcp", addr, newTestCreds(t, Master, steps[j]...).Client(Raft))); err != nil {
				t.Errorf("step %d calls step %d: %v", j, i, err)
			}
		}
	}
}

// Taskraft's programs accept each other whatever year their clocks show.
func TestCertificateDatesAreIgnored(t *testing.T) {
	k := newTestKey(t)
	for _, year := range []int{1970, 2099} {
		now := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
		made, err := k.issue(Master, "n2", nil, now, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		server := newTestCreds(t, Master, k)
		client := newTestCreds(t, Master, k).Client(Raft)
		server.certs[k.pin] = made
		client.Time = func() time.Time { return now }
		client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return made, nil }
		if _, err := sendHelloAndClose(tls.Dial("tcp", startEchoServer(t, NewNegotiator(server, false), Raft), client)); err != nil {
			t.Errorf("in %d: %v", year, err)
		}
	}
}

// An unlocked cluster uses TLS or plaintext as the peer does. Locking it stops plaintext in both
// directions.
func TestUnlocked(t *testing.T) {
	k := newTestKey(t)
	open := NewNegotiator(newTestCreds(t, Master, k), false)
	caller := NewNegotiator(newTestCreds(t, Master, k), false)
	open.SetLocked(false)
	caller.SetLocked(false)
	withKey := startEchoServer(t, open, Raft)
	without := startEchoServer(t, nil, Raft)
	for name, addr := range map[string]string{"with a key": withKey, "without": without} {
		if got, err := sendHelloAndClose(caller.Dial(t.Context(), Raft, dialTo(addr))); err != nil || got != "hello\n" {
			t.Errorf("to a master %s: %q, %v", name, got, err)
		}
	}
	if talks := caller.PlaintextPeers(); len(talks) != 1 || !talks[0].Called || talks[0].Host != "127.0.0.1" {
		t.Errorf("the caller knows of %v; want one call in plain text", talks)
	}
	plain, err := dialTo(withKey)(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()
	if got, err := sendHello(plain); err != nil || got != "hello\n" {
		t.Fatalf("a caller in plain text: %q, %v", got, err)
	}
	open.SetLocked(true)
	caller.SetLocked(true)
	_ = plain.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := plain.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a connection in plain text outlives the lock: %v", err)
	}
	if _, err := sendHelloAndClose(caller.Dial(t.Context(), Raft, dialTo(without))); err == nil {
		t.Error("a locked master speaks plain text")
	}
	refused, err := dialTo(startEchoServer(t, open, HTTP))(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer refused.Close()
	if got, err := sendHello(refused); got != "refused\n" {
		t.Fatalf("a caller in plain text: %q, %v", got, err)
	}
	open.SetLocked(false)
	if _, err := refused.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a refused connection outlives the lock: %v", err)
	}
	strict := NewNegotiator(newTestCreds(t, Master, k), true)
	strict.SetLocked(false)
	if strict.AllowsPlaintext() {
		t.Error("plain text where it was never allowed")
	}
}

// Locking the cluster closes a TLS connection without a client certificate, such as a browser's,
// but not one with the cluster key. Neither counts as a plaintext peer.
func TestLockClosesUnauthenticatedTLSConnections(t *testing.T) {
	k := newTestKey(t)
	g := NewNegotiator(newTestCreds(t, Master, k), false)
	g.SetLocked(false)
	addr := startEchoServer(t, g, HTTP)
	call := func(c *tls.Config) net.Conn {
		t.Helper()
		conn, err := tls.Dial("tcp", addr, c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		if got, err := sendHello(conn); err != nil || got != "hello\n" {
			t.Fatalf("before the lock: %q, %v", got, err)
		}
		return conn
	}
	stranger := call(&tls.Config{InsecureSkipVerify: true})
	root := call(newTestCreds(t, Root, k).Client(HTTP))
	if talks := g.PlaintextPeers(); len(talks) > 0 {
		t.Errorf("with TLS alone, %v spoke plain text", talks)
	}
	g.SetLocked(true)
	if _, err := stranger.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a stranger's connection outlives the lock: %v", err)
	}
	if got, err := sendHello(root); err != nil || got != "hello\n" {
		t.Errorf("who has the key, after the lock: %q, %v", got, err)
	}
}

func TestClosedConnectionsAreUntracked(t *testing.T) {
	g := NewNegotiator(newTestCreds(t, Master, newTestKey(t)), false)
	here, there := net.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() { _ = tls.Client(there, &tls.Config{InsecureSkipVerify: true}).HandshakeContext(t.Context()) })
	c, err := g.Accept(HTTP, here)
	if err != nil {
		t.Fatal(err)
	}
	if len(g.unauthenticated) != 1 {
		t.Errorf("%d connections are open, want 1", len(g.unauthenticated))
	}
	c.Close()
	if len(g.unauthenticated) != 0 {
		t.Errorf("%d connections are open after the end of the only one", len(g.unauthenticated))
	}
	wg.Wait()
}

func TestSilentConnectionsDoNotBlockOthers(t *testing.T) {
	g := NewNegotiator(newTestCreds(t, Master, newTestKey(t)), false)
	addr := startEchoServer(t, g, GRPC)
	for range 300 {
		c, err := dialTo(addr)(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	if got, err := sendHelloAndClose(tls.Dial("tcp", addr, g.Client(GRPC))); err != nil || got != "hello\n" {
		t.Errorf("behind silent connections: %q, %v", got, err)
	}
}

func FuzzFirstByte(f *testing.F) {
	k := newTestKey(f)
	g := NewNegotiator(newTestCreds(f, Master, k), false)
	for _, s := range []string{"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "GET / HTTP/1.1\r\n\r\n", "TKRF\x01\x01", "\x16\x03\x01\x00\x05hello", "\x16", "\x80\x2e\x01"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		if len(sent) == 0 {
			return
		}
		here, there := net.Pipe()
		go func() {
			_, _ = there.Write(sent)
			there.Close()
		}()
		c, err := g.Accept(GRPC, here)
		if err != nil {
			here.Close()
			return
		}
		defer c.Close()
		if c.IsTLSAuthenticated() || !c.Refused() {
			t.Errorf("%q was let in", sent)
		}
		if got, _ := io.ReadAll(c); strings.TrimSuffix(string(got), string(sent)) != "" || len(got) != len(sent) {
			t.Errorf("%q became %q", sent, got)
		}
	})
}

// The holder of a Guest certificate cannot impersonate a master.
func TestGuestCannotActAsServer(t *testing.T) {
	k := newTestKey(t)
	for role, want := range map[Role]bool{Master: true, Root: true, Guest: false} {
		addr := startEchoServer(t, NewNegotiator(newTestCreds(t, role, k), false), GRPC)
		raw, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		c, err := newTestCreds(t, Root, k).Secure(t.Context(), GRPC, raw)
		if (err == nil) != want {
			t.Errorf("a %s that serves: %v", role, err)
		}
		if err == nil {
			c.Close()
		}
	}
}
