package tokens

import (
	"cmp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Issuers returns the identity providers, sorted by name. The caller must not change them.
func (t *Table) Issuers() []*fsmpb.Issuer { return t.issuers }

// Issuer returns the identity provider with this name, or nil.
func (t *Table) Issuer(name string) *fsmpb.Issuer {
	if i, ok := t.findIssuer(name); ok {
		return t.issuers[i]
	}
	return nil
}

// findIssuer returns the index of the named issuer in t.issuers, or the index at which to insert
// it, and whether it exists.
func (t *Table) findIssuer(name string) (int, bool) {
	return slices.BinarySearchFunc(t.issuers, name, func(i *fsmpb.Issuer, name string) int { return cmp.Compare(i.Name, name) })
}

// PutIssuer adds an issuer, or replaces the issuer with the same name.
func (t *Table) PutIssuer(issuer *fsmpb.Issuer) {
	t.RemoveIssuer(issuer.Name)
	i, _ := t.findIssuer(issuer.Name)
	t.issuers = slices.Insert(t.issuers, i, issuer)
	t.contentHash += hashIssuer(issuer)
}

// RemoveIssuer removes an issuer, if it exists. It does not remove the tokens that are bound to the
// issuer.
func (t *Table) RemoveIssuer(name string) {
	if i, ok := t.findIssuer(name); ok {
		t.contentHash -= hashIssuer(t.issuers[i])
		t.issuers = slices.Delete(t.issuers, i, i+1)
	}
}

// TokensOfIssuer returns the tokens that are bound to an issuer.
func (t *Table) TokensOfIssuer(name string) []*Token {
	return slices.DeleteFunc(slices.Clone(t.sortedTokens), func(v *Token) bool { return v.Issuer != name })
}

// IsEmailClaim reports whether a claim, written as NAME=VALUE, is about the email address.
func IsEmailClaim(claim string) bool { return strings.HasPrefix(claim, "email=") }

// RedefinedClaims compares two versions of an identity provider's settings, and returns the claims
// whose rules have changed their meaning. A user who matched such a rule in old does not
// necessarily match it in next. old may be nil.
func RedefinedClaims(old, next *fsmpb.Issuer) map[string]bool {
	wasPattern := make(map[string]bool)
	for _, rule := range old.GetRules() {
		wasPattern[rule.Claim] = rule.Pattern
	}
	stricterEmail := old.GetAllowUnverifiedEmail() && !next.AllowUnverifiedEmail
	redefined := make(map[string]bool)
	for _, rule := range next.Rules {
		if rule.Pattern != wasPattern[rule.Claim] || (stricterEmail && IsEmailClaim(rule.Claim)) {
			redefined[rule.Claim] = true
		}
	}
	return redefined
}

// hashIssuer hashes all fields of an issuer.
func hashIssuer(i *fsmpb.Issuer) base.Hash {
	h := base.Hash(2).Word(i.Revision).Word(uint64(i.LoginFor)).Word(uint64(i.KeysFetched)).List(i.Scopes).List(i.Keys).
		List([]string{i.Name, i.Url, i.Audience, i.ClientId, i.RedirectUrl, i.Ca, i.AuthorizationUrl, i.TokenUrl, i.UserinfoUrl})
	for _, r := range i.Rules {
		h = h.Text(r.Claim).List(r.Rights)
		// Pattern is hashed only if it is set, so that issuers that were created below feature
		// level 6 keep their hash.
		if r.Pattern {
			h = h.Word(1)
		}
	}
	if i.AllowUnverifiedEmail {
		h = h.Word(2)
	}
	return h
}
