package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Issuers returns the issuers by name. They are frozen: a change replaces an issuer.
func (t *Tokens) Issuers() []*fsmpb.Issuer { return t.issuers }

// Issuer returns the issuer of a name, nil if there is none.
func (t *Tokens) Issuer(name string) *fsmpb.Issuer {
	if i, ok := t.placeOfIssuer(name); ok {
		return t.issuers[i]
	}
	return nil
}

func (t *Tokens) placeOfIssuer(name string) (int, bool) {
	return slices.BinarySearchFunc(t.issuers, name, func(i *fsmpb.Issuer, name string) int { return cmp.Compare(i.Name, name) })
}

// putIssuer adds an issuer, in place of the one of its name.
func (t *Tokens) putIssuer(issuer *fsmpb.Issuer) {
	t.dropIssuer(issuer.Name)
	i, _ := t.placeOfIssuer(issuer.Name)
	t.issuers = slices.Insert(t.issuers, i, issuer)
	t.contentHash += issuerHash(issuer)
}

func (t *Tokens) dropIssuer(name string) {
	if i, ok := t.placeOfIssuer(name); ok {
		t.contentHash -= issuerHash(t.issuers[i])
		t.issuers = slices.Delete(t.issuers, i, i+1)
	}
}

// ofIssuer returns the tokens that are bound to an issuer.
func (t *Tokens) ofIssuer(name string) []*Token {
	return slices.DeleteFunc(slices.Clone(t.all), func(v *Token) bool { return v.Issuer != name })
}

// setIssuer creates or replaces an issuer. Its URL cannot change, because subjects are unique only within it.
func (m *Machine) setIssuer(c *fsmpb.Issuer) Result {
	old := m.allTokens.Issuer(c.GetName())
	switch {
	case c.GetName() == "": // ordinary tokens would count as bound to it
		return Result{Outcome: NoIssuer}
	case old.GetRevision() != c.Revision, old != nil && old.Url != c.Url:
		return Result{Outcome: IssuerChanged}
	case old == nil && len(m.allTokens.issuers) >= MaxIssuers:
		return Result{Outcome: IssuersFull}
	}
	if !SameIssuer(old, c) {
		m.emit(Event{Kind: IssuerSet, Name: c.Name})
	}
	tokens := m.allTokens.clone()
	m.storeTokens(tokens, m.reviseIssuer(tokens, c)...)
	return Result{Outcome: Accepted}
}

// SameIssuer reports whether two issuers differ at most in when their keys were fetched. old may be nil.
func SameIssuer(old, next *fsmpb.Issuer) bool {
	if old.GetKeysFetched() != 0 && next.KeysFetched != 0 {
		next = proto.CloneOf(next)
		next.KeysFetched = old.KeysFetched
	}
	return proto.Equal(old, next)
}

// reviseIssuer adds an issuer to tokens with a new revision. It returns the people whom its rules change, for the
// caller to store.
func (m *Machine) reviseIssuer(tokens *Tokens, issuer *fsmpb.Issuer) (changed []*Token) {
	m.lastToken++
	issuer = proto.CloneOf(issuer)
	issuer.Revision = m.lastToken
	tokens.putIssuer(issuer)
	for _, t := range tokens.ofIssuer(issuer.Name) {
		if t.Person == nil {
			continue
		}
		if next := t.withClaims(issuer, t.Person.Claims); !next.same(t) || len(next.Person.Claims) < len(t.Person.Claims) {
			changed = append(changed, next)
		}
	}
	return changed
}

func (m *Machine) removeIssuer(name string) Result {
	if m.allTokens.Issuer(name) == nil {
		return Result{Outcome: NoIssuer}
	}
	tokens := m.allTokens.clone()
	tokens.dropIssuer(name)
	m.emit(Event{Kind: IssuerRemoved, Name: name})
	m.dropTokens(tokens, TokenRemoved, false, tokens.ofIssuer(name)...)
	return Result{Outcome: Accepted}
}

// rebaseIssuer adds an issuer of the cluster to the tokens of a backup. The backup's tokens follow its rules, or
// are dropped if its name meant another provider there.
func (m *Machine) rebaseIssuer(tokens *Tokens, issuer *fsmpb.Issuer) {
	if tokens.Issuer(issuer.Name).GetUrl() != issuer.Url {
		for _, t := range tokens.ofIssuer(issuer.Name) {
			tokens.drop(t.Name)
		}
	}
	for _, t := range m.reviseIssuer(tokens, issuer) {
		tokens.put(t)
	}
}
