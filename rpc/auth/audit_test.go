package auth

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// newAuditedAuthenticator returns an Authenticator and its audit log. The test fails if anything is
// written to the ordinary log.
func newAuditedAuthenticator(t *testing.T) (*Authenticator, *logBuffer) {
	t.Helper()
	audit, other := new(logBuffer), new(logBuffer)
	a := New(Config{
		Logger: slog.New(slog.NewTextHandler(other, nil)), Audit: slog.New(slog.NewTextHandler(audit, nil)),
		Tokens: func() (*fsm.Tokens, <-chan struct{}) { return new(fsm.Tokens), nil },
	})
	t.Cleanup(func() {
		a.Close()
		if other.String() != "" {
			t.Errorf("the master's log has %s", other.String())
		}
	})
	return a, audit
}

// Each caller is logged once for each queue and hour, whichever port it calls from.
func TestReadsAreAuditedOncePerHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, log := newAuditedAuthenticator(t)
		ci := &Caller{Token: &fsm.Token{Name: "ci"}}
		want := func(when string, n int) {
			t.Helper()
			for _, c := range []*Caller{ci, clusterKeyCaller, anonymousCaller} {
				for _, addr := range []string{"10.0.0.1:1", "10.0.0.1:2", "[fd00::1]:1"} {
					for _, queue := range []string{"mail", "build"} {
						a.AuditRead(c, addr, queue)
					}
				}
			}
			if got := strings.Count(log.String(), `msg="payloads read"`); got != n {
				t.Errorf("%s there are %d lines, want %d", when, got, n)
			}
		}
		want("at first", 12)
		time.Sleep(readAuditInterval - time.Second)
		want("within the hour", 12)
		time.Sleep(time.Second)
		want("an hour later", 24)
		for i := range maxTrackedReads {
			a.AuditRead(ci, "10.0.0.1:1", fmt.Sprint("q", i))
		}
		if n := len(a.reads.lastLogged); n > maxTrackedReads {
			t.Errorf("%d readers are remembered, want at most %d", n, maxTrackedReads)
		}
	})
}

func TestLoginsAndRejectionsAreAudited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, log := newAuditedAuthenticator(t)
		a.AuditLogin(&Caller{Token: &fsm.Token{Name: "ada"}}, "10.0.0.1:1")
		a.AuditRejection("POST /ui/login", "10.0.0.1:1", &Rejection{Token: "ci", Message: "no"})
		a.AuditRejection("POST /ui/login", "10.0.0.1:1", errors.New("no"))
		for _, want := range []string{
			`msg="logged in" by="token ada" caller=10.0.0.1:1`,
			`msg="call refused" token=ci method="POST /ui/login" caller=10.0.0.1:1 err=no`,
			`msg="call refused" method="POST /ui/login" caller=10.0.0.1:1 err=no`,
		} {
			if !strings.Contains(log.String(), want) {
				t.Errorf("the log has no %s:\n%s", want, log.String())
			}
		}
	})
}
