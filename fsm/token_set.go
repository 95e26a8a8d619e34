package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/tokens"
)

// setToken makes a token or replaces one. Whoever repeats a command that was carried out gets
// Duplicate, whatever revision he names.
func (m *Machine) setToken(c *fsmpb.SetToken) Result {
	next, old := tokens.FromSpec(c), m.allTokens.Named(c.GetName())
	if old != nil && old.Person != nil {
		next.Person, next.Rights, next.Secrets = old.Person, old.Rights, old.Secrets
	}
	switch {
	case old != nil && old.SameAccess(next):
		return Result{Outcome: Duplicate}
	case old == nil && c.GetRevision() != 0:
		return Result{Outcome: NoToken}
	case old != nil && old.Revision != c.GetRevision(), m.allTokens.IsSecretTaken(next.Secrets, old),
		old != nil && old.Binding != next.Binding, old == nil && m.allTokens.BoundTo(next.Binding) != nil:
		return Result{Outcome: TokenExists}
	case next.Binding != Binding{} && m.allTokens.Issuer(next.Issuer) == nil:
		return Result{Outcome: NoIssuer}
	case old == nil && !m.ensureTokenCapacity():
		return Result{Outcome: TokensFull}
	}
	draft := m.allTokens.Clone()
	if old == nil {
		m.lastToken++
		next.Number, next.MadeAt, next.MadeBy = m.lastToken, m.now, m.principal
	} else {
		next.Number, next.MadeAt, next.MadeBy = old.Number, old.MadeAt, old.MadeBy
		replaced := slices.DeleteFunc(slices.Clone(old.Secrets), next.HasSecret)
		if len(replaced) > 0 {
			draft.AddTombstone(tokens.NewTombstone(old.Name, replaced, RemovedToken{At: m.now, By: m.principal, Renewed: true}))
		}
	}
	m.storeTokens(draft, next)
	return Result{Outcome: Accepted}
}

// storeTokens gives changed tokens their next revision, adds them to tokens, and makes those the present ones.
func (m *Machine) storeTokens(draft *Tokens, changed ...*Token) {
	for _, t := range changed {
		t.Revision++
		draft.Put(t)
		m.emit(Event{Kind: TokenSet, Name: t.Name})
	}
	m.replaceTokens(draft)
	m.closeUnauthorizedSessions(changed...)
}

// dropTokens is storeTokens for tokens that end.
func (m *Machine) dropTokens(draft *Tokens, kind EventKind, pauseSchedules bool, removed ...*Token) {
	for _, t := range removed {
		draft.Remove(t.Name)
		m.emit(Event{Kind: kind, Name: t.Name})
	}
	m.replaceTokens(draft)
	m.closeUnauthorizedSessions(removed...)
	owners := m.schedules.owners()
	for _, t := range removed {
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
	draft := m.allTokens.Clone()
	draft.AddTombstone(tokens.NewTombstone(old.Name, old.Secrets, RemovedToken{At: m.now, By: m.principal}))
	m.dropTokens(draft, TokenRemoved, c.GetPauseSchedules(), old)
	return Result{Outcome: Accepted}
}

// replaceTokens makes changed tokens the present ones.
func (m *Machine) replaceTokens(t *Tokens) {
	t.UpdateNextExpiry()
	m.allTokens = t
}

// Tokens returns the present tokens.
func (m *Machine) Tokens() *Tokens { return m.allTokens }
