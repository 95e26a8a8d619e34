package auth

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
)

// fakeReplica is a Table that gets the leader's tokens when it catches up, unless it is partitioned
// from the leader.
type fakeReplica struct {
	local         atomic.Pointer[fsm.Tokens]
	leaderTokens  *fsm.Tokens // nil if partitioned
	numCatchUps   int
	awaitsRestore bool
	age           time.Duration // reported until the replica has caught up
	caughtUp      atomic.Bool
}

func (r *fakeReplica) CatchUp(ctx context.Context) error {
	r.numCatchUps++
	if r.leaderTokens == nil {
		<-ctx.Done()
		return ctx.Err()
	}
	r.local.Store(r.leaderTokens)
	r.caughtUp.Store(true)
	return nil
}

func (r *fakeReplica) CaughtUp() bool { return r.caughtUp.Load() }

func (r *fakeReplica) Age() time.Duration {
	if r.CaughtUp() {
		return 0
	}
	return r.age
}

func (r *fakeReplica) AwaitsRestore() bool { return r.awaitsRestore }

func (r *fakeReplica) newAuthenticator(own *fsm.Tokens, leads bool) *Authenticator {
	r.local.Store(own)
	return New(Config{
		Logger: slog.New(slog.DiscardHandler), Replica: r, IsLeader: func() bool { return leads },
		Tokens: func() (*fsm.Tokens, <-chan struct{}) { return r.local.Load(), nil }, Age: r.Age,
	})
}

var (
	appID          = trust.Pin{1}
	appCredentials = CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Holder, Token: appID}, Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
)

// tokensWithApp returns tokens that include app, with a role and an allowlist.
func tokensWithApp(role string, from ...string) *fsm.Tokens {
	m := fsm.New()
	m.Apply(1, 1, &fsm.Entry{Level: 2, Term: 1, Now: 1, Commands: []*fsmpb.Command{{Kind: &fsmpb.Command_SetToken{
		SetToken: &fsmpb.SetToken{Name: "app", Rights: []string{role}, From: from, Secrets: []*fsmpb.TokenSecret{{Id: appID[:]}}},
	}}}})
	return m.Tokens()
}

func rejectionReason(err error) string {
	if r, ok := errors.AsType[*Rejection](err); ok {
		return r.Reason
	}
	return ""
}

// A rejection is final only if it is based on up-to-date state.
func TestStaleStateGivesNoFinalRejection(t *testing.T) {
	submit := map[string]func(a *Authenticator, c *Caller) error{
		"once": func(a *Authenticator, c *Caller) error { return a.Authorize(c, rights.Submit, "mail") },
		"for a call": func(a *Authenticator, c *Caller) error {
			_, call, err := a.Begin(context.Background(), c)
			if err != nil {
				return err
			}
			defer call.End()
			return call.Authorize(func() error { return call.Want(rights.Submit, "mail") })
		},
	}
	for name, tt := range map[string]struct {
		stale *fsm.Tokens
		final string
	}{
		"a new token":   {new(fsm.Tokens), reason.TokenRefused},
		"a new address": {tokensWithApp("submit", "127.0.0.2"), reason.TokenRefused},
		"a new role":    {tokensWithApp("watch"), reason.NoRight},
	} {
		for how, submit := range submit {
			for leaders, want := range map[*fsm.Tokens]string{tokensWithApp("submit"): "", nil: reason.NoLeader, tt.stale: tt.final} {
				synctest.Test(t, func(t *testing.T) {
					a := (&fakeReplica{leaderTokens: leaders}).newAuthenticator(tt.stale, false)
					defer a.Close()
					c, err := a.Identify(appCredentials)
					if err == nil {
						err = submit(a, c)
					}
					if rejectionReason(err) != want || (err == nil) != (want == "") {
						t.Errorf("%s, %s: got %v, want reason %q", name, how, err, want)
					}
				})
			}
		}
	}
}

// A valid token needs no round trip to the leader. A leader confirms its leadership only once for
// many invalid tokens, because other calls on the same connection would also have to wait.
func TestLeaderConfirmsOnceForManyUnknownTokens(t *testing.T) {
	for leads, want := range map[bool]int{true: 1, false: 4} {
		synctest.Test(t, func(t *testing.T) {
			table := &fakeReplica{leaderTokens: tokensWithApp("submit")}
			a := table.newAuthenticator(table.leaderTokens, leads)
			defer a.Close()
			if _, err := a.Identify(appCredentials); err != nil || table.numCatchUps != 0 {
				t.Errorf("a valid token: %v after %d questions", err, table.numCatchUps)
			}
			byTLS := CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Holder, Token: trust.Pin{2}}}
			bearer := CallCredentials{Secure: true, Authorization: []string{"Bearer " + trust.NewToken(trust.Pin{1})}}
			for _, s := range []CallCredentials{byTLS, bearer, byTLS, bearer} {
				if _, err := a.Identify(s); rejectionReason(err) != reason.TokenRefused {
					t.Errorf("leads %v: %v", leads, err)
				}
			}
			if table.numCatchUps != want {
				t.Errorf("leads %v: %d questions, want %d", leads, table.numCatchUps, want)
			}
			time.Sleep(leadershipConfirmationTTL)
			table.leaderTokens = nil // as if the leader had been paused, and possibly replaced
			if _, err := a.Identify(byTLS); !IsTemporary(err) {
				t.Errorf("leads %v, without a majority: %v", leads, err)
			}
		})
	}
}

// A replica that replays its log passes through a state in which the token did not have the role.
func TestRejectionDuringReplayIsTemporary(t *testing.T) {
	table := new(fakeReplica)
	a := table.newAuthenticator(tokensWithApp("submit"), false)
	defer a.Close()
	c, err := a.Identify(appCredentials)
	if err != nil {
		t.Fatal(err)
	}
	_, call, err := a.Begin(t.Context(), c)
	if err != nil || call.Want(rights.Submit, "mail") != nil {
		t.Fatal("the call is refused", err)
	}
	defer call.End()
	table.local.Store(tokensWithApp("watch"))
	if err := call.Revalidate(); !IsTemporary(err) {
		t.Errorf("during the replay: %v", err)
	}
	table.caughtUp.Store(true)
	if err := call.Revalidate(); rejectionReason(err) != reason.NoRight {
		t.Errorf("after it: %v", err)
	}
}

// An unknown token is rejected only temporarily while the cluster awaits a restore, because the
// backup may contain it.
func TestUnknownTokenBeforeRestore(t *testing.T) {
	a := (&fakeReplica{leaderTokens: new(fsm.Tokens), awaitsRestore: true}).newAuthenticator(new(fsm.Tokens), true)
	defer a.Close()
	if _, err := a.Identify(appCredentials); !IsTemporary(err) {
		t.Errorf("got %v", err)
	}
}

// A master with outdated state accepts a token only after it has caught up.
func TestOutdatedStateGrantsNothing(t *testing.T) {
	for how, use := range map[string]func(a *Authenticator) error{
		"a login": func(a *Authenticator) error {
			_, err := a.Verify(appCredentials, time.Second)
			return err
		},
		"a call": func(a *Authenticator) error {
			c, err := a.Identify(appCredentials)
			if err != nil || c.May(rights.Read, "mail") {
				return errors.New("want a caller without roles")
			}
			return a.Authorize(c, rights.Read, "mail")
		},
	} {
		for leaders, want := range map[*fsm.Tokens]string{tokensWithApp("read"): "", nil: reason.NoLeader, new(fsm.Tokens): reason.TokenRefused} {
			synctest.Test(t, func(t *testing.T) {
				a := (&fakeReplica{leaderTokens: leaders, age: maxTokensAge + 1}).newAuthenticator(tokensWithApp("read"), false)
				defer a.Close()
				if err := use(a); rejectionReason(err) != want || (err == nil) != (want == "") {
					t.Errorf("%s: got %v, want reason %q", how, err, want)
				}
			})
		}
	}
}
