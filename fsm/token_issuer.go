package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/tokens"
)

// setIssuer creates or replaces an issuer (an OpenID Connect identity provider). An issuer's URL
// cannot change, because the same subject could mean another user at another URL.
func (m *Machine) setIssuer(c *fsmpb.Issuer) Result {
	old := m.allTokens.Issuer(c.GetName())
	switch {
	// The empty name is rejected, because tokens without an issuer would appear to belong to an
	// issuer with that name.
	case c.GetName() == "":
		return Result{Outcome: NoIssuer}
	case old.GetRevision() != c.Revision, old != nil && old.Url != c.Url:
		return Result{Outcome: IssuerChanged}
	case old == nil && len(m.allTokens.Issuers()) >= MaxIssuers:
		return Result{Outcome: IssuersFull}
	}
	if !SameIssuer(old, c) {
		m.emit(Event{Kind: IssuerSet, Name: c.Name})
	}
	draft := m.allTokens.Clone()
	m.storeTokens(draft, m.putIssuerWithNewRevision(draft, c)...)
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

// putIssuerWithNewRevision adds an issuer to draft with a new revision. It returns the updated tokens of the
// people whom its rules affect, which the caller must store.
func (m *Machine) putIssuerWithNewRevision(draft *Tokens, issuer *fsmpb.Issuer) (changed []*Token) {
	m.lastAccessTokenNumber++
	issuer = proto.CloneOf(issuer)
	issuer.Revision = m.lastAccessTokenNumber
	redefined := tokens.RedefinedClaims(draft.Issuer(issuer.Name), issuer)
	draft.PutIssuer(issuer)
	for _, t := range draft.TokensOfIssuer(issuer.Name) {
		if t.Person == nil {
			continue
		}
		claims := slices.DeleteFunc(slices.Clone(t.Person.Claims), func(claim string) bool { return redefined[claim] })
		if next := t.WithClaims(issuer, claims); !next.SameAccess(t) || len(next.Person.Claims) < len(t.Person.Claims) {
			changed = append(changed, next)
		}
	}
	return changed
}

func (m *Machine) removeIssuer(name string) Result {
	if m.allTokens.Issuer(name) == nil {
		return Result{Outcome: NoIssuer}
	}
	draft := m.allTokens.Clone()
	draft.RemoveIssuer(name)
	m.emit(Event{Kind: IssuerRemoved, Name: name})
	m.dropTokens(draft, TokenRemoved, false, draft.TokensOfIssuer(name)...)
	return Result{Outcome: Accepted}
}

// mergeIssuerIntoBackupTokens is used when a backup is restored into a cluster. It adds one of that
// cluster's issuers (identity providers) to draft, which holds the backup's tokens.
//
// The backup may have tokens from an issuer with the same name. If the URL is also the same, those
// tokens get their roles from the added issuer's rules. Otherwise the name meant a different
// provider, and they are dropped.
func (m *Machine) mergeIssuerIntoBackupTokens(draft *Tokens, issuer *fsmpb.Issuer) {
	if draft.Issuer(issuer.Name).GetUrl() != issuer.Url {
		for _, t := range draft.TokensOfIssuer(issuer.Name) {
			draft.Remove(t.Name)
		}
	}
	for _, t := range m.putIssuerWithNewRevision(draft, issuer) {
		draft.Put(t)
	}
}
