package auth

import (
	"errors"
	"net"
	"net/netip"
	"strings"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// CallCredentials holds the credentials that a call presents, and where it comes from.
type CallCredentials struct {
	Secure        bool           // the call arrived over TLS
	Who           trust.Identity // the identity that the peer proved in the TLS handshake
	Authorization []string       // the values of the Authorization header
	// Session is a browser's session cookie. If Forwarded is set, it is instead the value of
	// PassHeader, by which the forwarding master identifies the caller.
	Session string
	Addr    net.Addr // the caller's address
	// Forwarded means that another master has authenticated the call and forwarded it, together
	// with the caller's own bearer token if it has one.
	Forwarded bool
	// verified holds the result of an earlier verification of the call's JWT. If it is set, the JWT
	// is not verified again, so the call can continue after the JWT has expired. See
	// Call.OutliveJWT.
	verified *Caller
}

// AnonymousHeader marks a request that a master forwards for a caller without credentials. It
// grants no permissions.
const AnonymousHeader = "Taskraft-Stranger"

const (
	bearerScheme = "bearer"
	// tokenPrefix starts every Taskraft token. A bearer value without it may be meant for another
	// recipient, such as a proxy.
	tokenPrefix = "tktok1_"
)

var errTwoBearers = errors.New("two tokens")

// bearer returns the Taskraft token from the call's Authorization headers, or "" if there is none.
// It returns an error if there are several.
func (s *CallCredentials) bearer() (line string, err error) {
	for _, value := range s.Authorization {
		rest := parseBearerHeader(value)
		if !strings.HasPrefix(rest, tokenPrefix) {
			continue
		}
		if line != "" {
			return "", errTwoBearers
		}
		line = rest
	}
	return line, nil
}

// jwt returns the first bearer token that has the three parts of a signed JWT, or "" if there is
// none.
func (s *CallCredentials) jwt() string {
	for _, value := range s.Authorization {
		if rest := parseBearerHeader(value); strings.Count(rest, ".") == 2 {
			return rest
		}
	}
	return ""
}

// parseBearerHeader returns the credential in an Authorization header, or "" if its scheme is not
// Bearer.
func parseBearerHeader(header string) string {
	kind, rest, _ := strings.Cut(strings.TrimSpace(header), " ")
	if !strings.EqualFold(kind, bearerScheme) {
		return ""
	}
	return strings.TrimSpace(rest)
}

// addrIP returns the IP address of addr, which may or may not have a port. It returns the zero Addr
// if there is none.
func addrIP(addr net.Addr) netip.Addr {
	if addr == nil {
		return netip.Addr{}
	}
	text := addr.String()
	if host, _, err := net.SplitHostPort(text); err == nil {
		text = host
	}
	ip, err := netip.ParseAddr(strings.Trim(text, "[]"))
	if err != nil {
		return netip.Addr{}
	}
	return ip.Unmap().WithZone("")
}

// inPrefixes reports whether an address is in one of the prefixes, which may also be single
// addresses.
func inPrefixes(addr net.Addr, prefixes []string) bool {
	ip := addrIP(addr)
	for _, text := range prefixes {
		if p, err := netip.ParsePrefix(text); err == nil && p.Contains(ip) {
			return true
		}
		if one, err := netip.ParseAddr(text); err == nil && one.Unmap() == ip {
			return true
		}
	}
	return false
}
