package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/tokens"
)

// setToken creates or replaces a token. A repeat of a command that has taken effect gets Duplicate,
// whatever revision it specifies.
func (m *Machine) setToken(c *fsmpb.SetToken) Result {
	next, old := tokens.FromSpec(c), m.allTokens.Named(c.GetName())
	if old != nil && old.Person != nil {
		next.Person = old.Person
		next.Rights = old.Rights
		next.Secrets = old.Secrets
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
		m.lastAccessTokenNumber++
		next.Number = m.lastAccessTokenNumber
		next.MadeAt = m.now
		next.MadeBy = m.principal
	} else {
		next.Number = old.Number
		next.MadeAt = old.MadeAt
		next.MadeBy = old.MadeBy
		replaced := slices.DeleteFunc(slices.Clone(old.Secrets), next.HasSecret)
		if len(replaced) > 0 {
			draft.AddTombstone(tokens.NewTombstone(old.Name, replaced, RemovedToken{At: m.now, By: m.principal, Renewed: true}))
		}
	}
	m.storeTokens(draft, next)
	return Result{Outcome: Accepted}
}

// storeTokens increments the revisions of the changed tokens, adds them to draft, and installs
// draft as the current tokens. It closes the sessions that lose a permission they need.
func (m *Machine) storeTokens(draft *Tokens, changed ...*Token) {
	for _, t := range changed {
		t.Revision++
		draft.Put(t)
		m.emit(Event{Kind: TokenSet, Name: t.Name})
	}
	m.replaceTokens(draft)
	m.closeUnauthorizedSessions(changed...)
}

// dropTokens is like storeTokens, but removes tokens. It emits an event of the given kind for each.
func (m *Machine) dropTokens(draft *Tokens, kind EventKind, pauseSchedules bool, removed ...*Token) {
	for _, t := range removed {
		draft.Remove(t.Name)
		m.emit(Event{Kind: kind, Name: t.Name})
	}
	m.replaceTokens(draft)
	m.closeUnauthorizedSessions(removed...)
	owners := m.schedules.ownerTokens()
	for _, t := range removed {
		if owners[t.Number] {
			m.pauseSchedulesOf(t, pauseSchedules)
		}
	}
}

// removeToken revokes a token permanently. Its schedules continue unless the command asks to pause
// them.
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

// replaceTokens installs t as the current tokens.
func (m *Machine) replaceTokens(t *Tokens) {
	t.UpdateNextExpiry()
	m.allTokens = t
}

// Tokens returns the current tokens.
func (m *Machine) Tokens() *Tokens { return m.allTokens }
