package sso

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/people"
)

const (
	// maxAddresses limits the email addresses that one sign-in records for a user.
	maxAddresses    = 4
	maxAddressBytes = 254 // from RFC 5321
)

// userClaims holds the claims of a user who has signed in. It keeps their sources separate, so that
// email_verified in one source cannot vouch for an address in the other.
type userClaims struct {
	issuer  *fsmpb.Issuer
	subject string
	sources []claims // the ID token, and possibly the UserInfo response
}

// trustedEmails returns the user's email addresses that may grant access, in lower case. Anyone can
// enter any address at a provider, so an unverified address counts only if the issuer is configured
// to allow that.
func (u userClaims) trustedEmails() (addresses []string) {
	for _, c := range u.sources {
		address, _ := c["email"].(string)
		if address != "" && (u.issuer.AllowUnverifiedEmail || c.isTrue("email_verified")) {
			addresses = append(addresses, people.LowerASCII(address))
		}
	}
	return addresses
}

// addresses returns the addresses by which an administrator may identify the user, whether verified
// or not. They grant no access.
func (u userClaims) addresses() (all []string) {
	for _, name := range slices.Concat([]string{"email"}, people.UsernameClaims) {
		for _, value := range u.values(name) {
			address := people.LowerASCII(value)
			usable := strings.Contains(address, "@") && len(address) <= maxAddressBytes && !strings.ContainsFunc(address, unicode.IsControl)
			if usable && len(all) < maxAddresses && !slices.Contains(all, address) {
				all = append(all, address)
			}
		}
	}
	return all
}

func (u userClaims) values(name string) (all []string) {
	for _, c := range u.sources {
		all = append(all, c.values(name)...)
	}
	return all
}

func (u userClaims) lookup(name string) any {
	for _, c := range u.sources {
		if value := c.lookup(name); value != nil {
			return value
		}
	}
	return nil
}

// tokenName proposes a name for the user's token. Only a trusted email address is used unchanged.
// Any other name is qualified with the issuer.
func (u userClaims) tokenName() string {
	if address := cmp.Or(u.trustedEmails()...); strings.Contains(address, "@") {
		return people.NameByAddress(address)
	}
	var usernames []string
	for _, name := range people.UsernameClaims {
		usernames = append(usernames, u.values(name)...)
	}
	return people.NameAtIssuer(cmp.Or(append(usernames, u.subject)...), u.issuer.Name)
}

// matchedRules returns the issuer's access rules that match the user. Each rule is represented by
// its condition, in the form CLAIM=VALUE.
func (u userClaims) matchedRules() (matched []string) {
	for _, rule := range u.issuer.Rules {
		name, want, _ := strings.Cut(rule.Claim, "=")
		values := u.values(name)
		if name == "email" {
			want, values = people.LowerASCII(want), u.trustedEmails()
		}
		if slices.ContainsFunc(values, func(value string) bool { return matchesRule(want, rule.Pattern, value) }) {
			matched = append(matched, rule.Claim)
		}
	}
	return matched
}

// ruleClaims returns the names of the claims that the issuer's access rules test.
func (u userClaims) ruleClaims() (names []string) {
	for _, rule := range u.issuer.Rules {
		if name, _, _ := strings.Cut(rule.Claim, "="); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// missingClaims returns the names of the claims that the issuer's access rules test, but that the
// provider has not sent in a usable form.
func (u userClaims) missingClaims() []string {
	return slices.DeleteFunc(u.ruleClaims(), func(name string) bool {
		if name == "email" {
			return len(u.trustedEmails()) > 0
		}
		return u.lookup(name) != nil
	})
}

// distributedClaims returns the names of the claims that the issuer's access rules test, and for
// which the provider has sent only a reference to another service instead of a value.
func (u userClaims) distributedClaims() []string {
	return slices.DeleteFunc(u.missingClaims(), func(name string) bool {
		return !slices.ContainsFunc(u.sources, func(c claims) bool { return c.isDistributed(name) })
	})
}

// explainMismatch explains why no rule matches. It shows the user's own values, and does not reveal
// those of the rules.
func (u userClaims) explainMismatch() string {
	var causes []string
	for _, name := range u.ruleClaims() {
		switch value := u.lookup(name); {
		case value == nil:
			causes = append(causes, "the provider has not sent the claim "+name+", which may need a scope (taskraft issuer set --scopes)")
		case name == "email" && len(u.trustedEmails()) == 0:
			causes = append(causes, "the email address is not verified (see taskraft issuer set --allow-unverified-email)")
		default:
			text, _ := json.Marshal(value) // cannot fail: the value was decoded from JSON
			causes = append(causes, fmt.Sprintf("no rule matches %s=%.300s", name, text))
		}
	}
	return cmp.Or(strings.Join(causes, "; "), "the issuer has no rules: add one with taskraft issuer allow "+u.issuer.Name)
}
