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

func newNegotiator(t *testing.T) *trust.Negotiator {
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

// startWithToken starts n masters that use TLS, and a Tracker that has a token for them.
func startWithToken(t *testing.T, n int) (*leaderconntest.Cluster, *Tracker) {
	t.Helper()
	c := leaderconntest.New(t, n)
	c.Negotiator = newNegotiator(t)
	for _, m := range c.Masters {
		m.Kill()
		m.Start()
	}
	creds, err := CredentialSource{Token: trust.NewToken(c.Negotiator.Pin())}.LoadCredentials("")
	if err != nil {
		t.Fatal(err)
	}
	tracker, err := New(Config{Masters: c.Addrs(), Credentials: creds})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(tracker.Close)
	return c, tracker
}

// A new token may not have reached every master yet, so a follower's rejection is retried. The
// leader's rejection is final.
func TestUnknownTokenIsRetriedOnlyOnFollowers(t *testing.T) {
	c, tracker := startWithToken(t, 2)
	var calls, rejections atomic.Int32
	c.Silent.Store(true)
	c.EveryMaster = func(proto.Message) bool { return true }
	c.Call = func(_ context.Context, m *leaderconntest.Master, req proto.Message) (proto.Message, error) {
		calls.Add(1)
		if rejections.Add(-1) >= 0 {
			return nil, leaderconntest.Status(codes.Unauthenticated, "ONE_TO_COME", nil)
		}
		return &taskraftv1.GetTaskResponse{Task: &taskraftv1.Task{Reason: m.Name}}, nil
	}
	rejections.Store(1)
	if _, err := callGetTask(t.Context(), tracker.Do); err != nil || calls.Load() != 2 {
		t.Errorf("after the answer of a master that is behind: %v after %d calls", err, calls.Load())
	}
	rejections.Store(1000)
	if _, err := callGetTask(t.Context(), tracker.Do); !errors.Is(WrapAuthError(err), ErrNotTrusted) {
		t.Errorf("a token that no master knows: %v", err)
	}
	c.Silent.Store(false)
	c.Lead(c.Masters[0])
	eventually(t, "the leader is known", func() bool { return tracker.Leader().GetGrpc() != "" })
	calls.Store(0)
	if _, err := callGetTask(t.Context(), tracker.Do); !errors.Is(WrapAuthError(err), ErrNotTrusted) || calls.Load() != 1 {
		t.Errorf("a token that the leader does not know: %v after %d calls", err, calls.Load())
	}
}

// A token stops working when the cluster key that it names is replaced, even for a Tracker that has
// reached the masters before.
func TestTokenFailsAfterItsKeyIsReplaced(t *testing.T) {
	c, tracker := startWithToken(t, 1)
	c.Call = echo
	c.Lead(c.Masters[0])
	wantServedBy(t, tracker, "n1")
	want := c.Addrs()[0] + " has cluster key "
	c.Masters[0].Kill()
	c.Negotiator = newNegotiator(t)
	c.Masters[0].Start()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := callGetTask(ctx, tracker.Do); !errors.Is(err, ErrNotTrusted) || !strings.Contains(err.Error(), want+c.Negotiator.Pin().Short()+", but the token is for ") {
		t.Errorf("got %v, want ErrNotTrusted and both keys", err)
	}
}

func TestFailedHandshakeIsReportedBeforeTheWatcherNotices(t *testing.T) {
	m := &master{addr: "n1:7400", up: true}
	m.trustFailure.Store(new("has another key"))
	tracker := &Tracker{rotation: []*master{m}}
	if err := tracker.Unreachable(); err == nil || err.Error() != "n1:7400 has another key" {
		t.Errorf("got %v, want the address and the reason", err)
	}
}
