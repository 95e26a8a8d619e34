package tokens

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/rights"
)

// Token is a client's identity, with its credentials and permissions. It is immutable, so a change
// replaces it.
type Token struct {
	Number   uint64 // the token's ID, which is never reused
	Revision uint64 // starts at 1; each change increments it
	Name     string
	Secrets  []Secret // two during a rotation, or one for each login; oldest first
	Rights   rights.Rights
	Expires  int64    // Unix nanoseconds, or 0 for never
	From     []string // the IP prefixes from which the token is accepted; if empty, any address
	Rate     uint32   // the tasks that the token may submit per second, or 0 for no limit; the leader enforces it
	MadeAt   int64
	MadeBy   string // the principal that created the token

	// Binding is the account at an identity provider that the token stands for. It is zero for a
	// token without such an account.
	Binding
	Person *Person // nil unless a login created the token
}

// Binding identifies the account at an identity provider (the issuer) that a token stands for.
type Binding struct {
	Issuer, Subject string
	Pattern         bool // each * in Subject is a wildcard, so the token stands for many workloads
}

// Secret holds the digest and key ID that identify one credential of a token. The credential itself is not stored.
type Secret struct {
	ID  [16]byte // identifies the credential's public key
	Sum [32]byte // the SHA-256 of the credential's text
	// ClusterKey identifies the cluster key whose fingerprint is part of the credential, so that
	// the client can verify the masters.
	ClusterKey [16]byte
	Expires    int64 // Unix nanoseconds, or 0 if the secret expires with the token
}

// FromSpec returns the token that a command describes. If the roles cannot be parsed, the token
// gets none. The leader prevents that by parsing them before it writes the command.
func FromSpec(c *fsmpb.SetToken) *Token {
	t := &Token{Name: c.GetName(), Revision: c.GetRevision(), Expires: c.GetExpires(), From: c.GetFrom(), Rate: c.GetRate()}
	t.Rights, _ = rights.Parse(c.GetRights())
	t.Binding = Binding{Issuer: c.GetIssuer(), Subject: c.GetSubject(), Pattern: c.GetPattern()}
	for _, s := range c.GetSecrets() {
		t.Secrets = append(t.Secrets, SecretFromProto(s))
	}
	return t
}

// SecretFromProto converts a secret from its form in the log.
func SecretFromProto(s *fsmpb.TokenSecret) Secret {
	secret := Secret{Expires: s.GetExpires()}
	copy(secret.ID[:], s.GetId())
	copy(secret.Sum[:], s.GetSum())
	copy(secret.ClusterKey[:], s.GetClusterKey())
	return secret
}

// Spec returns the SetToken command that would leave the token unchanged.
func (t *Token) Spec() *fsmpb.SetToken {
	c := &fsmpb.SetToken{
		Name: t.Name, Revision: t.Revision, Expires: t.Expires, From: t.From, Rate: t.Rate,
		Issuer: t.Issuer, Subject: t.Subject, Pattern: t.Pattern,
	}
	if t.Person == nil {
		c.Rights = t.Rights.Strings()
	}
	for _, s := range t.Secrets {
		c.Secrets = append(c.Secrets, &fsmpb.TokenSecret{Id: s.ID[:], Sum: s.Sum[:], ClusterKey: s.ClusterKey[:], Expires: s.Expires})
	}
	return c
}

// May reports whether the token has a role in a queue. A nil token, which stands for a revoked one, has no roles.
func (t *Token) May(role rights.Role, queue string) bool {
	return t != nil && t.Rights.May(role, queue)
}

// SameAccess reports whether two tokens have the same secrets, roles, limits and binding.
func (t *Token) SameAccess(o *Token) bool {
	return slices.Equal(t.Secrets, o.Secrets) && slices.Equal(t.Rights.Strings(), o.Rights.Strings()) &&
		t.Expires == o.Expires && slices.Equal(t.From, o.From) && t.Rate == o.Rate && t.Binding == o.Binding
}

// HasSecret reports whether s is one of the token's secrets. It ignores their expiry.
func (t *Token) HasSecret(s Secret) bool {
	return slices.ContainsFunc(t.Secrets, func(o Secret) bool { return o.ID == s.ID && o.Sum == s.Sum })
}

// hash hashes all fields of the token.
func (t *Token) hash() base.Hash {
	h := base.Hash(0).Word(t.Number).Word(t.Revision).Text(t.Name).Word(uint64(t.Expires)).Word(uint64(t.MadeAt)).Text(t.MadeBy)
	for _, s := range t.Secrets {
		h = h.Bytes(s.ID[:]).Bytes(s.Sum[:]).Bytes(s.ClusterKey[:]).Word(uint64(s.Expires))
	}
	h = h.List(t.Rights.Strings()).List(t.From)
	if t.Rate != 0 { // hashed only if set, so that older hashes stay valid
		h = h.Word(uint64(t.Rate))
	}
	if t.Issuer != "" {
		h = h.Text(t.Issuer).Text(t.Subject)
	}
	if t.Pattern {
		h = h.Word(1)
	}
	if p := t.Person; p != nil {
		h = h.List(p.Claims).Word(uint64(p.LoginAt)).Word(uint64(p.KeepUntil))
		if len(p.Addresses) > 0 {
			h = h.List(p.Addresses)
		}
	}
	return h
}
