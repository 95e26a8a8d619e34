package fsm

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Tokens are a part of a snapshot's first record: older versions know no other place for them, and
// read the snapshots of tables that have none.

// record adds the tokens to the first record.
func (t *Tokens) record(r *fsmpb.Meta) {
	r.Issuers = t.issuers
	for v := range t.All() {
		out := &fsmpb.TokenRecord{Number: v.Number, Token: v.Spec(), MadeAt: v.MadeAt, MadeBy: v.MadeBy}
		if p := v.Person; p != nil {
			out.LoginAt, out.KeepUntil = p.LoginAt, p.KeepUntil
			for i, rule := range t.Issuer(v.Issuer).GetRules() {
				if p.has(rule.Claim) {
					out.Rules = append(out.Rules, uint32(i))
				}
			}
		}
		r.Tokens = append(r.Tokens, out)
	}
	for _, v := range t.removed {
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

// tokens loads the tokens and reports whether they are consistent.
func (l *loader) tokens(r *fsmpb.Meta) bool {
	t := l.m.allTokens.clone()
	if len(r.RemovedTokens) > MaxTokens { // a restore that keeps tokens can exceed the other limits
		return false
	}
	for i, in := range r.Issuers {
		if i > 0 && in.Name <= r.Issuers[i-1].Name || in.Revision == 0 || in.Revision > r.LastToken {
			return false
		}
		t.putIssuer(proto.CloneOf(in))
	}
	last, seen := "", make(map[uint64]bool)
	for i, in := range r.Tokens {
		v := tokenOf(in.GetToken())
		if i > 0 && v.Name <= last || in.Number == 0 || in.Number > r.LastToken || seen[in.Number] || v.Revision == 0 {
			return false
		}
		last, seen[in.Number] = v.Name, true
		v.Number, v.MadeAt, v.MadeBy = in.Number, in.MadeAt, in.MadeBy
		if v = t.loadBinding(v, in); v == nil {
			return false
		}
		t.put(v)
	}
	at := int64(0)
	for _, in := range r.RemovedTokens {
		v := &RemovedToken{Name: in.Name, At: in.At, By: in.By, Expired: in.Expired, Renewed: in.Renewed}
		if v.At < at || slices.ContainsFunc(in.Ids, func(id []byte) bool { return len(id) != len(v.IDs[0]) }) ||
			slices.ContainsFunc(in.Sums, func(sum []byte) bool { return len(sum) != len(v.Sums[0]) }) {
			return false
		}
		for _, id := range in.Ids {
			v.IDs = append(v.IDs, [16]byte(id))
		}
		for _, sum := range in.Sums {
			v.Sums = append(v.Sums, [32]byte(sum))
		}
		at = v.At
		t.remember(v)
	}
	l.m.replaceTokens(t)
	return true
}

// loadBinding returns a token with what follows from its issuer, or nil if the record is inconsistent.
func (t *Tokens) loadBinding(v *Token, in *fsmpb.TokenRecord) *Token {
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
	v.Person = &Person{LoginAt: in.LoginAt, KeepUntil: in.KeepUntil}
	return v.withClaims(issuer, claims)
}

// issuerHash is the hash of the whole record.
func issuerHash(i *fsmpb.Issuer) base.Hash {
	h := base.Hash(2).Word(i.Revision).Word(uint64(i.LoginFor)).Word(uint64(i.KeysFetched)).List(i.Scopes).List(i.Keys).
		List([]string{i.Name, i.Url, i.Audience, i.ClientId, i.RedirectUrl, i.Ca, i.AuthorizationUrl, i.TokenUrl, i.UserinfoUrl})
	for _, r := range i.Rules {
		h = h.Text(r.Claim).List(r.Rights)
	}
	return h
}

// hash is the hash of the whole record.
func (t *Token) hash() base.Hash {
	h := base.Hash(0).Word(t.Number).Word(t.Revision).Text(t.Name).Word(uint64(t.Expires)).Word(uint64(t.MadeAt)).Text(t.MadeBy)
	for _, s := range t.Secrets {
		h = h.Bytes(s.ID[:]).Bytes(s.Sum[:]).Bytes(s.ClusterKey[:]).Word(uint64(s.Expires))
	}
	h = h.List(t.Rights.Strings()).List(t.From)
	if t.Rate != 0 { // so that a token without one has the hash that it always had
		h = h.Word(uint64(t.Rate))
	}
	if t.Issuer != "" {
		h = h.Text(t.Issuer).Text(t.Subject)
	}
	if p := t.Person; p != nil {
		h = h.List(p.Claims).Word(uint64(p.LoginAt)).Word(uint64(p.KeepUntil))
	}
	return h
}

// hash is the hash of the whole record.
func (r *RemovedToken) hash() base.Hash {
	h := base.Hash(1).Text(r.Name).Word(uint64(r.At)).Text(r.By).Word(base.Bit(r.Expired) | base.Bit(r.Renewed)<<1)
	for _, id := range r.IDs {
		h = h.Bytes(id[:])
	}
	for _, sum := range r.Sums {
		h = h.Bytes(sum[:])
	}
	return h
}
