package fsm

import (
	"fmt"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// newStateWithIssuer returns a state with the issuer "corp", which has the given rules.
func newStateWithIssuer(t *testing.T, rules ...string) *testMachine {
	w := newTestMachine(t)
	w.raiseLevel()
	w.wantOutcome(Accepted, issuerCmd(w.m, "corp", rules...))
	return w
}

func (w *testMachine) wantOutcome(want Outcome, c *fsmpb.Command) {
	w.Helper()
	if got := w.do(c).Outcome; got != want {
		w.Fatalf("%v: %v, want %v", c, got, want)
	}
}

// addScheduleAs creates a schedule that the named token owns, and that has the token's name.
func (w *testMachine) addScheduleAs(name string) {
	w.Helper()
	w.wantOutcome(Accepted, w.asToken(scheduleCmd(&fsmpb.SetSchedule{Schedule: name, Task: new(fsmpb.TaskSpec)}), name, 0))
}

func isSignedIn(m *Machine, line string) bool {
	return m.Tokens().WithID([16]byte(newTestSecret(line, 0).Id)) != nil
}

func TestNinthLoginEndsTheOldest(t *testing.T) {
	w := newStateWithIssuer(t, "dev/submit")
	for i := range MaxLogins + 1 {
		w.wantOutcome(Accepted, loginCmd("corp", "ada", fmt.Sprint(i), "dev"))
	}
	for i := range MaxLogins + 1 {
		if got := isSignedIn(w.m, fmt.Sprint(i)); got != (i > 0) {
			t.Errorf("login %d is valid: %t", i, got)
		}
	}
	checkMachine(t, w.m)
}

func TestSignedOutPeopleAreEvictedAtTokenLimit(t *testing.T) {
	w := newStateWithIssuer(t, "dev/submit")
	for _, together := range [][]string{{"active", "owner", "back"}, {"zoe"}, {"bob", "ada"}, {"back"}} {
		w.now += Second
		for _, name := range together {
			w.wantOutcome(Accepted, loginCmd("corp", name, name, "dev"))
			if name != "active" {
				w.wantOutcome(Accepted, logoutCmd(name))
			}
		}
	}
	w.addScheduleAs("owner")
	tokens := w.m.allTokens.Clone() // thousands of commands would take seconds
	for i := tokens.Len(); i < MaxTokens; i++ {
		w.m.lastAccessTokenNumber++
		tokens.Put(&Token{Number: w.m.lastAccessTokenNumber, Revision: 1, Name: tokenName(i), Issuer: "corp", Subject: tokenName(i)})
	}
	w.m.replaceTokens(tokens)
	workload := func(name string) *fsmpb.Command {
		return tokenCmd(&fsmpb.SetToken{Name: name, Issuer: "corp", Subject: name, Rights: []string{"work"}})
	}

	w.wantOutcome(NotPermitted, loginCmd("corp", "stranger", "stranger")) // a rejected login evicts no token
	for i, leaves := range []string{"zoe", "ada", "bob", "back"} {
		name, before := fmt.Sprint("new", i), w.m.Tokens()
		w.wantOutcome(Accepted, []*fsmpb.Command{loginCmd("corp", name, name, "dev"), workload(name)}[i%2])
		if before.Named(leaves) == nil || w.m.Tokens().Named(leaves) != nil || w.m.Tokens().Len() != MaxTokens {
			t.Fatalf("%s has not replaced %s", name, leaves)
		}
	}
	w.wantOutcome(TokensFull, loginCmd("corp", "late", "late", "dev"))
	w.wantOutcome(TokensFull, workload("late"))
	w.wantOutcome(Accepted, loginCmd("corp", "owner", "again", "dev"))
	checkMachine(t, w.m)
}

func TestPeopleAreKeptFor90Days(t *testing.T) {
	w := newStateWithIssuer(t, "dev/submit")
	after := func(d int64, want string) {
		t.Helper()
		w.advance(d)
		var names []string
		for token := range w.m.Tokens().All() {
			names = append(names, token.Name)
		}
		if fmt.Sprint(names) != want {
			t.Fatalf("on day %d: %v, want %s", (w.now-testStartTime)/oneDay, names, want)
		}
		checkMachine(t, w.m)
	}
	for _, name := range []string{"ada", "back", "owner"} {
		w.wantOutcome(Accepted, loginCmd("corp", name, name, "dev"))
	}
	w.addScheduleAs("owner")
	after(2*oneDay, "[ada back owner]")
	w.wantOutcome(Accepted, loginCmd("corp", "back", "again", "dev"))
	after(88*oneDay-1, "[ada back owner]")
	after(1, "[back owner]")
	after(2*oneDay, "[owner]")
	w.wantOutcome(Accepted, deleteScheduleCmd("owner"))
	after(oneDay, "[]")
}

// Logins that expire or are logged out must not evict revoked tokens from the bounded list of
// tombstones.
func TestExpiredLoginsLeaveNoTombstones(t *testing.T) {
	w := newStateWithIssuer(t, "dev/submit")
	w.wantOutcome(Accepted, loginCmd("corp", "revoked", "revoked", "dev"))
	w.wantOutcome(Accepted, removeTokenCmd("revoked", false))
	for i := range MaxLogins + 1 {
		w.wantOutcome(Accepted, loginCmd("corp", "ada", fmt.Sprint(i), "dev"))
	}
	w.wantOutcome(Accepted, logoutCmd("1"))
	w.advance(oneDay)
	w.wantOutcome(Accepted, loginCmd("corp", "ada", "a", "dev"))
	w.wantOutcome(Accepted, issuerCmd(w.m, "corp", "ops/submit"))
	w.wantOutcome(Accepted, loginCmd("corp", "ada", "b", "ops"))
	w.wantOutcome(Accepted, removeIssuerCmd("corp"))
	if removed := w.m.allTokens.Tombstones(); len(removed) != 1 || removed[0].Name != "revoked" {
		t.Errorf("%d tokens are remembered, want only the revoked one", len(removed))
	}
}

// One role of an ordinary token names at most 64 queues, but the rules of a person can add up to more.
func TestRolesInManyQueues(t *testing.T) {
	var groups, rules []string
	for i := range 70 {
		groups = append(groups, fmt.Sprint(i))
		rules = append(rules, fmt.Sprintf("%d/work:q%d", i, i))
	}
	w := newStateWithIssuer(t, rules...)
	w.wantOutcome(Accepted, loginCmd("corp", "ada", "a", groups...))
	limited := w.m.Tokens().Named("ada").Spec()
	limited.Rate = 5
	w.wantOutcome(Accepted, tokenCmd(limited))
	roles := mustRestore(t, snapshotBytes(t, w.m)).Tokens().Named("ada").Rights
	for i := range len(rules) + 1 {
		if got := roles.May(rights.Work, fmt.Sprint("q", i)); got != (i < len(rules)) {
			t.Errorf("work in q%d: %t", i, got)
		}
	}
	checkMachine(t, w.m)
}

func TestAdoptingASchedule(t *testing.T) {
	w := newStateWithIssuer(t, "dev/submit", "ops/admin")
	for name, group := range map[string]string{"ada": "dev", "bob": "dev", "olga": "ops"} {
		w.wantOutcome(Accepted, loginCmd("corp", name, name, group))
	}
	w.addScheduleAs("ada")
	same := func(by string, replace bool) *fsmpb.Command {
		return w.asToken(scheduleCmd(&fsmpb.SetSchedule{Schedule: "ada", Task: new(fsmpb.TaskSpec), Replace: replace}), by, 0)
	}
	w.wantOutcome(Existing, same("olga", true))
	w.wantOutcome(Accepted, removeTokenCmd("ada", true))
	w.wantOutcome(Existing, same("bob", true))
	w.wantOutcome(Existing, same("olga", false))
	w.wantOutcome(Accepted, same("olga", true))
	w.wantOutcome(Existing, same("olga", true))
	if s := w.m.Schedule("ada"); s.Maker != w.m.Tokens().Named("olga").Number || !s.Paused {
		t.Errorf("got %+v, want a paused schedule of olga", s)
	}
	checkMachine(t, w.m)
}
