package fsm

import (
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Person is the part of a token that logins maintain. It is frozen.
type Person struct {
	Claims    []string // those of the last login that still have a rule; sorted
	LoginAt   int64    // Unix nanoseconds
	KeepUntil int64    // when the token is removed, unless it owns a schedule
}

func (p *Person) has(claim string) bool {
	_, found := slices.BinarySearch(p.Claims, claim)
	return found
}

// withClaims returns a copy of a person's token with the roles that an issuer's rules grant for claims. Nothing else
// gives a person a role. Without a matching rule the copy has no secrets either, which ends the person's logins.
func (t *Token) withClaims(issuer *fsmpb.Issuer, claims []string) *Token {
	next, offered := *t, Person{Claims: slices.Sorted(slices.Values(claims))}
	next.Person = &Person{LoginAt: t.Person.LoginAt, KeepUntil: t.Person.KeepUntil}
	var grants []rights.Grant
	for _, rule := range issuer.Rules {
		if offered.has(rule.Claim) {
			granted, _ := rights.Parse(rule.Rights) // as in tokenOf
			grants, next.Person.Claims = append(grants, granted...), append(next.Person.Claims, rule.Claim)
		}
	}
	slices.Sort(next.Person.Claims)
	if next.Rights = rights.Union(grants); len(next.Person.Claims) == 0 {
		next.Secrets = nil
	}
	return &next
}

// login adds a secret to a person's token. The token keeps its number, and with it what the person owns.
func (m *Machine) login(c *fsmpb.Login) Result {
	binding, secret := Binding{c.GetIssuer(), c.GetSubject()}, decodeSecret(c.GetSecret())
	issuer, old := m.allTokens.Issuer(binding.Issuer), m.allTokens.BoundTo(binding)
	switch {
	case issuer == nil || issuer.Url != c.GetUrl():
		return Result{Outcome: NoIssuer}
	case old != nil && old.Person != nil && old.hasSecret(secret):
		return Result{Outcome: Duplicate}
	case old != nil && old.Person == nil, m.allTokens.knowsSecret([]TokenSecret{secret}, nil):
		return Result{Outcome: TokenExists}
	case old == nil:
		old = &Token{Binding: binding, Person: new(Person), MadeAt: m.now, MadeBy: m.principal}
	}
	next := old.withClaims(issuer, c.GetClaims())
	if len(next.Person.Claims) == 0 {
		if len(old.Person.Claims) > 0 {
			m.storeTokens(m.allTokens.clone(), next)
		}
		return Result{Outcome: NotPermitted}
	}
	if next.Number == 0 {
		if !m.makeRoomForToken() {
			return Result{Outcome: TokensFull}
		}
		m.lastToken++
		next.Number, next.Name = m.lastToken, m.allTokens.freeName(c.GetName())
	}
	secret.Expires = base.AddTime(m.now, issuer.LoginFor)
	next.Secrets = append(slices.Clone(old.Secrets[max(len(old.Secrets)-MaxLogins+1, 0):]), secret)
	next.Person.LoginAt, next.Person.KeepUntil = m.now, base.AddTime(m.now, KeepPerson)
	m.storeTokens(m.allTokens.clone(), next)
	return Result{Outcome: Accepted}
}

func (m *Machine) logout(secretID []byte) Result {
	id := decodeSecret(&fsmpb.TokenSecret{Id: secretID}).ID
	old := m.allTokens.WithID(id)
	if old == nil || old.Person == nil {
		return Result{Outcome: NoToken}
	}
	next := *old
	next.Secrets = slices.DeleteFunc(slices.Clone(old.Secrets), func(s TokenSecret) bool { return s.ID == id })
	m.storeTokens(m.allTokens.clone(), &next)
	return Result{Outcome: Accepted}
}

func (t *Tokens) freeName(wanted string) string {
	name := wanted
	for n := 2; t.Named(name) != nil; n++ {
		name = wanted + "-" + strconv.Itoa(n)
	}
	return name
}

// makeRoomForToken reports whether a token can be added. At the limit, it removes the person who has been inactive
// for the longest time.
func (m *Machine) makeRoomForToken() bool {
	if m.allTokens.Len() < MaxTokens {
		return true
	}
	var idle *Token
	owners := m.scheduleOwners()
	for t := range m.allTokens.All() {
		if t.Person != nil && len(t.Secrets) == 0 && !owners[t.Number] && (idle == nil || t.Person.LoginAt < idle.Person.LoginAt) {
			idle = t
		}
	}
	if idle != nil {
		m.dropTokens(m.allTokens.clone(), TokenExpired, false, idle)
	}
	return idle != nil
}
