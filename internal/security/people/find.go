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
	// WithoutAddress names the other people whose address is unknown. One of them may be the wanted person.
	WithoutAddress []string
}

// Find returns the token with a name. If the name is an address, Find also returns the token of every person who is
// known by it, verified or not.
func Find(all []*taskraftv1.Token, name string) (found Found) {
	address := LowerASCII(name)
	for _, t := range all {
		switch {
		case t.GetName() == name:
			found.Tokens = append(found.Tokens, t)
		case t.GetLoginTime() == nil || !strings.Contains(name, "@"):
		case isKnownAs(t, address):
			found.Tokens = append(found.Tokens, t)
		case len(t.GetAddresses()) == 0 && isNamedAtIssuer(t):
			found.WithoutAddress = append(found.WithoutAddress, t.GetName())
		}
	}
	if len(found.Tokens) == 1 && found.Tokens[0].GetName() == name && isNamedAtIssuer(found.Tokens[0]) {
		found.WithoutAddress = nil // the name was no address
	}
	return found
}

// MoveLast moves a token to the end, if it was found. Callers revoke their own token last, because that ends their call.
func (f Found) MoveLast(name string) {
	last := len(f.Tokens) - 1
	if i := slices.IndexFunc(f.Tokens, func(t *taskraftv1.Token) bool { return t.GetName() == name }); i >= 0 {
		f.Tokens[i], f.Tokens[last] = f.Tokens[last], f.Tokens[i]
	}
}

// DescribeUnchecked explains a WithoutAddress list that is not empty, in one line.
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
	// Sign-ins below feature level 6 record no address, but the name may come from one. Different addresses can give
	// the same name, so this is the last resort.
	names := []string{NameByAddress(address), NameAtIssuer(address, person.GetIssuer())}
	return slices.Contains(names, person.GetName()) || slices.Contains(names, withoutSuffix(person.GetName()))
}

// sameAddress is wider than a rule's comparison, because it only takes rights away. Entra ID writes a guest's address
// behind the name of its provider, as in live.com#ada@example.com.
func sameAddress(own, wanted string) bool {
	_, guest, _ := strings.Cut(own, "#")
	return strings.EqualFold(own, wanted) || strings.EqualFold(guest, wanted)
}

// isNamedAtIssuer reports whether a person's name has the form USERNAME@ISSUER.
func isNamedAtIssuer(person *taskraftv1.Token) bool {
	username, _, _ := strings.Cut(person.GetName(), "@")
	name := NameAtIssuer(username, person.GetIssuer())
	return name == person.GetName() || name == withoutSuffix(person.GetName())
}

// nameSuffixPattern is what the state machine adds to a name that is taken.
var nameSuffixPattern = regexp.MustCompile(`-[0-9]+$`)

func withoutSuffix(name string) string { return nameSuffixPattern.ReplaceAllString(name, "") }
