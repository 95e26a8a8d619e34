package people

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Found is the result of Find.
type Found struct {
	Tokens []*taskraftv1.Token
	// WithoutAddress lists the token names of the other users whose email address is unknown. Any
	// of them may be the user that Find was asked for.
	WithoutAddress []string
}

// Find returns the token with the given name. If the name is an email address, Find also returns
// the token of every user who is known by that address, verified or not.
func Find(all []*taskraftv1.Token, name string) (found Found) {
	address := LowerASCII(name)
	for _, t := range all {
		switch {
		case t.GetName() == name:
			found.Tokens = append(found.Tokens, t)
		case t.GetLoginTime() == nil || !strings.Contains(name, "@"):
		case isKnownAs(t, address):
			found.Tokens = append(found.Tokens, t)
		case len(t.GetAddresses()) == 0 && hasUsernameAtIssuerName(t):
			found.WithoutAddress = append(found.WithoutAddress, t.GetName())
		}
	}
	if len(found.Tokens) == 1 && found.Tokens[0].GetName() == name && hasUsernameAtIssuerName(found.Tokens[0]) {
		found.WithoutAddress = nil // the name was not an email address
	}
	return found
}

// MoveLast moves the named token to the end, if it was found. Callers revoke their own token last,
// because revoking it cuts off their access.
func (f Found) MoveLast(name string) {
	last := len(f.Tokens) - 1
	if i := slices.IndexFunc(f.Tokens, func(t *taskraftv1.Token) bool { return t.GetName() == name }); i >= 0 {
		f.Tokens[i], f.Tokens[last] = f.Tokens[last], f.Tokens[i]
	}
}

// DescribeUnchecked returns a one-line warning that lists the users who could not be matched,
// because their email address is unknown. names is [Found.WithoutAddress], and must not be empty.
func DescribeUnchecked(names []string) string {
	const maxNames = 10
	list := strings.Join(names[:min(len(names), maxNames)], " ")
	if len(names) > maxNames {
		list += fmt.Sprintf(" and %d more", len(names)-maxNames)
	}
	return "these people have no recorded address, so check them by name: " + list
}

func isKnownAs(person *taskraftv1.Token, address string) bool {
	if person.GetName() == address || sameAddress(person.GetSubject(), address) {
		return true
	}
	if recorded := person.GetAddresses(); len(recorded) > 0 {
		return slices.ContainsFunc(recorded, func(own string) bool { return sameAddress(own, address) })
	}
	// A sign-in below feature level 6 records no email address, but the token's name may be derived
	// from the address. Comparing names is the last resort, because different addresses can yield
	// the same name.
	names := []string{NameByAddress(address), NameAtIssuer(address, person.GetIssuer())}
	return slices.Contains(names, person.GetName()) || slices.Contains(names, trimNumericSuffix(person.GetName()))
}

// sameAddress reports whether a user's own email address matches the wanted one. It ignores case,
// and the prefix that Entra ID adds to a guest's address, as in live.com#ada@example.com. This is
// looser than the rules that grant roles at sign-in, which is safe because it is used only to
// revoke permissions.
func sameAddress(own, wanted string) bool {
	_, guest, _ := strings.Cut(own, "#")
	return strings.EqualFold(own, wanted) || strings.EqualFold(guest, wanted)
}

// hasUsernameAtIssuerName reports whether a user's token name has the form USERNAME@ISSUER.
func hasUsernameAtIssuerName(person *taskraftv1.Token) bool {
	username, _, _ := strings.Cut(person.GetName(), "@")
	name := NameAtIssuer(username, person.GetIssuer())
	return name == person.GetName() || name == trimNumericSuffix(person.GetName())
}

// nameSuffixPattern matches the suffix that the state machine adds to a name that is already taken.
var nameSuffixPattern = regexp.MustCompile(`-[0-9]+$`)

func trimNumericSuffix(name string) string { return nameSuffixPattern.ReplaceAllString(name, "") }
