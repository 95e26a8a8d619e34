package fsm

import (
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestTokenForSubject(t *testing.T) {
	w := newStateWithIssuer(t)
	w.do(issuerCmd(w.m, "partner"))
	for _, set := range []*fsmpb.SetToken{
		{Name: "any", Issuer: "corp", Subject: "repo:shop/*", Pattern: true},
		{Name: "tags", Issuer: "corp", Subject: "repo:shop/*:tag:*", Pattern: true},
		{Name: "exact", Issuer: "corp", Subject: "repo:shop/web:tag:v1"},
		{Name: "literal", Issuer: "corp", Subject: "repo:shop/*"},
		{Name: "old", Issuer: "corp", Subject: "repo:lab/*"},
		{Name: "foreign", Issuer: "partner", Subject: "repo:*", Pattern: true},
	} {
		w.wantOutcome(Accepted, tokenCmd(set))
	}
	w.wantOutcome(TokenExists, tokenCmd(&fsmpb.SetToken{Name: "old", Revision: 1, Issuer: "corp", Subject: "repo:lab/*", Pattern: true}))
	for _, m := range []*Machine{w.m, mustRestore(w, snapshotBytes(w, w.m)), restoreInto(w, newTestMachine(t), true)} {
		for subject, want := range map[string]string{
			"repo:shop/web:tag:v1": "exact", "repo:shop/web:tag:v2": "tags", "repo:shop/web:main": "any", "repo:shop/*": "literal",
			"repo:lab/*": "old", "repo:lab/web": "", "repo:shopping/web": "",
		} {
			var got string
			if token := m.Tokens().ForSubject("corp", subject); token != nil {
				got = token.Name
			}
			if got != want {
				t.Errorf("%s has the token %q, want %q", subject, got, want)
			}
		}
	}
}

// A person who matched a pattern rule in the backup does not match the target cluster's literal
// rule with the same text.
func TestRebaseOntoALiteralRule(t *testing.T) {
	backup := newStateWithIssuer(t)
	pattern := issuerCmd(backup.m, "corp", "team-*/watch")
	pattern.GetSetIssuer().Rules[0].Pattern = true
	backup.wantOutcome(Accepted, pattern)
	backup.wantOutcome(Accepted, loginCmd("corp", "ada", "a", "team-*"))
	known := restoreInto(backup, newStateWithIssuer(t, "team-*/admin"), true).Tokens()
	if roles := known.Named("ada").Rights.Strings(); len(roles) > 0 || known.Issuer("corp").Rules[0].Pattern {
		t.Errorf("ada has the roles %v by the rules %v", roles, known.Issuer("corp").Rules)
	}
}
