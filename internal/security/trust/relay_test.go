package trust

import (
	"context"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// relayFixture is a client's connection to a master, through a relay.
type relayFixture struct {
	client, master *Conn
	confirmed      atomic.Bool
}

// relayTo connects a client to the HTTP port of a master, through a second master.
func relayTo(t *testing.T, master, relaying, client *Credentials) *relayFixture {
	t.Helper()
	near, far := net.Pipe()
	t.Cleanup(func() { near.Close() })
	r := new(relayFixture)
	accepted := make(chan error, 1)
	go func() {
		var err error
		r.master, err = NewNegotiator(master, true).Accept(HTTP, far)
		accepted <- err
	}()
	dial := func(context.Context) (net.Conn, error) { return near, nil }
	outer, err := NewNegotiator(relaying, true).Relay(t.Context(), netip.MustParseAddrPort("10.0.0.1:5"), dial, func() error {
		r.confirmed.Store(true)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	// As in a tunnel, the relaying master reads whether or not the client does.
	inner, relayEnd := net.Pipe()
	t.Cleanup(func() { inner.Close() })
	go func() { _, _ = io.Copy(outer, relayEnd) }()
	go func() {
		_, _ = io.Copy(relayEnd, outer)
		relayEnd.Close()
	}()
	r.client, err = client.Secure(t.Context(), HTTP, inner)
	if err != nil {
		t.Fatal(err)
	}
	if err := <-accepted; err != nil {
		t.Fatal(err)
	}
	return r
}

func TestRelayLearnsOfTheAuthentication(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newTestKey(t)
		r := relayTo(t, newTestCreds(t, Master, k), newTestCreds(t, Master, k), newTokenCreds(t, newTestToken(t, k)))
		check := func(text string, wantConfirmed bool) {
			t.Helper()
			if _, err := io.WriteString(r.master, text); err != nil {
				t.Fatal(err)
			}
			got := make([]byte, len(text))
			if _, err := io.ReadFull(r.client, got); err != nil || string(got) != text {
				t.Fatalf("the client reads %q, %v, want %q", got, err, text)
			}
			if r.confirmed.Load() != wantConfirmed || r.master.IsAnonymous() == wantConfirmed {
				t.Errorf("%s: confirmed is %t, and anonymous is %t", text, r.confirmed.Load(), r.master.IsAnonymous())
			}
		}
		check("with an unknown token", false)
		r.master.MarkAuthenticated()
		check("after the authentication", true)
		r.master.MarkAnonymous(0)
		r.master.MarkAuthenticated()
		check("after a second authentication", true)
	})
}

func TestRelayedConnectionClosesWhenItsKeyIsRemoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := NewKey(), NewKey()
		master := newWatchedFile(t, loadMaster, old, next)
		other := newWatchedFile(t, loadMaster, old)
		r := relayTo(t, master.creds, other.creds, other.creds)
		master.write(next)
		master.secretsAfter(pollInterval + 2*settleDelay)
		if _, err := r.client.Read(make([]byte, 1)); err == nil {
			t.Error("a relayed connection outlives its key")
		}
	})
}
