package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/tokens"
)

// expireTokens removes expired tokens, the expired secrets of tokens, and expired tombstones. A
// token whose last secret has expired is removed too, unless it belongs to a person.
func (m *Machine) expireTokens() {
	if at := m.allTokens.NextExpiry(); at == 0 || at > m.now {
		return
	}
	isExpired := func(at int64) bool { return at != 0 && at <= m.now }
	draft := m.allTokens.Clone()
	var changed []Event
	var touched, expired []*Token
	owners := m.schedules.ownerTokens()
	for t := range m.allTokens.All() {
		next := *t
		next.Secrets = slices.DeleteFunc(slices.Clone(t.Secrets), func(s TokenSecret) bool { return isExpired(s.Expires) })
		remove := isExpired(t.Expires)
		switch p := t.Person; {
		case p == nil:
			remove = remove || (len(next.Secrets) == 0 && len(t.Secrets) > 0)
		case isExpired(p.KeepUntil) && owners[t.Number]:
			next.Person = new(*p)
			next.Person.KeepUntil = base.AddTime(m.now, 24*Hour)
			draft.Put(new(next))
		case isExpired(p.KeepUntil):
			remove = true
		}
		if !remove && len(next.Secrets) == len(t.Secrets) {
			continue
		}
		kind, expiredSecrets := TokenExpired, t.Secrets
		if remove {
			expired = append(expired, t)
			draft.Remove(t.Name)
		} else {
			kind = TokenSet
			expiredSecrets = slices.DeleteFunc(slices.Clone(t.Secrets), next.HasSecret)
			next.Revision++
			draft.Put(&next)
		}
		if t.Person == nil { // no tombstones for people, whose daily logins would evict those of revoked tokens
			draft.AddTombstone(tokens.NewTombstone(t.Name, expiredSecrets, RemovedToken{At: m.now, By: m.principal, Expired: true, Renewed: !remove}))
		}
		touched = append(touched, t)
		changed = append(changed, Event{Kind: kind, Name: t.Name})
	}
	draft.DropExpiredTombstones(m.now)
	m.replaceTokens(draft)
	for i, e := range changed {
		m.emit(e)
		m.closeUnauthorizedSessions(touched[i])
	}
	for _, t := range expired {
		m.pauseSchedulesOf(t, false)
	}
}
