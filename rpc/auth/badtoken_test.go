package auth

import (
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

func TestMalformedAndExpiredTokensAreRejected(t *testing.T) {
	key := newClusterKey(t)
	line := trust.NewToken(key.Pin())
	token, err := trust.ParseToken(line)
	if err != nil {
		t.Fatal(err)
	}
	id := token.ID()
	sum := token.Sum()
	pin := key.Pin()
	const expiry = int64(time.Hour)
	machine := fsm.New()
	machine.Apply(1, 1, &fsm.Entry{Level: 2, Term: 1, Now: 1, Commands: []*fsmpb.Command{
		{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{
			Name: "ci", Rights: []string{"watch"}, Expires: expiry,
			Secrets: []*fsmpb.TokenSecret{{Id: id[:], Sum: sum[:], ClusterKey: pin[:]}},
		}}},
	}})
	var tokens atomic.Pointer[fsm.Tokens] // the authenticator also reads them on its own goroutine
	tokens.Store(machine.Tokens())
	a := New(Config{
		Logger:   slog.New(slog.DiscardHandler),
		IsLeader: func() bool { return true },
		Tokens:   func() (*fsm.Tokens, <-chan struct{}) { return tokens.Load(), nil },
		Age:      func() time.Duration { return 0 },
	})
	defer a.Close()
	identify := func(bearer string) error {
		_, err := a.Identify(CallCredentials{Secure: true, Authorization: []string{"Bearer " + bearer}})
		return err
	}
	wantRejection := func(name, bearer, want string) {
		t.Helper()
		err := identify(bearer)
		rejection, ok := errors.AsType[*Rejection](err)
		if !ok || rejection.Reason != reason.TokenRefused || !strings.Contains(rejection.Message, want) {
			t.Fatalf("%s: got %.200v, want TOKEN_REFUSED with %q", name, err, want)
		}
		if strings.Contains(rejection.Message, line[8:20]) {
			t.Errorf("%s: the rejection shows the token", name)
		}
	}

	if err := identify(line); err != nil {
		t.Fatalf("before its expiry: %v", err)
	}
	wantRejection("1 MiB long", line+strings.Repeat("a", 1<<20), "copy the whole line again")
	wantRejection("with a line break", line[:30]+"\n"+line[30:], "copy the whole line again")

	machine.Apply(2, 1, &fsm.Entry{Level: 2, Term: 1, Now: expiry, Commands: []*fsmpb.Command{
		{Kind: &fsmpb.Command_Tick{Tick: &fsmpb.Tick{}}},
	}})
	tokens.Store(machine.Tokens())
	wantRejection("expired", line, "token ci expired on")
}
