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
	maxAddresses = 4   // of one sign-in
	maxAddress   = 254 // bytes (RFC 5321)
)

// person is somebody who has signed in. The sources stay apart, so that one cannot verify the other's email address.
type person struct {
	issuer  *fsmpb.Issuer
	subject string
	sources []claims // the ID token, and perhaps UserInfo
}

// trustedEmails returns the addresses that rules can match, in lower case. Anybody can type an unverified address, so
// that needs the issuer's consent.
func (p person) trustedEmails() (addresses []string) {
	for _, c := range p.sources {
		address, _ := c["email"].(string)
		if address != "" && (p.issuer.AllowUnverifiedEmail || c.isTrue("email_verified")) {
			addresses = append(addresses, people.LowerASCII(address))
		}
	}
	return addresses
}

// addresses returns those by which an administrator may know the person, verified or not. They grant nothing.
func (p person) addresses() (all []string) {
	for _, name := range slices.Concat([]string{"email"}, people.UsernameClaims) {
		for _, value := range p.values(name) {
			address := people.LowerASCII(value)
			usable := strings.Contains(address, "@") && len(address) <= maxAddress && !strings.ContainsFunc(address, unicode.IsControl)
			if usable && len(all) < maxAddresses && !slices.Contains(all, address) {
				all = append(all, address)
			}
		}
	}
	return all
}

func (p person) values(name string) (all []string) {
	for _, c := range p.sources {
		all = append(all, c.values(name)...)
	}
	return all
}

func (p person) lookup(name string) any {
	for _, c := range p.sources {
		if value := c.lookup(name); value != nil {
			return value
		}
	}
	return nil
}

// name proposes a token's name. Only a trusted address appears as it is.
func (p person) name() string {
	if address := cmp.Or(p.trustedEmails()...); strings.Contains(address, "@") {
		return people.NameByAddress(address)
	}
	var usernames []string
	for _, name := range people.UsernameClaims {
		usernames = append(usernames, p.values(name)...)
	}
	return people.NameAtIssuer(cmp.Or(append(usernames, p.subject)...), p.issuer.Name)
}

// matching returns the claims of the rules that apply.
func (p person) matching() (matched []string) {
	for _, rule := range p.issuer.Rules {
		name, want, _ := strings.Cut(rule.Claim, "=")
		values := p.values(name)
		if name == "email" {
			want, values = people.LowerASCII(want), p.trustedEmails()
		}
		if slices.ContainsFunc(values, func(value string) bool { return matches(want, rule.Pattern, value) }) {
			matched = append(matched, rule.Claim)
		}
	}
	return matched
}

// ruleClaims returns the names of the claims that have a rule.
func (p person) ruleClaims() (names []string) {
	for _, rule := range p.issuer.Rules {
		if name, _, _ := strings.Cut(rule.Claim, "="); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// missing returns the claims that have a rule, and that the provider has not sent in a usable form.
func (p person) missing() []string {
	return slices.DeleteFunc(p.ruleClaims(), func(name string) bool {
		if name == "email" {
			return len(p.trustedEmails()) > 0
		}
		return p.lookup(name) != nil
	})
}

// withheld returns the missing claims that the person does have, according to the provider.
func (p person) withheld() []string {
	return slices.DeleteFunc(p.missing(), func(name string) bool {
		return !slices.ContainsFunc(p.sources, func(c claims) bool { return c.refersElsewhere(name) })
	})
}

// mismatch explains why no rule applies. It shows the person's own values, and not those of the rules.
func (p person) mismatch() string {
	var causes []string
	for _, name := range p.ruleClaims() {
		switch value := p.lookup(name); {
		case value == nil:
			causes = append(causes, "the provider has not sent the claim "+name+", which may need a scope (taskraft issuer set --scopes)")
		case name == "email" && len(p.trustedEmails()) == 0:
			causes = append(causes, "the email address is not verified (see taskraft issuer set --allow-unverified-email)")
		default:
			text, _ := json.Marshal(value) // it was decoded from JSON
			causes = append(causes, fmt.Sprintf("no rule matches %s=%.300s", name, text))
		}
	}
	return cmp.Or(strings.Join(causes, "; "), "the issuer has no rules: add one with taskraft issuer allow "+p.issuer.Name)
}
