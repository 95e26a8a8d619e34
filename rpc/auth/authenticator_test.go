package auth

import (
	"log/slog"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// A master that has had no contact with a leader for a long time grants no roles, because it does
// not know which tokens have been removed since.
func TestOutdatedTokens(t *testing.T) {
	token := &fsm.Token{Number: 7, Name: "ci", Rights: rights.Rights{{Role: rights.Admin, Queues: []string{"*"}}}}
	a := New(Config{
		Logger: slog.New(slog.DiscardHandler),
		Tokens: func() (*fsm.Tokens, <-chan struct{}) { return new(fsm.Tokens), nil },
		Age:    func() time.Duration { return 6 * time.Minute },
	})
	defer a.Close()
	any := func(fsm.TokenSecret) bool { return true }
	_, outdated := a.tokens()
	c, err := a.newTokenCaller(token, CallCredentials{}, outdated, any)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Want(rights.Watch, "mail"); !IsTemporary(err) || c.IsCreator(7) {
		t.Errorf("after 6 minutes without a leader: %v", err)
	}
	a.cfg.Age = func() time.Duration { return 0 }
	_, outdated = a.tokens()
	if c, err = a.newTokenCaller(token, CallCredentials{}, outdated, any); err != nil || c.Want(rights.Watch, "mail") != nil || !c.IsCreator(7) {
		t.Errorf("with a leader: %v", err)
	}
}

// A token becomes invalid with its cluster key, even as a bearer token.
func TestTokenOfRemovedKey(t *testing.T) {
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	credentials, err := trust.FromKeys([]*trust.Key{key}, trust.Master, "n1")
	if err != nil {
		t.Fatal(err)
	}
	a := New(Config{
		Negotiator: trust.NewNegotiator(credentials, false), Logger: slog.New(slog.DiscardHandler),
		Tokens: func() (*fsm.Tokens, <-chan struct{}) { return new(fsm.Tokens), nil },
		Age:    func() time.Duration { return 0 },
	})
	defer a.Close()
	token := &fsm.Token{Name: "ci", Secrets: []fsm.TokenSecret{{Sum: [32]byte{1}}, {Sum: [32]byte{2}, ClusterKey: key.Pin()}}}
	for i, want := range []bool{false, true, false} {
		_, err := a.newTokenCaller(token, CallCredentials{}, false, func(s fsm.TokenSecret) bool { return s.Sum == [32]byte{byte(i + 1)} })
		if (err == nil) != want {
			t.Errorf("secret %d: %v", i, err)
		}
	}
}

// Identifying a caller without a token allocates nothing, because most tasks come from such
// callers.
func TestIdentifyWithoutTokenDoesNotAllocate(t *testing.T) {
	a := New(Config{
		Logger: slog.New(slog.DiscardHandler),
		Tokens: func() (*fsm.Tokens, <-chan struct{}) { return new(fsm.Tokens), nil },
	})
	defer a.Close()
	for name, s := range map[string]CallCredentials{
		"plain text": {}, "the cluster key": {Secure: true, Who: trust.Identity{Role: trust.Root}},
	} {
		got := testing.AllocsPerRun(100, func() {
			if c, err := a.Identify(s); err != nil || !c.May("admin", AllQueues) {
				t.Fatalf("%s: %v", name, err)
			}
		})
		if got != 0 {
			t.Errorf("%s: %v allocations", name, got)
		}
	}
}
