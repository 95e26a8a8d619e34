package tokens

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strconv"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/wildcard"
)

// Table holds all tokens and issuers at one position of the log. To change it, edit a Clone and
// then call UpdateNextExpiry. After that the table is immutable, and any goroutine may read it.
type Table struct {
	sortedTokens       []*Token // all tokens, sorted by name
	byNumber           map[uint64]*Token
	byID               map[[16]byte]*Token
	byCredentialSHA256 map[[32]byte]*Token
	byBinding          map[Binding]*Token
	issuers            []*fsmpb.Issuer // sorted by name
	tombstones         []*Tombstone    // oldest first, at most MaxTokens
	tombstoneByID      map[[16]byte]*Tombstone
	tombstoneBySum     map[[32]byte]*Tombstone
	nextExpiry         int64     // when the first token, secret or tombstone expires, or 0
	contentHash        base.Hash // the sum of the hashes of all tokens, issuers and tombstones
}

// All yields the tokens, sorted by name.
func (t *Table) All() iter.Seq[*Token] { return slices.Values(t.sortedTokens) }

// Len returns how many tokens there are.
func (t *Table) Len() int { return len(t.sortedTokens) }

// Named returns the token with this name, or nil.
func (t *Table) Named(name string) *Token {
	if i, ok := t.findToken(name); ok {
		return t.sortedTokens[i]
	}
	return nil
}

// Numbered returns the token with this number, or nil if it was removed.
func (t *Table) Numbered(n uint64) *Token { return t.byNumber[n] }

// WithID returns the token that has a secret with this key ID, or nil.
func (t *Table) WithID(id [16]byte) *Token { return t.byID[id] }

// WithSum returns the token that has a credential with this SHA-256, or nil.
func (t *Table) WithSum(sum [32]byte) *Token { return t.byCredentialSHA256[sum] }

// BoundTo returns the token of an account at an identity provider, or nil.
func (t *Table) BoundTo(b Binding) *Token { return t.byBinding[b] }

// ForSubject returns the token that applies to a subject, or nil. That is the token of exactly this
// subject, or else the token with the most specific matching pattern. Without an exact match
// ForSubject scans all tokens, so callers should cache the result.
func (t *Table) ForSubject(issuer, subject string) *Token {
	if exact := t.BoundTo(Binding{Issuer: issuer, Subject: subject}); exact != nil {
		return exact
	}
	var best *Token
	for _, v := range t.sortedTokens {
		if !v.Pattern || v.Issuer != issuer || !wildcard.Match(v.Subject, subject) {
			continue
		}
		if best == nil || wildcard.Compare(v.Subject, best.Subject) < 0 {
			best = v
		}
	}
	return best
}

// findToken returns the index of the named token in t.sortedTokens, or the index at which to insert
// it, and whether it exists.
func (t *Table) findToken(name string) (int, bool) {
	return slices.BinarySearchFunc(t.sortedTokens, name, func(v *Token, name string) int { return cmp.Compare(v.Name, name) })
}

// UnusedName returns wanted, with a suffix such as "-2" if a token already has that name.
func (t *Table) UnusedName(wanted string) string {
	name := wanted
	for n := 2; t.Named(name) != nil; n++ {
		name = wanted + "-" + strconv.Itoa(n)
	}
	return name
}

// IsSecretTaken reports whether one of the secrets belongs to a token other than old, or has a
// tombstone. Tombstones count so that a late retry of a command cannot recreate a removed token.
func (t *Table) IsSecretTaken(secrets []Secret, old *Token) bool {
	return slices.ContainsFunc(secrets, func(s Secret) bool {
		a, b := t.byID[s.ID], t.byCredentialSHA256[s.Sum]
		return (a != nil && a != old) || (b != nil && b != old) || t.tombstoneByID[s.ID] != nil || t.tombstoneBySum[s.Sum] != nil
	})
}

// Clone returns a copy that may be changed until it is shared with other goroutines.
func (t *Table) Clone() *Table {
	return &Table{
		sortedTokens: slices.Clone(t.sortedTokens), tombstones: slices.Clone(t.tombstones), contentHash: t.contentHash,
		byNumber: cloneMap(t.byNumber), byID: cloneMap(t.byID), byCredentialSHA256: cloneMap(t.byCredentialSHA256),
		tombstoneByID: cloneMap(t.tombstoneByID), tombstoneBySum: cloneMap(t.tombstoneBySum),
		byBinding: cloneMap(t.byBinding), issuers: slices.Clone(t.issuers),
	}
}

// cloneMap is maps.Clone, except that its result is never nil.
func cloneMap[K comparable, V any](m map[K]V) map[K]V {
	if m == nil {
		return make(map[K]V)
	}
	return maps.Clone(m)
}

// Put adds a token, or replaces the token with the same name.
func (t *Table) Put(v *Token) {
	t.Remove(v.Name)
	i, _ := t.findToken(v.Name)
	t.sortedTokens = slices.Insert(t.sortedTokens, i, v)
	t.byNumber[v.Number] = v
	if v.Issuer != "" {
		t.byBinding[v.Binding] = v
	}
	for _, s := range v.Secrets {
		t.byID[s.ID] = v
		t.byCredentialSHA256[s.Sum] = v
	}
	t.contentHash += v.hash()
}

// Remove removes the token with this name, if there is one. It adds no tombstone.
func (t *Table) Remove(name string) {
	i, ok := t.findToken(name)
	if !ok {
		return
	}
	old := t.sortedTokens[i]
	t.sortedTokens = slices.Delete(t.sortedTokens, i, i+1)
	delete(t.byNumber, old.Number)
	delete(t.byBinding, old.Binding)
	for _, s := range old.Secrets {
		delete(t.byID, s.ID)
		delete(t.byCredentialSHA256, s.Sum)
	}
	t.contentHash -= old.hash()
}

// UpdateNextExpiry recomputes NextExpiry after changes.
func (t *Table) UpdateNextExpiry() {
	t.nextExpiry = 0
	consider := func(at int64) { t.nextExpiry = base.Earliest(t.nextExpiry, at) }
	for _, v := range t.sortedTokens {
		consider(v.Expires)
		if v.Person != nil {
			consider(v.Person.KeepUntil)
		}
		for _, s := range v.Secrets {
			consider(s.Expires)
		}
	}
	if len(t.tombstones) > 0 {
		consider(base.AddTime(t.tombstones[0].At, base.KeepRemovedToken))
	}
}

// NextExpiry returns when the first token, secret or tombstone expires, or 0 if none does.
func (t *Table) NextExpiry() int64 { return t.nextExpiry }

// Hash returns the sum of the hashes of all tokens, issuers and tombstones.
func (t *Table) Hash() base.Hash { return t.contentHash }
