package people

import (
	"cmp"
	"fmt"
	"strings"
)

// maxNameBytes leaves room for a suffix within the 64 bytes of a token's name.
const maxNameBytes = 59

// UsernameClaims often hold an address too. Version 1.0 of Entra ID's tokens has only the last two.
var UsernameClaims = []string{"preferred_username", "upn", "unique_name"}

// LowerASCII changes only ASCII letters. Unicode's rules would make different addresses equal, by the Kelvin sign for example.
func LowerASCII(s string) string {
	return strings.Map(func(r rune) rune {
		if 'A' <= r && r <= 'Z' {
			return r + 'a' - 'A'
		}
		return r
	}, s)
}

// NameByAddress returns an address in the characters and the length that a token's name can have. The name always has
// an @, which the names of other tokens cannot have.
func NameByAddress(address string) string {
	name := strings.Map(func(r rune) rune {
		if ('a' <= r && r <= 'z') || ('0' <= r && r <= '9') || strings.ContainsRune("@._-", r) {
			return r
		}
		return '_'
	}, LowerASCII(address))
	user, domain, _ := strings.Cut(name, "@")
	name = fmt.Sprintf("%.40s@%s", cmp.Or(strings.TrimLeft(user, "-"), "_"), domain) // a leading - would be a flag
	return name[:min(len(name), maxNameBytes)]
}

// NameAtIssuer returns the name of a person without a trusted address. It ends in the issuer's name, so that nobody
// can pose as somebody else by choosing a username.
func NameAtIssuer(username, issuer string) string {
	return NameByAddress(fmt.Sprintf("%.40s@%s", strings.ReplaceAll(username, "@", "_"), issuer))
}
