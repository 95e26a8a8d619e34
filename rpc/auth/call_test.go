package auth

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// Revalidate may wait for the state's lock, so Call.Caller must not wait for Revalidate. Otherwise
// code that calls Call.Caller under that lock would deadlock.
func TestCallerDoesNotBlockDuringRevalidate(t *testing.T) {
	id, m := [16]byte{1}, fsm.New()
	m.Apply(1, 1, &fsm.Entry{Level: 2, Term: 1, Now: 1, Commands: []*fsmpb.Command{
		{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{Name: "ci", Rights: []string{"watch"}, Secrets: []*fsmpb.TokenSecret{{Id: id[:]}}}}},
	}})
	var renewed atomic.Pointer[Call]
	a := New(Config{
		Logger: slog.New(slog.DiscardHandler), IsLeader: func() bool { return true },
		Tokens: func() (*fsm.Tokens, <-chan struct{}) { return m.Tokens(), nil },
		Age: func() time.Duration {
			call, asked := renewed.Load(), make(chan *Caller, 1)
			if call == nil {
				return 0
			}
			go func() { asked <- call.Caller() }()
			select {
			case <-asked:
			case <-time.After(10 * time.Second):
				t.Error("who holds the lock waits for who wants it")
			}
			return 0
		},
	})
	defer a.Close()
	c, err := a.Identify(CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Holder, Token: id}})
	if err != nil {
		t.Fatal(err)
	}
	_, call, err := a.Begin(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	defer call.End()
	renewed.Store(call)
	if err := call.Revalidate(); err != nil {
		t.Error(err)
	}
}
