package people

import (
	"cmp"
	"fmt"
	"strings"
)

// maxNameBytes limits the length of a token name that is derived for a user. A token's name can
// have 64 bytes, and the rest is left for a numeric suffix in case the name is taken.
const maxNameBytes = 59

// UsernameClaims are the claims with a username, which is often an email address too. Version 1.0
// of Entra ID's tokens has only the last two.
var UsernameClaims = []string{"preferred_username", "upn", "unique_name"}

// LowerASCII converts only ASCII letters to lower case. Unicode's rules would make different
// addresses equal, for example through the Kelvin sign.
func LowerASCII(s string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, s)
}

// NameByAddress converts an email address to the characters and the length that a token's name
// allows. The result always contains an @, which the names of other tokens cannot contain.
func NameByAddress(address string) string {
	name := strings.Map(func(r rune) rune {
		if ('a' <= r && r <= 'z') || ('0' <= r && r <= '9') || strings.ContainsRune("@._-", r) {
			return r
		}
		return '_'
	}, LowerASCII(address))
	user, domain, _ := strings.Cut(name, "@")
	name = fmt.Sprintf("%.40s@%s", cmp.Or(strings.TrimLeft(user, "-"), "_"), domain) // a leading - would be parsed as a flag
	return name[:min(len(name), maxNameBytes)]
}

// NameAtIssuer returns the token name for a user without a trusted address. The name ends in the
// issuer's name, so that a user cannot impersonate another by choosing a username.
func NameAtIssuer(username, issuer string) string {
	return NameByAddress(fmt.Sprintf("%.40s@%s", strings.ReplaceAll(username, "@", "_"), issuer))
}
