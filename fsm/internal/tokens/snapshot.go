package tokens

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Tokens have no snapshot record type of their own, and are fields of the snapshot's first record.
// Versions that do not know tokens can therefore still read a snapshot that contains none.

// AddToSnapshot writes the tokens, issuers and tombstones into a snapshot's first record.
func (t *Table) AddToSnapshot(r *fsmpb.Meta) {
	r.Issuers = t.issuers
	for v := range t.All() {
		out := &fsmpb.TokenRecord{Number: v.Number, Token: v.Spec(), MadeAt: v.MadeAt, MadeBy: v.MadeBy}
		if p := v.Person; p != nil {
			out.LoginAt = p.LoginAt
			out.KeepUntil = p.KeepUntil
			out.Addresses = p.Addresses
			for i, rule := range t.Issuer(v.Issuer).GetRules() {
				if p.hasClaim(rule.Claim) {
					out.Rules = append(out.Rules, uint32(i))
				}
			}
		}
		r.Tokens = append(r.Tokens, out)
	}
	for _, v := range t.Tombstones() {
		out := &fsmpb.RemovedTokenRecord{Name: v.Name, At: v.At, By: v.By, Expired: v.Expired, Renewed: v.Renewed}
		for _, id := range v.IDs {
			out.Ids = append(out.Ids, id[:])
		}
		for _, sum := range v.Sums {
			out.Sums = append(out.Sums, sum[:])
		}
		r.RemovedTokens = append(r.RemovedTokens, out)
	}
}

// FromSnapshot is the inverse of AddToSnapshot. It reports whether the records are consistent.
func FromSnapshot(r *fsmpb.Meta) (*Table, bool) {
	t := new(Table).Clone()
	// Only the number of tombstones is limited here. The limits on tokens and issuers are not
	// checked, because restoring a backup while keeping the current tokens can exceed them.
	if len(r.RemovedTokens) > base.MaxTokens {
		return nil, false
	}
	for i, in := range r.Issuers {
		if (i > 0 && in.Name <= r.Issuers[i-1].Name) || in.Revision == 0 || in.Revision > r.LastToken {
			return nil, false
		}
		t.PutIssuer(proto.CloneOf(in))
	}
	lastName := ""
	seen := make(map[uint64]bool)
	for i, in := range r.Tokens {
		v := FromSpec(in.GetToken())
		if (i > 0 && v.Name <= lastName) || in.Number == 0 || in.Number > r.LastToken || seen[in.Number] || v.Revision == 0 {
			return nil, false
		}
		lastName = v.Name
		seen[in.Number] = true
		v.Number = in.Number
		v.MadeAt = in.MadeAt
		v.MadeBy = in.MadeBy
		v = t.loadBinding(v, in)
		if v == nil {
			return nil, false
		}
		t.Put(v)
	}
	lastRemovedAt := int64(0)
	for _, in := range r.RemovedTokens {
		v := &Tombstone{Name: in.Name, At: in.At, By: in.By, Expired: in.Expired, Renewed: in.Renewed}
		if v.At < lastRemovedAt || slices.ContainsFunc(in.Ids, func(id []byte) bool { return len(id) != len(v.IDs[0]) }) ||
			slices.ContainsFunc(in.Sums, func(sum []byte) bool { return len(sum) != len(v.Sums[0]) }) {
			return nil, false
		}
		for _, id := range in.Ids {
			v.IDs = append(v.IDs, [16]byte(id))
		}
		for _, sum := range in.Sums {
			v.Sums = append(v.Sums, [32]byte(sum))
		}
		lastRemovedAt = v.At
		t.AddTombstone(v)
	}
	t.UpdateNextExpiry()
	return t, true
}

// loadBinding completes a loaded token with the claims and roles that its issuer's rules give it. It returns nil if the
// record is inconsistent.
func (t *Table) loadBinding(v *Token, in *fsmpb.TokenRecord) *Token {
	issuer := t.Issuer(v.Issuer)
	switch {
	case issuer == nil && (v.Binding != Binding{} || in.KeepUntil != 0), t.BoundTo(v.Binding) != nil:
		return nil
	case in.KeepUntil == 0:
		return v
	}
	var claims []string
	for _, i := range in.Rules {
		if int(i) >= len(issuer.Rules) {
			return nil
		}
		claims = append(claims, issuer.Rules[i].Claim)
	}
	v.Person = &Person{Addresses: in.Addresses, LoginAt: in.LoginAt, KeepUntil: in.KeepUntil}
	return v.WithClaims(issuer, claims)
}
