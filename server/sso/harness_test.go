package sso

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/server/sso/ssotest"
)

// fakeNode is a leader without Raft. It calls its provider in memory, without a network.
type fakeNode struct {
	*Service
	idp       *ssotest.Provider
	overrides map[string]http.HandlerFunc // replaces endpoints of the provider, by path
	level     uint32
	signIn    SignIn

	mu      sync.Mutex
	m       *fsm.Machine
	entries uint64
	handler func(context.Context, []byte) ([]byte, error)
}

func newNode(t testing.TB) *fakeNode { return newNodeFor(t, ssotest.New("https://idp.example")) }

func newNodeFor(t testing.TB, idp *ssotest.Provider) *fakeNode {
	n := &fakeNode{m: fsm.New(), idp: idp, overrides: make(map[string]http.HandlerFunc), level: feature.Newest}
	n.Service = New(n, slog.New(slog.DiscardHandler))
	n.signIn = NewSignIn(n, newNegotiator(), "", n.log)
	real := newTransport
	newTransport = func(*fsmpb.Issuer) http.RoundTripper { return n }
	t.Cleanup(func() { newTransport = real })
	n.setIssuer(t, &fsmpb.Issuer{Name: "corp", Url: n.idp.URL, Audience: ssotest.Audience, ClientId: ssotest.ClientID, LoginFor: int64(time.Hour)})
	return n
}

func (n *fakeNode) setIssuer(t testing.TB, issuer *fsmpb.Issuer) {
	t.Helper()
	if err := n.Discover(t.Context(), issuer); err != nil {
		t.Fatal(err)
	}
	if res, _, _ := n.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetIssuer{SetIssuer: issuer}}); res.Outcome != fsm.Accepted {
		t.Fatal(res.Outcome)
	}
}

func (n *fakeNode) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Host != must(url.Parse(n.idp.URL)).Host {
		panic("a request to " + r.URL.String())
	}
	w := httptest.NewRecorder()
	if handler := n.overrides[r.URL.Path]; handler != nil {
		handler(w, r)
	} else {
		n.idp.ServeHTTP(w, r)
	}
	return w.Result(), nil
}

func (n *fakeNode) Tokens() (*fsm.Tokens, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.m.Tokens(), nil
}

func (n *fakeNode) Propose(_ context.Context, c *fsmpb.Command) (fsm.Result, leader.Position, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.entries++
	e := &fsm.Entry{Level: feature.Newest, Term: 1, Now: time.Now().UnixNano(), Commands: []*fsmpb.Command{c}}
	return n.m.Apply(n.entries, 1, e).Results[0], leader.Position{}, nil
}

func (n *fakeNode) FeatureLevel() uint32 { return n.level }

func (n *fakeNode) ReportUnknownKeys(func() []string) {}

func (n *fakeNode) Leader() (leader.Leader, <-chan struct{}) {
	return leader.Leader{Name: "n1", Self: true}, nil
}

func (n *fakeNode) CallLeader(ctx context.Context, _ string, b []byte) ([]byte, error) {
	return n.handler(ctx, b)
}

func (n *fakeNode) HandleCalls(_ string, h func(context.Context, []byte) ([]byte, error)) {
	n.handler = h
}

// verifyResult verifies a JWT, and returns ISSUER/SUBJECT, or the reason and the message of the
// rejection.
func (n *fakeNode) verifyResult(jwt string) string {
	tokens, _ := n.Tokens()
	b, _, err := n.Verify(jwt, tokens)
	if err != nil {
		return err.(*auth.Rejection).Reason + " " + err.Error()
	}
	return b.Issuer + "/" + b.Subject
}

// allow gives the issuer corp a rule for each claim, in which a * is a wildcard.
func (n *fakeNode) allow(t testing.TB, claims ...string) {
	issuer := proto.CloneOf(lookupIssuer(n, "corp"))
	for _, claim := range claims {
		issuer.Rules = append(issuer.Rules, &fsmpb.IssuerRule{Claim: claim, Rights: []string{"watch"}, Pattern: strings.Contains(claim, "*")})
	}
	n.setIssuer(t, issuer)
}

// bind creates a workload's token. A * in the subject is a wildcard.
func (n *fakeNode) bind(t testing.TB, name, issuer, subject string) {
	set := &fsmpb.SetToken{Name: name, Issuer: issuer, Subject: subject, Pattern: strings.Contains(subject, "*")}
	if res, _, _ := n.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: set}}); res.Outcome != fsm.Accepted {
		t.Fatal(res.Outcome)
	}
}

// signInAs runs the flow like a browser. It returns the user's name, claims and addresses with any
// warning, or the reason and the message of a rejection.
func (n *fakeNode) signInAs(t testing.TB, idToken, userInfo ssotest.Claims) string {
	n.idp.SetUser(idToken, userInfo)
	atProvider := httptest.NewRequest(http.MethodGet, must(n.signIn.Begin("corp", "browser", "/ui/", false)), nil)
	callback := must(must(n.RoundTrip(atProvider)).Location())
	login, err := n.signIn.Finish(t.Context(), callback.Query(), "browser", "")
	if err != nil {
		return err.(*auth.Rejection).Reason + " " + err.Error()
	}
	tokens, _ := n.Tokens()
	token := tokens.WithID(login.Secret)
	return strings.TrimSpace(fmt.Sprintln(token.Name, token.Person.Claims, token.Person.Addresses, login.Warning))
}

func newNegotiator() *trust.Negotiator {
	return trust.NewNegotiator(must(trust.FromKeys([]*trust.Key{must(trust.ParseKey(trust.NewKey()))}, trust.Master, "n1")), true)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func wantContains(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %v, want %q in it", got, want)
	}
}

var podClaims = ssotest.Claims{"sub": "pod"}
