package auth

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// testMaster is the authentication side of a master whose state has the token ada.
type testMaster struct {
	*Authenticator
	*Logins
	ada trust.Pin
}

type noPeers struct{}

func (noPeers) HandleCalls(string, func(context.Context, []byte) ([]byte, error)) {}

func (noPeers) CallOthers(context.Context, string, []byte) []byte { return nil }

// onePeer is a Peers that reaches one other master.
type onePeer struct {
	noPeers
	other *Logins
}

func (p onePeer) CallOthers(ctx context.Context, _ string, request []byte) []byte {
	reply, _ := p.other.serveFetch(ctx, request)
	return reply
}

func newTestMaster(t testing.TB, keys ...*trust.Key) *testMaster {
	t.Helper()
	credentials, err := trust.FromKeys(keys, trust.Master, "n1")
	if err != nil {
		t.Fatal(err)
	}
	p := &testMaster{ada: trust.Pin{1, 2, 3}}
	m, pin := fsm.New(), keys[0].Pin()
	m.Apply(1, 1, &fsm.Entry{Level: 2, Term: 1, Now: 1, Commands: []*fsmpb.Command{
		{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{Name: "ada", Rights: []string{"watch"}, Secrets: []*fsmpb.TokenSecret{{Id: p.ada[:], ClusterKey: pin[:]}}}}},
	}})
	p.Authenticator = New(Config{
		Negotiator: trust.NewNegotiator(credentials, false), Logger: slog.New(slog.DiscardHandler), IsLeader: func() bool { return true },
		Tokens: func() (*fsm.Tokens, <-chan struct{}) { return m.Tokens(), nil }, Age: func() time.Duration { return 0 },
	})
	t.Cleanup(p.Close)
	p.Logins = NewLogins(p.Authenticator, "n1", noPeers{})
	return p
}

func newClusterKey(t testing.TB) *trust.Key {
	t.Helper()
	k, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// adaByTLS returns the caller that has proved the token ada in a TLS handshake.
func (p *testMaster) adaByTLS(t testing.TB) *Caller {
	t.Helper()
	c, err := p.Identify(CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Holder, Token: p.ada}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func (p *testMaster) logIn(t testing.TB, c *Caller) string {
	t.Helper()
	code, err := p.Code(c)
	if err != nil {
		t.Fatal(err)
	}
	cookie, in, _, err := p.LogIn(t.Context(), code, nil)
	if err != nil || in.Token != c.Token || !in.HasBrowserSession() {
		t.Fatalf("logged in as %v, %v", in, err)
	}
	return cookie
}

// A session lasts 12 hours, and neither a code nor a ticket extends it.
func TestSessionsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestMaster(t, newClusterKey(t))
		cookie := p.logIn(t, p.adaByTLS(t))
		shown := CallCredentials{Secure: true, Session: cookie}
		time.Sleep(11 * time.Hour)
		c, err := p.Identify(shown)
		if err != nil {
			t.Fatalf("after 11 hours: %v", err)
		}
		code, err := p.Code(c)
		if err != nil {
			t.Fatal(err)
		}
		ticket := p.Ticket(c, "n1")
		for _, way := range []string{code, ticket} {
			if _, _, end, err := p.LogIn(t.Context(), way, nil); err != nil || time.Until(end) > time.Hour {
				t.Errorf("a login that the session has made: until %v, %v", end, err)
			}
		}
		code, ticket = mustCode(t, p, c), p.Ticket(c, "n1")
		time.Sleep(CodeTTL + time.Second)
		for _, way := range []string{code, ticket} {
			if _, _, _, err := p.LogIn(t.Context(), way, nil); err == nil {
				t.Errorf("%s is good for more than %v", way, CodeTTL)
			}
		}
		_, call, err := p.Begin(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		defer call.End()
		time.Sleep(time.Hour)
		if _, err := p.Identify(shown); !errors.Is(err, errSessionExpired) {
			t.Errorf("after 12 hours: %v", err)
		}
		if err := call.Revalidate(); !errors.Is(err, errSessionExpired) {
			t.Errorf("an open page after 12 hours: %v", err)
		}
	})
}

func mustCode(t *testing.T, p *testMaster, c *Caller) string {
	t.Helper()
	code, err := p.Code(c)
	if err != nil {
		t.Fatal(err)
	}
	return code
}

// During a rotation of the cluster key, sessions stay valid at every master. They become invalid
// when the key that encrypted them is removed, because a thief of that key could have forged them.
func TestSessionsDuringKeyRotation(t *testing.T) {
	old, next := newClusterKey(t), newClusterKey(t)
	before := newTestMaster(t, old, next)
	between := newTestMaster(t, next, old)
	after := newTestMaster(t, next)
	root, err := before.Identify(CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Root}})
	if err != nil {
		t.Fatal(err)
	}
	byOld, byNext := before.logIn(t, root), between.logIn(t, root)
	for _, tt := range []struct {
		name   string
		at     *testMaster
		cookie string
		want   bool
	}{
		{"the former key, before the swap", before, byOld, true},
		{"the former key, after it", between, byOld, true},
		{"the former key, when it is gone", after, byOld, false},
		{"the next key, before the swap", before, byNext, true},
		{"the next key alone", after, byNext, true},
	} {
		c, err := tt.at.Identify(CallCredentials{Secure: true, Session: tt.cookie})
		if (err == nil) != tt.want || (tt.want && !c.May("admin", AllQueues)) {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}

// Each token has a limited number of unused codes, and its codes do not evict those of others.
func TestCodesAreLimitedPerToken(t *testing.T) {
	p := newTestMaster(t, newClusterKey(t))
	root, err := p.Identify(CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Root}})
	if err != nil {
		t.Fatal(err)
	}
	first := mustCode(t, p, root)
	for range 3 * maxCodesPerToken {
		mustCode(t, p, p.adaByTLS(t))
	}
	if len(p.codes) != maxCodesPerToken+1 {
		t.Errorf("%d codes wait, want %d", len(p.codes), maxCodesPerToken+1)
	}
	if _, _, _, err := p.LogIn(t.Context(), first, nil); err != nil {
		t.Error(err)
	}
}

// A pass between masters is not valid as a browser's session, or the other way round.
func TestPassesAndSessionsAreNotInterchangeable(t *testing.T) {
	p := newTestMaster(t, newClusterKey(t))
	ada := p.adaByTLS(t)
	pass, err := ada.Pass(p.cfg.Negotiator.Credentials)
	if err != nil {
		t.Fatal(err)
	}
	master, cookie := trust.Identity{Role: trust.Master}, p.logIn(t, ada)
	if c, err := p.Identify(CallCredentials{Secure: true, Who: master, Forwarded: true, Session: pass}); err != nil || c.Token != ada.Token || c.HasBrowserSession() {
		t.Errorf("a pass from a master: %v, %v", c, err)
	}
	for name, s := range map[string]CallCredentials{
		"a pass from a browser": {Secure: true, Session: pass},
		"a session as a pass":   {Secure: true, Who: master, Forwarded: true, Session: cookie},
		"a damaged pass":        {Secure: true, Who: master, Forwarded: true, Session: "none"},
		"a ticket as a session": {Secure: true, Session: p.Ticket(must(p.Identify(CallCredentials{Secure: true, Session: cookie})), "n1")},
		"a token of a stranger": {Secure: true, Session: trust.NewToken(trust.Pin{})},
		"a longer session":      {Secure: true, Session: cookie + "x"},
	} {
		if c, err := p.Identify(s); !errors.Is(err, errSessionExpired) {
			t.Errorf("%s: %v, %v", name, c, err)
		}
	}
}

func must(c *Caller, err error) *Caller {
	if err != nil {
		panic(err)
	}
	return c
}

// A session cannot be forged without the cluster key: only the exact cookie that a master has
// issued is accepted.
func FuzzSession(f *testing.F) {
	p := newTestMaster(f, newClusterKey(f))
	own := p.logIn(f, p.adaByTLS(f))
	for _, s := range []string{"", "a", own, own[1:], own + "A", own + "=", own + "\n", own[:len(own)-1] + "_", "\x00", "tktok1_a", "é"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, cookie string) {
		c, err := p.Identify(CallCredentials{Secure: true, Session: cookie})
		switch {
		case cookie == own:
			if err != nil || c.Token.Name != "ada" {
				t.Errorf("the session itself: %v, %v", c, err)
			}
		case err == nil:
			t.Errorf("%q lets %v in", cookie, c.Token)
		}
		if _, _, _, err := p.LogIn(t.Context(), cookie, nil); err == nil {
			t.Errorf("%q is good as a code", cookie)
		}
	})
}

func TestCodeExpiresAtAnotherMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := newClusterKey(t)
		maker, other := newTestMaster(t, key), newTestMaster(t, key)
		other.peers = onePeer{other: maker.Logins}
		for age, want := range map[time.Duration]error{CodeTTL - time.Second: nil, CodeTTL + time.Second: errBadCode} {
			code := mustCode(t, maker, maker.adaByTLS(t))
			time.Sleep(age)
			if _, _, _, err := other.LogIn(t.Context(), code, nil); !errors.Is(err, want) {
				t.Errorf("after %v: got %v, want %v", age, err, want)
			}
		}
	})
}

// A logout ends one session, however it was passed on, and no other session of its token.
func TestLogoutEndsOneSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newTestMaster(t, newClusterKey(t))
		cookie, other := p.logIn(t, p.adaByTLS(t)), p.logIn(t, p.adaByTLS(t))
		c := must(p.Identify(CallCredentials{Secure: true, Session: cookie}))
		code, ticket, continued := mustCode(t, p, c), p.Ticket(c, "n1"), p.logIn(t, c)
		openPage, call, err := p.Begin(t.Context(), c)
		if err != nil {
			t.Fatal(err)
		}
		defer call.End()

		p.LogOut(t.Context(), cookie)
		synctest.Wait()
		if err := context.Cause(openPage); err != errLoggedOut {
			t.Errorf("an open page: %v", err)
		}
		for session, want := range map[string]error{cookie: errLoggedOut, continued: errLoggedOut, other: nil} {
			if _, err := p.Identify(CallCredentials{Secure: true, Session: session}); !errors.Is(err, want) {
				t.Errorf("a cookie: got %v, want %v", err, want)
			}
		}
		for _, way := range []string{code, ticket} {
			if _, _, _, err := p.LogIn(t.Context(), way, nil); err != errLoggedOut {
				t.Errorf("a code or ticket from before the logout: %v", err)
			}
		}
		time.Sleep(sessionTTL + time.Second)
		if rest := p.logouts.encode(); len(rest) > 0 {
			t.Errorf("the list still has %d bytes after the session has expired", len(rest))
		}
	})
}

// A token's logouts take limited memory, revive none of its sessions, and affect no other caller.
func TestLogoutsAreLimitedPerToken(t *testing.T) {
	p := newTestMaster(t, newClusterKey(t))
	root := p.logIn(t, must(p.Identify(CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Root}})))
	var cookies []string
	for range 2 * maxLogoutsPerToken {
		cookies = append(cookies, p.logIn(t, p.adaByTLS(t)))
	}
	for _, cookie := range cookies {
		p.LogOut(t.Context(), cookie)
	}
	for i, cookie := range cookies {
		if _, err := p.Identify(CallCredentials{Secure: true, Session: cookie}); err != errLoggedOut {
			t.Errorf("session %d: %v", i, err)
		}
	}
	if n := len(p.logouts.byToken[p.ada]); n != maxLogoutsPerToken {
		t.Errorf("the list has %d sessions, want %d", n, maxLogoutsPerToken)
	}
	if _, err := p.Identify(CallCredentials{Secure: true, Session: root}); err != nil {
		t.Errorf("another caller's session: %v", err)
	}
}

func TestHandoverProofBelongsToOneToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := newClusterKey(t)
		from, to := newTestMaster(t, key), newTestMaster(t, key)
		ada := from.adaByTLS(t)
		proof := from.HandoverProof(ada, "c1")
		if !to.AcceptsHandover(ada, "c1", proof) {
			t.Error("another master rejects the proof")
		}
		if to.AcceptsHandover(clusterKeyCaller, "c1", proof) || to.AcceptsHandover(ada, "c1", "c1") || to.AcceptsHandover(ada, "c1", "") {
			t.Error("a proof for another caller, or none, is accepted")
		}
		time.Sleep(sessionTTL + time.Second)
		if to.AcceptsHandover(ada, "c1", proof) {
			t.Error("the proof does not expire")
		}
	})
}
