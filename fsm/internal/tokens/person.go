package tokens

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// numEarliestEmailAddressesKept is how many of a person's earliest email addresses are retained
// permanently. Users can often edit their address at the provider, and must not be able to make the
// token lose the original address.
const numEarliestEmailAddressesKept = 4

// Person is the part of a token that single sign-on maintains. It is immutable.
type Person struct {
	Claims []string // the claims of the last login that still match a rule of the issuer; sorted
	// Addresses holds the person's email addresses, verified or not. These are the first few
	// addresses that the person ever logged in with, followed by those of the last login.
	Addresses []string
	LoginAt   int64 // Unix nanoseconds
	KeepUntil int64 // when the token is removed, unless it owns a schedule
}

func (p *Person) hasClaim(claim string) bool {
	_, found := slices.BinarySearch(p.Claims, claim)
	return found
}

// AddressesAfter returns the email addresses to store after a login that presented the addresses in
// login. The first numEarliestEmailAddressesKept stored addresses always stay, and the other addresses in
// login follow them.
func (p *Person) AddressesAfter(login []string) []string {
	all := slices.Clone(p.Addresses[:min(len(p.Addresses), numEarliestEmailAddressesKept)])
	for _, address := range login {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// WithClaims returns a copy of a person's token with the roles that an issuer's rules grant for
// claims. This is the only way in which a person gets roles. If no rule matches, the copy has no
// secrets either, which invalidates the person's logins.
func (t *Token) WithClaims(issuer *fsmpb.Issuer, claims []string) *Token {
	next := *t
	offered := Person{Claims: slices.Sorted(slices.Values(claims))}
	next.Person = &Person{Addresses: t.Person.Addresses, LoginAt: t.Person.LoginAt, KeepUntil: t.Person.KeepUntil}
	var grants []rights.Grant
	for _, rule := range issuer.Rules {
		if offered.hasClaim(rule.Claim) {
			granted, _ := rights.Parse(rule.Rights) // the error is ignored, as in FromSpec
			grants = append(grants, granted...)
			next.Person.Claims = append(next.Person.Claims, rule.Claim)
		}
	}
	slices.Sort(next.Person.Claims)
	next.Rights = rights.Union(grants)
	if len(next.Person.Claims) == 0 {
		next.Secrets = nil
	}
	return &next
}
