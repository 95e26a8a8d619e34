package trust

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

func newTestToken(t testing.TB, k *Key) *Token {
	t.Helper()
	token, err := ParseToken(NewToken(k.Pin()))
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func newTokenCreds(t testing.TB, token *Token) *Credentials {
	t.Helper()
	p, err := FromToken(token)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// acceptOne accepts a connection from a client with the configuration c, and returns the result of
// its authentication.
func acceptOne(t *testing.T, g *Negotiator, service Service, c *tls.Config) (peer Identity, proved bool) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if conn, err := tls.Dial("tcp", l.Addr().String(), c); err == nil {
			_, _ = io.Copy(io.Discard, conn)
			conn.Close()
		}
	}()
	defer func() { <-ended }()
	raw, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	conn, err := g.Accept(service, raw)
	if err != nil {
		return Identity{}, false
	}
	return conn.Identity(), conn.IsTLSAuthenticated()
}

// A token that the cluster knows authenticates at the client ports, but never at the Raft port.
func TestTokensOpenOnlyClientPorts(t *testing.T) {
	k, other := newTestKey(t), newTestKey(t)
	known := newTestToken(t, k)
	unknown := newTestToken(t, k)
	foreign := newTestToken(t, other)
	g := NewNegotiator(newTestCreds(t, Master, k), false)
	g.SetTokenLookup(func(id Pin) bool { return id == known.ID() || id == foreign.ID() })
	for _, service := range []Service{Raft, GRPC, HTTP} {
		for _, c := range []struct {
			name   string
			token  *Token
			change func(*tls.Config)
			let    bool
			proved bool
		}{
			{"known", known, nil, service != Raft, service != Raft},
			{"unknown", unknown, nil, service != Raft, false},
			{"for another key", foreign, func(c *tls.Config) { c.VerifyConnection = nil }, false, false},
			{"with TLS 1.2", known, func(c *tls.Config) { c.MinVersion, c.MaxVersion = 0, tls.VersionTLS12 }, false, false},
		} {
			cfg := newTokenCreds(t, c.token).Client(service)
			if c.change != nil {
				c.change(cfg)
			}
			peer, proved := acceptOne(t, g, service, cfg)
			want := Identity{}
			if c.let {
				want = Identity{Role: Holder, Token: c.token.ID(), Key: k.Pin()}
			}
			if peer != want || proved != c.proved {
				t.Errorf("%s, a token %s: %v, proved %v; want %v, %v", service, c.name, peer, proved, want, c.proved)
			}
		}
	}
}

// A token's holder gets an explanation for a server that does not match, and trusts no server that
// lacks the cluster key.
func TestTokenHolderVerifiesServer(t *testing.T) {
	k, other := newTestKey(t), newTestKey(t)
	holder := newTokenCreds(t, newTestToken(t, k))
	for _, c := range []struct {
		name, addr, want string
	}{
		{"a master", startEchoServer(t, NewNegotiator(newTestCreds(t, Master, k), false), GRPC), ""},
		{"another cluster", startEchoServer(t, NewNegotiator(newTestCreds(t, Master, other), false), GRPC), "has cluster key " + other.Pin().Short() + ", but the token is for " + k.Pin().Short()},
		{"plain text", startPlaintextServer(t), "uses plaintext, but the token requires TLS"},
		{"a guest", startEchoServer(t, NewNegotiator(newTestCreds(t, Guest, k), false), GRPC), "-"},
		{"another holder", startEchoServer(t, NewNegotiator(newTokenCreds(t, newTestToken(t, k)), false), GRPC), "presents no Taskraft cluster certificate"},
	} {
		raw, err := dialTo(c.addr)(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		conn, err := holder.Secure(t.Context(), GRPC, raw)
		if (err == nil) != (c.want == "") || (c.want != "-" && Explain(err) != c.want) {
			t.Errorf("%s: %v, explained as %q; want %q", c.name, err, Explain(err), c.want)
		}
		if err == nil {
			conn.Close()
		}
	}
}

// startPlaintextServer starts a server that sends a plaintext line to its first client, and returns
// its address.
func startPlaintextServer(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if c, err := l.Accept(); err == nil {
			_, _ = io.WriteString(c, "hello\n")
			_, _ = io.Copy(io.Discard, c)
			c.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-ended })
	return l.Addr().String()
}

// startPushWorker starts a listener that greets the masters that connect to it, as a push worker
// accepts them, and returns its address.
func startPushWorker(t *testing.T, p *Credentials) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			raw, err := l.Accept()
			if err != nil {
				return
			}
			_ = raw.SetDeadline(time.Now().Add(5 * time.Second))
			if c, err := p.AcceptMaster(raw); err == nil {
				_, _ = io.WriteString(c, "ready\n")
			}
			raw.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-ended })
	return l.Addr().String()
}

// gotGreeting reports whether both sides accepted a connection.
func gotGreeting(c net.Conn, err error) bool {
	if err != nil {
		return false
	}
	defer c.Close()
	line, _ := io.ReadAll(c)
	return strings.HasPrefix(string(line), "ready")
}

// A push worker with a token accepts only the masters of its cluster. Masters accept a worker that
// has the cluster key or a known token. During a rotation, either key works in both directions.
func TestPushWorkers(t *testing.T) {
	k := newTestKey(t)
	next := newTestKey(t)
	other := newTestKey(t)
	known := newTestToken(t, k)
	late := newTestToken(t, next)
	unknown := newTestToken(t, k)
	foreign := newTestToken(t, other)
	negotiator := func(keys ...*Key) *Negotiator {
		g := NewNegotiator(newTestCreds(t, Master, keys...), false)
		g.SetTokenLookup(func(id Pin) bool { return id == known.ID() || id == late.ID() || id == foreign.ID() })
		return g
	}
	for _, c := range []struct {
		name       string
		worker     *Credentials
		negotiator *Negotiator
		want       bool
	}{
		{"the cluster key", newTestCreds(t, Root, k), negotiator(k), true},
		{"a token", newTokenCreds(t, known), negotiator(k), true},
		{"a token for the second key", newTokenCreds(t, late), negotiator(k, next), true},
		{"a token for the first key", newTokenCreds(t, late), negotiator(next, k), true},
		{"a token for a key to come", newTokenCreds(t, late), negotiator(k), false},
		{"a token that is not known", newTokenCreds(t, unknown), negotiator(k), false},
		{"a token of another cluster", newTokenCreds(t, foreign), negotiator(k), false},
		{"a guest's certificate", newTestCreds(t, Guest, k), negotiator(k), false},
		{"another cluster key", newTestCreds(t, Root, other), negotiator(k), false},
	} {
		addr := startPushWorker(t, c.worker)
		if got := gotGreeting(c.negotiator.DialWorker(t.Context(), dialTo(addr))); got != c.want {
			t.Errorf("a master calls a worker with %s: %v, want %v", c.name, got, c.want)
		}
	}
	addr := startPushWorker(t, newTokenCreds(t, known))
	for name, c := range map[string]*tls.Config{
		"root": newTestCreds(t, Root, k).Client(GRPC), "a guest": newTestCreds(t, Guest, k).Client(GRPC), "itself": newTokenCreds(t, known).Client(GRPC),
		"a master of another cluster": newTestCreds(t, Master, other).Client(GRPC), "nobody": {NextProtos: []string{string(GRPC)}},
	} {
		c.InsecureSkipVerify, c.VerifyConnection = true, nil // skip the verification of the worker
		conn, err := tls.Dial("tcp", addr, c)
		if err == nil && gotGreeting(conn, nil) {
			t.Errorf("%s was let in by a push worker with a token", name)
		}
	}
	if got, err := sendHelloAndClose(dialTo(addr)(t.Context())); err == nil {
		t.Errorf("plain text was let in by a push worker with a token: %q", got)
	}
}

// Clocks affect neither how a token's holder is identified, nor which servers it trusts.
func TestTokenAuthenticationIgnoresDates(t *testing.T) {
	k := newTestKey(t)
	token := newTestToken(t, k)
	for _, year := range []int{1970, 2099} {
		now := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
		made, err := k.issue(Master, "n1", nil, now, time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		master := newTestCreds(t, Master, k)
		master.certs[k.pin] = made
		g := NewNegotiator(master, false)
		g.SetTokenLookup(func(Pin) bool { return true })
		client := newTokenCreds(t, token).Client(GRPC)
		client.Time = func() time.Time { return now }
		if peer, proved := acceptOne(t, g, GRPC, client); !proved || peer.Token != token.ID() {
			t.Errorf("in %d: %v, proved %v", year, peer, proved)
		}
	}
}

func FuzzToken(f *testing.F) {
	line := encodeSecret(tokenPrefix, sequentialSecret(0))
	for _, s := range []string{line, " " + line + "\r\n", line[:30], line + "a", strings.ToUpper(line), goldenKey, tokenPrefix, ""} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, line string) {
		token, err := ParseToken(line)
		if err != nil {
			if !errors.Is(err, ErrCorrupted) && !errors.Is(err, ErrWrongKind) {
				t.Errorf("%q: %v", line, err)
			}
			return
		}
		if token.Sum() != HashBearer(strings.TrimSpace(line)) || strings.Contains(line, token.String()) {
			t.Errorf("%q is known as %s", line, token)
		}
	})
}
