package sso

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// maxName leaves room for a suffix within the 64 bytes of a token's name.
const maxName = 59

// claims are those of an ID token, or of a UserInfo response.
type claims map[string]any

// UnmarshalJSON keeps numbers exact.
func (c *claims) UnmarshalJSON(data []byte) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	return d.Decode((*map[string]any)(c))
}

// lookup returns a claim, or nil. Dots lead into objects, as in realm_access.roles, unless they are part of a name.
func (c claims) lookup(path string) any {
	if value, ok := c[path]; ok {
		return value
	}
	for i := strings.LastIndexByte(path, '.'); i >= 0; i = strings.LastIndexByte(path[:i], '.') {
		if inner, ok := c[path[:i]].(map[string]any); ok {
			return claims(inner).lookup(path[i+1:])
		}
	}
	return nil
}

// has reports whether a claim is a value, or a list that contains it.
func (c claims) has(name, want string) bool {
	if name == "email" {
		return c.email() == lower(want)
	}
	values, isList := c.lookup(name).([]any)
	if !isList {
		values = []any{c.lookup(name)}
	}
	return slices.ContainsFunc(values, func(value any) bool {
		switch value.(type) {
		case string, bool, json.Number:
			return fmt.Sprint(value) == want
		}
		return false
	})
}

// email returns the address in lower case, or "" unless it is verified. Anybody can type an unverified one.
func (c claims) email() string {
	if address, ok := c["email"].(string); ok && c.has("email_verified", "true") {
		return lower(address)
	}
	return ""
}

// lower changes only ASCII letters. Unicode's rules would make different addresses equal, by the Kelvin sign for example.
func lower(s string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, s)
}

// person is somebody who has signed in. The sources stay apart, so that one cannot verify the other's email address.
type person struct {
	subject string
	sources []claims
}

func (p person) email() (address string) {
	for _, c := range p.sources {
		address = cmp.Or(address, c.email())
	}
	return address
}

// name proposes a token's name. It always has an @, which the names of other tokens cannot have. Only a verified
// address appears as it is: other names end in the issuer's.
func (p person) name(issuer *fsmpb.Issuer) string {
	name := p.email()
	if !strings.Contains(name, "@") {
		name = ""
		for _, c := range p.sources {
			user, _ := c["preferred_username"].(string)
			name = cmp.Or(name, user)
		}
		name = fmt.Sprintf("%.40s@%s", strings.ReplaceAll(lower(cmp.Or(name, p.subject)), "@", "_"), issuer.Name)
	}
	return TokenName(name)
}

// TokenName returns an address in the characters and the length that a token's name can have.
func TokenName(address string) string {
	name := strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || '0' <= r && r <= '9' || strings.ContainsRune("@._-", r) {
			return r
		}
		return '_'
	}, lower(address))
	user, domain, _ := strings.Cut(name, "@")
	name = fmt.Sprintf("%.40s@%s", cmp.Or(strings.TrimLeft(user, "-"), "_"), domain) // a leading - would be a flag
	return name[:min(len(name), maxName)]
}

// matching returns the claims of the rules that apply.
func (p person) matching(issuer *fsmpb.Issuer) (matched []string) {
	for _, rule := range issuer.Rules {
		name, value, _ := strings.Cut(rule.Claim, "=")
		if slices.ContainsFunc(p.sources, func(c claims) bool { return c.has(name, value) }) {
			matched = append(matched, rule.Claim)
		}
	}
	return matched
}

// claimNames returns the names of the claims that have a rule.
func claimNames(issuer *fsmpb.Issuer) (names []string) {
	for _, rule := range issuer.Rules {
		if name, _, _ := strings.Cut(rule.Claim, "="); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// missing returns the claims that have a rule, and that the provider has not sent.
func (p person) missing(issuer *fsmpb.Issuer) []string {
	return slices.DeleteFunc(claimNames(issuer), func(name string) bool { return p.lookup(name) != nil })
}

func (p person) lookup(name string) any {
	for _, c := range p.sources {
		if value := c.lookup(name); value != nil {
			return value
		}
	}
	return nil
}

// mismatch explains why no rule applies. It shows the person's own values, and not those of the rules.
func (p person) mismatch(issuer *fsmpb.Issuer) string {
	var causes []string
	for _, name := range claimNames(issuer) {
		switch value := p.lookup(name); {
		case value == nil:
			causes = append(causes, "the provider has not sent the claim "+name+", which may need a scope (taskraft issuer set --scopes)")
		case name == "email" && p.email() == "":
			causes = append(causes, "the email address is not verified")
		default:
			text, _ := json.Marshal(value) // it was decoded from JSON
			causes = append(causes, fmt.Sprintf("no rule matches %s=%.300s", name, text))
		}
	}
	return cmp.Or(strings.Join(causes, "; "), "the issuer has no rules: add one with taskraft issuer allow "+issuer.Name)
}
