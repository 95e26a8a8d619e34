package transport

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/security/preauth"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// newMasterNegotiator returns the negotiator of a master that has the key k.
func newMasterNegotiator(t *testing.T, k *trust.Key) *trust.Negotiator {
	t.Helper()
	p, err := trust.FromKeys([]*trust.Key{k}, trust.Master, "n1")
	if err != nil {
		t.Fatal(err)
	}
	return trust.NewNegotiator(p, false)
}

func newKey(t *testing.T) *trust.Key {
	t.Helper()
	k, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func configWithNegotiator(g *trust.Negotiator) Config {
	c := testConfig()
	c.Negotiator = g
	return c
}

// Every kind of connection works over TLS, and none without the key of the cluster.
func TestAllKindsAreSecured(t *testing.T) {
	ctx := testContext(t)
	k := newKey(t)
	n1 := listen(t, "n1/a", configWithNegotiator(newMasterNegotiator(t, k)))
	n2 := listen(t, "n2/b", configWithNegotiator(newMasterNegotiator(t, k)))
	if err := ping(ctx, n1, n2.self()); err != nil {
		t.Errorf("call: %v", err)
	}
	if err := n1.Call(ctx, Peer{Addr: n2.Addr()}, "identify", struct{}{}, nil); err != nil {
		t.Errorf("identify: %v", err)
	}
	w, err := n1.Watch(ctx, n2.self())
	if err != nil {
		t.Fatal(err)
	}
	dead := make(chan error, 1)
	go func() {
		d, err := w.Wait(ctx)
		if err == nil && d.How != Gone {
			err = errors.New("it is " + d.How.String())
		}
		dead <- err
	}()
	for name, cfg := range map[string]Config{"another key": configWithNegotiator(newMasterNegotiator(t, newKey(t))), "no key": testConfig()} {
		stranger := listen(t, "n3/c", cfg)
		for _, kind := range []Kind{KindRaft, KindPeer, KindWatch, KindIdentify} {
			if _, _, err := stranger.dial(ctx, kind, n2.self()); err == nil {
				t.Errorf("a %s connection with %s was let in", kind, name)
			}
		}
	}
	n2.Close()
	if err := <-dead; err != nil {
		t.Errorf("the death of a watched master: %v", err)
	}
}

// Hundreds of idle, unauthenticated connections do not keep a member from connecting.
func TestIdleUnauthenticatedConnectionsDoNotBlockMembers(t *testing.T) {
	ctx := testContext(t)
	k := newKey(t)
	const maxStrangers = 128
	negotiator := newMasterNegotiator(t, k)
	negotiator.SetBudget(preauth.NewBudget(preauth.MaxBytes, maxStrangers))
	n1 := listen(t, "n1/a", configWithNegotiator(newMasterNegotiator(t, k)))
	n2 := listen(t, "n2/b", configWithNegotiator(negotiator))
	stranger := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	for range 3 * maxStrangers {
		c, err := stranger.DialContext(ctx, "tcp", n2.Addr())
		if err != nil {
			t.Skipf("no second loopback address: %v", err)
		}
		defer c.Close()
	}
	quick, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if err := ping(quick, n1, n2.self()); err != nil {
		t.Errorf("a member behind silent strangers: %v", err)
	}
}
