package sso

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/sso/ssotest"
)

// node is a leader without Raft, whose provider is reached without a network.
type node struct {
	*Service
	idp *ssotest.Provider

	mu      sync.Mutex
	m       *fsm.Machine
	entries uint64
	handler func(context.Context, []byte) ([]byte, error)
}

func newNode(t testing.TB) *node {
	n := &node{m: fsm.New(), idp: ssotest.New("https://idp.example")}
	n.Service = New(n, slog.New(slog.DiscardHandler))
	real := transportTo
	transportTo = func(*fsmpb.Issuer) http.RoundTripper { return n }
	t.Cleanup(func() { transportTo = real })
	n.add(t, &fsmpb.Issuer{Name: "corp", Url: n.idp.URL, Audience: ssotest.Audience, ClientId: ssotest.ClientID})
	return n
}

func (n *node) add(t testing.TB, issuer *fsmpb.Issuer) {
	t.Helper()
	if err := n.Discover(t.Context(), issuer); err != nil {
		t.Fatal(err)
	}
	if res, _, _ := n.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetIssuer{SetIssuer: issuer}}); res.Outcome != fsm.Accepted {
		t.Fatal(res.Outcome)
	}
}

func (n *node) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host != "idp.example" {
		panic("a request to " + r.URL.String())
	}
	w := httptest.NewRecorder()
	n.idp.ServeHTTP(w, r)
	return w.Result(), nil
}

func (n *node) Tokens() (*fsm.Tokens, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.m.Tokens(), nil
}

func (n *node) Propose(_ context.Context, c *fsmpb.Command) (fsm.Result, leader.Position, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.entries++
	e := &fsm.Entry{Header: fsm.Header{Level: feature.Newest, Term: 1, Now: time.Now().UnixNano()}, Commands: []*fsmpb.Command{c}}
	return n.m.Apply(n.entries, 1, e).Results[0], leader.Position{}, nil
}

func (n *node) Leader() (leader.Leader, <-chan struct{}) {
	return leader.Leader{Name: "n1", Self: true}, nil
}

func (n *node) CallLeader(ctx context.Context, _ string, b []byte) ([]byte, error) {
	return n.handler(ctx, b)
}

func (n *node) HandleCalls(_ string, h func(context.Context, []byte) ([]byte, error)) { n.handler = h }

// verdict returns ISSUER/SUBJECT, or the reason and the message of a rejection.
func (n *node) verdict(jwt string) string {
	known, _ := n.Tokens()
	b, _, err := n.Verify(jwt, known)
	if err != nil {
		return err.(*auth.Refusal).Reason + " " + err.Error()
	}
	return b.Issuer + "/" + b.Subject
}

func newGate() *trust.Gate {
	return trust.NewGate(must(trust.NewParty([]*trust.Key{must(trust.ParseKey(trust.NewKey()))}, trust.Master, "n1")), true)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func contains(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %v, want %q in it", got, want)
	}
}

var pod = ssotest.Claims{"sub": "pod"}
