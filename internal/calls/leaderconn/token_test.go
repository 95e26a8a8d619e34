package leaderconn

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/leaderconn/leaderconntest"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func newGate(t *testing.T) *trust.Negotiator {
	t.Helper()
	k, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	p, err := trust.FromKeys([]*trust.Key{k}, trust.Master, "n1")
	if err != nil {
		t.Fatal(err)
	}
	return trust.NewNegotiator(p, false)
}

// withToken returns masters that speak TLS, and a Follower with a token for them.
func withToken(t *testing.T, n int) (*leaderconntest.Cluster, *Tracker) {
	t.Helper()
	c := leaderconntest.New(t, n)
	c.Negotiator = newGate(t)
	for _, m := range c.Masters {
		m.Kill()
		m.Start()
	}
	party, err := CredentialSource{Token: trust.NewToken(c.Negotiator.Pin())}.LoadCredentials("")
	if err != nil {
		t.Fatal(err)
	}
	f, err := New(Config{Masters: c.Addrs(), Credentials: party})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Close)
	return c, f
}

// A token that was made a moment ago may not have reached every master; the leader knows it, or
// nobody does.
func TestTokenThatIsNotKnown(t *testing.T) {
	c, f := withToken(t, 2)
	var calls, strange atomic.Int32
	c.Silent.Store(true)
	c.EveryMaster = func(proto.Message) bool { return true }
	c.Call = func(_ context.Context, m *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		calls.Add(1)
		if strange.Add(-1) >= 0 {
			return nil, leaderconntest.Status(codes.Unauthenticated, "ONE_TO_COME", nil)
		}
		return &taskraftv1.GetTaskResponse{Task: &taskraftv1.Task{Reason: m.Name}}, nil
	}
	strange.Store(1)
	if _, err := ask(t.Context(), f.Do); err != nil || calls.Load() != 2 {
		t.Errorf("after the answer of a master that is behind: %v after %d calls", err, calls.Load())
	}
	strange.Store(1000)
	if _, err := ask(t.Context(), f.Do); !errors.Is(WrapAuthError(err), ErrNotTrusted) {
		t.Errorf("a token that no master knows: %v", err)
	}
	c.Silent.Store(false)
	c.Lead(c.Masters[0])
	eventually(t, "the leader is known", func() bool { return f.Leader().GetGrpc() != "" })
	calls.Store(0)
	if _, err := ask(t.Context(), f.Do); !errors.Is(WrapAuthError(err), ErrNotTrusted) || calls.Load() != 1 {
		t.Errorf("a token that the leader does not know: %v after %d calls", err, calls.Load())
	}
}

// A token ends with the key that it names, also for who has met the masters before.
func TestTokenEndsWithItsKey(t *testing.T) {
	c, f := withToken(t, 1)
	c.Call = echo
	c.Lead(c.Masters[0])
	wantAnswerOf(t, f, "n1")
	want := c.Addrs()[0] + " has cluster key "
	c.Masters[0].Kill()
	c.Negotiator = newGate(t)
	c.Masters[0].Start()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := ask(ctx, f.Do); !errors.Is(err, ErrNotTrusted) || !strings.Contains(err.Error(), want+c.Negotiator.Pin().Short()+", but the token is for ") {
		t.Errorf("got %v, want ErrNotTrusted and both keys", err)
	}
}

func TestFailedHandshakeIsReportedBeforeTheWatcherNotices(t *testing.T) {
	m := &master{addr: "n1:7400", contact: contact{up: true}}
	m.barred.Store(new("has another key"))
	f := &Tracker{order: []*master{m}}
	if err := f.Unreachable(); err == nil || err.Error() != "n1:7400 has another key" {
		t.Errorf("got %v, want the address and the reason", err)
	}
}
