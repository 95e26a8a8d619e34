package sim

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/verify/model"
)

// loginHistory tracks the users' login claims, and the issuers' rules that map claims to roles, as
// they follow from the log. It is used to check, independently of the model, that users have only
// the roles that the current rules grant (S48).
type loginHistory struct {
	issuers map[string]*fsmpb.Issuer
	// claims holds the claims of each user's last login that still count. A claim stops counting
	// once its rule is removed or changes its meaning.
	claims map[fsm.Binding][]string
}

func newLoginHistory() loginHistory {
	return loginHistory{make(map[string]*fsmpb.Issuer), make(map[fsm.Binding][]string)}
}

// rule returns the rule for a claim, or nil.
func (s loginHistory) rule(issuer, claim string) *fsmpb.IssuerRule {
	for _, rule := range s.issuers[issuer].GetRules() {
		if rule.Claim == claim {
			return rule
		}
	}
	return nil
}

func (s loginHistory) observe(c *fsmpb.Command, outcome fsm.Outcome) {
	switch login, issuer := c.GetLogin(), c.GetSetIssuer(); {
	case login != nil && (outcome == fsm.Accepted || outcome == fsm.NotPermitted):
		unverified := login.UnverifiedEmail && !s.issuers[login.Issuer].AllowUnverifiedEmail
		s.claims[fsm.Binding{Issuer: login.Issuer, Subject: login.Subject}] = slices.DeleteFunc(slices.Clone(login.Claims), func(claim string) bool {
			return s.rule(login.Issuer, claim) == nil || (unverified && claim == emailClaim)
		})
	case issuer != nil && outcome == fsm.Accepted:
		s.replaceIssuer(issuer.Name, issuer)
	case c.GetRemoveIssuer() != nil && outcome == fsm.Accepted:
		s.replaceIssuer(c.GetRemoveIssuer().Name, nil)
	}
}

// replaceIssuer drops the claims that an issuer's next version does not accept. next is nil if the
// issuer was removed.
func (s loginHistory) replaceIssuer(name string, next *fsmpb.Issuer) {
	before := loginHistory{issuers: maps.Clone(s.issuers)}
	unverified := s.issuers[name].GetAllowUnverifiedEmail() && !next.GetAllowUnverifiedEmail()
	s.issuers[name] = next
	for user, all := range s.claims {
		if user.Issuer != name {
			continue
		}
		s.claims[user] = slices.DeleteFunc(all, func(claim string) bool {
			rule := s.rule(name, claim)
			return rule == nil || rule.Pattern != before.rule(name, claim).Pattern || (unverified && claim == emailClaim)
		})
	}
}

// checkRoles checks that after an entry, no token or session has a role that the rules no longer
// grant (S48).
func (env *simEnv) checkRoles(commands []*fsmpb.Command, done *fsm.Applied) {
	if !env.cfg.users || done.NotLeader {
		return
	}
	for i, c := range commands {
		env.loginHistory.observe(c, done.Results[i].Outcome)
	}
	for t := range env.table.Tokens().All() {
		var want []string
		for _, claim := range env.loginHistory.claims[t.Binding] {
			want = append(want, env.loginHistory.rule(t.Issuer, claim).Rights...)
		}
		switch {
		case t.Issuer != "" && env.loginHistory.issuers[t.Issuer] == nil:
			failf("entry %d: token %s outlives its issuer %s (S48)", env.index, t.Name, t.Issuer)
		case t.Person == nil:
		case !model.SameRoles(t.Rights.Strings(), want):
			failf("entry %d: %s has the roles %v, and the rules grant %v (S48)", env.index, t.Name, t.Rights.Strings(), want)
		case len(want) == 0 && len(t.Secrets) > 0:
			failf("entry %d: %s is signed in without a rule (S48)", env.index, t.Name)
		}
	}
	for s := range env.table.Sessions() {
		t := env.table.Tokens().Numbered(s.Token)
		for _, q := range s.Queues {
			if s.Token != 0 && s.Ending == fsm.CauseNone && (t == nil || !t.Rights.May("work", q.Queue)) {
				failf("entry %d: session %d of %s outlives its role in queue %s (S48)", env.index, s.ID, s.Worker, q.Queue)
			}
		}
	}
}

func (env *simEnv) compareIssuers() {
	have, names := env.table.Tokens().Issuers(), env.model.Issuers()
	if len(have) != len(names) {
		failf("entry %d: %d issuers, the model has %v", env.index, len(have), names)
	}
	for i, issuer := range have {
		if want := env.model.Issuer(names[i]); !proto.Equal(issuer, want) {
			failf("entry %d: issuer %v, the model has %v", env.index, issuer, want)
		}
	}
}

// coverUsers records the coverage of logins and of changes to issuers.
func (env *simEnv) coverUsers(e fsm.Event, c *fsmpb.Command) {
	switch {
	case e.Kind == fsm.TokenSet && c.GetSetIssuer() != nil:
		env.cover["person changed by a rule"]++
	case e.Kind == fsm.SessionClosed && c.GetSetIssuer() != nil:
		env.cover["session ended by a rule"]++
	case e.Kind == fsm.SessionClosed && c.GetLogin() != nil:
		env.cover["session ended by a login"]++
	case e.Kind == fsm.SessionClosed && c.GetRemoveIssuer() != nil:
		env.cover["session ended with its issuer"]++
	case e.Kind == fsm.ScheduleChanged && c.GetRemoveIssuer() != nil:
		env.cover["schedule paused with its issuer"]++
	}
}
