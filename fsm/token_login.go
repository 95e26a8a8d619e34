package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/tokens"
)

// login adds a secret to a person's token, and creates that token on the first login. The token
// keeps its number, so the person keeps ownership of their tasks and schedules.
func (m *Machine) login(c *fsmpb.Login) Result {
	binding, secret := Binding{Issuer: c.GetIssuer(), Subject: c.GetSubject()}, tokens.SecretFromProto(c.GetSecret())
	issuer := m.allTokens.Issuer(binding.Issuer)
	old := m.allTokens.BoundTo(binding)
	switch {
	case issuer == nil || issuer.Url != c.GetUrl():
		return Result{Outcome: NoIssuer}
	case old != nil && old.Person != nil && old.HasSecret(secret):
		return Result{Outcome: Duplicate}
	case old != nil && old.Person == nil, m.allTokens.IsSecretTaken([]TokenSecret{secret}, nil):
		return Result{Outcome: TokenExists}
	case old == nil:
		old = &Token{Binding: binding, Person: new(Person), MadeAt: m.now, MadeBy: m.principal}
	}
	claims := c.GetClaims()
	if c.GetUnverifiedEmail() && !issuer.AllowUnverifiedEmail { // the setting was turned off during the sign-in
		claims = slices.DeleteFunc(slices.Clone(claims), tokens.IsEmailClaim)
	}
	next := old.WithClaims(issuer, claims)
	if len(next.Person.Claims) == 0 {
		if len(old.Person.Claims) > 0 {
			m.storeTokens(m.allTokens.Clone(), next)
		}
		return Result{Outcome: NotPermitted}
	}
	if next.Number == 0 {
		if !m.ensureTokenCapacity() {
			return Result{Outcome: TokensFull}
		}
		m.lastAccessTokenNumber++
		next.Number, next.Name = m.lastAccessTokenNumber, m.allTokens.UnusedName(c.GetName())
	}
	secret.Expires = base.AddTime(m.now, issuer.LoginFor)
	next.Secrets = append(slices.Clone(old.Secrets[max(len(old.Secrets)-MaxLogins+1, 0):]), secret)
	next.Person.LoginAt, next.Person.KeepUntil = m.now, base.AddTime(m.now, KeepPerson)
	next.Person.Addresses = old.Person.AddressesAfter(c.GetAddresses())
	m.storeTokens(m.allTokens.Clone(), next)
	return Result{Outcome: Accepted}
}

func (m *Machine) logout(secretID []byte) Result {
	id := tokens.SecretFromProto(&fsmpb.TokenSecret{Id: secretID}).ID
	old := m.allTokens.WithID(id)
	if old == nil || old.Person == nil {
		return Result{Outcome: NoToken}
	}
	next := *old
	next.Secrets = slices.DeleteFunc(slices.Clone(old.Secrets), func(s TokenSecret) bool { return s.ID == id })
	m.storeTokens(m.allTokens.Clone(), &next)
	return Result{Outcome: Accepted}
}

// ensureTokenCapacity reports whether a token can be added. If the number of tokens is at its
// limit, it tries to evict the token of a single sign-on user who is logged out and owns no
// schedule. It chooses the user whose last login is oldest.
func (m *Machine) ensureTokenCapacity() bool {
	if m.allTokens.Len() < MaxTokens {
		return true
	}
	var idle *Token
	owners := m.schedules.ownerTokens()
	for t := range m.allTokens.All() {
		if t.Person != nil && len(t.Secrets) == 0 && !owners[t.Number] && (idle == nil || t.Person.LoginAt < idle.Person.LoginAt) {
			idle = t
		}
	}
	if idle != nil {
		m.dropTokens(m.allTokens.Clone(), TokenExpired, false, idle)
	}
	return idle != nil
}
