package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// tokenOf returns the token that a command describes. One whose rights cannot be read may do
// nothing: the log never has such, since its writer has parsed them.
func tokenOf(c *fsmpb.SetToken) *Token {
	t := &Token{Name: c.GetName(), Revision: c.GetRevision(), Expires: c.GetExpires(), From: c.GetFrom(), Rate: c.GetRate()}
	t.Rights, _ = rights.Parse(c.GetRights())
	t.Binding = Binding{c.GetIssuer(), c.GetSubject()}
	for _, s := range c.GetSecrets() {
		t.Secrets = append(t.Secrets, decodeSecret(s))
	}
	return t
}

func decodeSecret(s *fsmpb.TokenSecret) TokenSecret {
	secret := TokenSecret{Expires: s.GetExpires()}
	copy(secret.ID[:], s.GetId())
	copy(secret.Sum[:], s.GetSum())
	copy(secret.ClusterKey[:], s.GetClusterKey())
	return secret
}

// Spec is the command that leaves the token as it is.
func (t *Token) Spec() *fsmpb.SetToken {
	c := &fsmpb.SetToken{Name: t.Name, Revision: t.Revision, Expires: t.Expires, From: t.From, Rate: t.Rate, Issuer: t.Issuer, Subject: t.Subject}
	if t.Person == nil {
		c.Rights = t.Rights.Strings()
	}
	for _, s := range t.Secrets {
		c.Secrets = append(c.Secrets, &fsmpb.TokenSecret{Id: s.ID[:], Sum: s.Sum[:], ClusterKey: s.ClusterKey[:], Expires: s.Expires})
	}
	return c
}

// setToken makes a token or replaces one. Whoever repeats a command that was carried out gets
// Duplicate, whatever revision he names.
func (m *Machine) setToken(c *fsmpb.SetToken) Result {
	next, old := tokenOf(c), m.allTokens.Named(c.GetName())
	if old != nil && old.Person != nil {
		next.Person, next.Rights, next.Secrets = old.Person, old.Rights, old.Secrets
	}
	switch {
	case old != nil && old.same(next):
		return Result{Outcome: Duplicate}
	case old == nil && c.GetRevision() != 0:
		return Result{Outcome: NoToken}
	case old != nil && old.Revision != c.GetRevision(), m.allTokens.knowsSecret(next.Secrets, old),
		old != nil && old.Binding != next.Binding, old == nil && m.allTokens.BoundTo(next.Binding) != nil:
		return Result{Outcome: TokenExists}
	case next.Binding != Binding{} && m.allTokens.Issuer(next.Issuer) == nil:
		return Result{Outcome: NoIssuer}
	case old == nil && !m.makeRoomForToken():
		return Result{Outcome: TokensFull}
	}
	tokens := m.allTokens.clone()
	if old == nil {
		m.lastToken++
		next.Number, next.MadeAt, next.MadeBy = m.lastToken, m.now, m.principal
	} else {
		next.Number, next.MadeAt, next.MadeBy = old.Number, old.MadeAt, old.MadeBy
		replaced := slices.DeleteFunc(slices.Clone(old.Secrets), next.hasSecret)
		if len(replaced) > 0 {
			tokens.remember(removedToken(old.Name, replaced, RemovedToken{At: m.now, By: m.principal, Renewed: true}))
		}
	}
	m.storeTokens(tokens, next)
	return Result{Outcome: Accepted}
}

// storeTokens gives changed tokens their next revision, adds them to tokens, and makes those the present ones.
func (m *Machine) storeTokens(tokens *Tokens, changed ...*Token) {
	for _, t := range changed {
		t.Revision++
		tokens.put(t)
		m.emit(Event{Kind: TokenSet, Name: t.Name})
	}
	m.replaceTokens(tokens)
	m.endUnrightful(changed...)
}

// dropTokens is storeTokens for tokens that end.
func (m *Machine) dropTokens(tokens *Tokens, why EventKind, pauseSchedules bool, gone ...*Token) {
	for _, t := range gone {
		tokens.drop(t.Name)
		m.emit(Event{Kind: why, Name: t.Name})
	}
	m.replaceTokens(tokens)
	m.endUnrightful(gone...)
	owners := m.scheduleOwners()
	for _, t := range gone {
		if owners[t.Number] {
			m.pauseSchedulesOf(t, pauseSchedules)
		}
	}
}

// removeToken ends a token for good. Its schedules go on unless the command says otherwise.
func (m *Machine) removeToken(c *fsmpb.RemoveToken) Result {
	old := m.allTokens.Named(c.GetName())
	if old == nil {
		return Result{Outcome: NoToken}
	}
	tokens := m.allTokens.clone()
	tokens.remember(removedToken(old.Name, old.Secrets, RemovedToken{At: m.now, By: m.principal}))
	m.dropTokens(tokens, TokenRemoved, c.GetPauseSchedules(), old)
	return Result{Outcome: Accepted}
}

// removedToken adds to r which secrets of a token have ended.
func removedToken(name string, secrets []TokenSecret, r RemovedToken) *RemovedToken {
	r.Name = name
	for _, s := range secrets {
		r.IDs, r.Sums = append(r.IDs, s.ID), append(r.Sums, s.Sum)
	}
	return &r
}

// replaceTokens makes changed tokens the present ones.
func (m *Machine) replaceTokens(t *Tokens) {
	t.setDue()
	m.allTokens = t
}

// same reports whether two tokens are the same to their holders.
func (t *Token) same(o *Token) bool {
	return slices.Equal(t.Secrets, o.Secrets) && slices.Equal(t.Rights.Strings(), o.Rights.Strings()) &&
		t.Expires == o.Expires && slices.Equal(t.From, o.From) && t.Rate == o.Rate && t.Binding == o.Binding
}

// hasSecret reports whether the token has a secret, whenever that expires.
func (t *Token) hasSecret(s TokenSecret) bool {
	return slices.ContainsFunc(t.Secrets, func(o TokenSecret) bool { return o.ID == s.ID && o.Sum == s.Sum })
}

// knowsSecret reports whether one of the secrets belongs to another token than old, or has
// ended: a late repeat must not bring a removed token back.
func (t *Tokens) knowsSecret(secrets []TokenSecret, old *Token) bool {
	return slices.ContainsFunc(secrets, func(s TokenSecret) bool {
		a, b := t.byID[s.ID], t.bySum[s.Sum]
		return a != nil && a != old || b != nil && b != old || t.removedID[s.ID] != nil || t.removedSum[s.Sum] != nil
	})
}
