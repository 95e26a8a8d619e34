package fsm

import (
	"fmt"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// restoreInto restores a backup into a cluster, and returns the resulting state.
func restoreInto(backup, cluster *testMachine, keepTokens bool) *Machine {
	backup.Helper()
	m := mustRestore(backup, snapshotBytes(backup, backup.m))
	point := cluster.m.RebasePoint()
	point.Index = 5000
	point.Term = 9
	point.Now = cluster.now
	point.KeepTokens = keepTokens
	m.Rebase(point)
	checkMachine(backup, m)
	checkPeople(backup, m)
	return m
}

func TestIssuerLimit(t *testing.T) {
	w := newStateWithIssuer(t)
	for i := 1; i < MaxIssuers; i++ {
		w.wantOutcome(Accepted, issuerCmd(w.m, fmt.Sprint("i", i)))
	}
	w.wantOutcome(IssuersFull, issuerCmd(w.m, "ninth"))
	w.wantOutcome(Accepted, issuerCmd(w.m, "corp", "dev/submit"))

	backup := newStateWithIssuer(t)
	backup.wantOutcome(Accepted, issuerCmd(backup.m, "ninth"))
	if n := len(restoreInto(backup, w, true).Tokens().Issuers()); n != MaxIssuers+1 {
		t.Errorf("%d issuers after a restore, want those of the backup and of the cluster", n)
	}
}

// TestRebaseIssuers: the cluster's issuers and tokens take precedence over those of a backup.
func TestRebaseIssuers(t *testing.T) {
	backup := newStateWithIssuer(t, "dev/submit", "ops/admin")
	backup.do(loginCmd("corp", "ada", "ada", "dev", "ops"))
	backup.do(loginCmd("corp", "bob", "bob", "ops"))
	backup.do(tokenCmd(&fsmpb.SetToken{Name: "pod", Issuer: "corp", Subject: "pod", Rights: []string{"work"}}))

	otherRules := issuerCmd(New(), "corp", "dev/watch")
	otherURL := issuerCmd(New(), "corp", "ops/admin")
	sameSubject := loginCmd("corp", "ada", "new", "dev")
	otherURL.GetSetIssuer().Url, sameSubject.GetLogin().Name = "https://other.example", "ada2"
	const corp = "corp at " + providerURL
	for _, tt := range []struct {
		name    string
		cluster []*fsmpb.Command
		// dropped and kept list the expected state without and with KeepTokens: the issuers, and
		// then the tokens with their roles and numbers of logins.
		dropped, kept []string
	}{
		{"no issuer", nil, nil, []string{corp, "ada [admin submit] 1", "bob [admin] 1", "pod [work] 0"}},
		{"other rules", []*fsmpb.Command{otherRules}, []string{corp}, []string{corp, "ada [watch] 1", "bob [] 0", "pod [work] 0"}},
		{"other URL", []*fsmpb.Command{otherURL}, []string{"corp at https://other.example"}, []string{"corp at https://other.example"}},
		{
			"same subject",
			[]*fsmpb.Command{otherRules, sameSubject},
			[]string{corp, "ada2 [watch] 1"},
			[]string{corp, "ada2 [watch] 1", "bob [] 0", "pod [work] 0"},
		},
	} {
		cluster := newTestMachine(t)
		cluster.raiseLevel()
		for _, c := range tt.cluster {
			cluster.wantOutcome(Accepted, c)
		}
		for keep, want := range map[bool][]string{false: tt.dropped, true: tt.kept} {
			var got []string
			tokens := restoreInto(backup, cluster, keep).Tokens()
			for _, issuer := range tokens.Issuers() {
				got = append(got, issuer.Name+" at "+issuer.Url)
			}
			for token := range tokens.All() {
				got = append(got, fmt.Sprintf("%s %v %d", token.Name, token.Rights.Strings(), len(token.Secrets)))
				if old := backup.m.Tokens().Named(token.Name); old != backup.m.Tokens().Numbered(token.Number) {
					t.Errorf("%s, keep %t: %s has the wrong number %d", tt.name, keep, token.Name, token.Number)
				}
			}
			if diff := gocmp.Diff(want, got); diff != "" {
				t.Errorf("%s, keep %t (-want +got):\n%s", tt.name, keep, diff)
			}
		}
	}
}

func TestRebaseKeepsAnIssuerWithoutTokens(t *testing.T) {
	if restoreInto(newTestMachine(t), newStateWithIssuer(t), false).Tokens().Issuer("corp") == nil {
		t.Error("the issuer is gone")
	}
}

// A restore that drops a token must not restart the schedules for which the token had lost the role.
func TestRebaseKeepsForbiddenSchedulesStopped(t *testing.T) {
	backup := newStateWithIssuer(t, "stays/submit", "leaves/submit")
	for _, name := range []string{"stays", "leaves"} {
		backup.do(loginCmd("corp", name, name, name))
		backup.addScheduleAs(name)
	}
	backup.do(issuerCmd(backup.m, "corp", "stays/submit"))
	ci := &fsmpb.SetToken{Name: "ci", Rights: []string{"submit"}, Secrets: []*fsmpb.TokenSecret{newTestSecret("ci", 0)}}
	backup.wantOutcome(Accepted, tokenCmd(ci))
	backup.addScheduleAs("ci")
	ci.Revision = backup.m.Tokens().Named("ci").Revision
	ci.Rights = []string{"watch"}
	backup.wantOutcome(Accepted, tokenCmd(ci))
	for _, keep := range []bool{false, true} {
		m := restoreInto(backup, newTestMachine(t), keep)
		for s := range m.SchedulesAfter("") {
			if runs := !s.Paused && m.creatorMayFire(s); runs != (s.Name == "stays") {
				t.Errorf("keep %t: schedule %s runs: %t", keep, s.Name, runs)
			}
		}
	}
}
