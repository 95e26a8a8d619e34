package auth

import (
	"errors"
	"net"
	"net/netip"
	"strings"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// CallCredentials is what a call shows of who makes it.
type CallCredentials struct {
	Secure        bool           // it came over TLS
	Who           trust.Identity // what the other side of the connection has proved
	Authorization []string       // values of the header of that name
	Session       string         // of a browser, or if Forwarded a Pass
	Addr          net.Addr       // where the caller is
	// Forwarded means that another master has let the call in and passes it on, with the
	// caller's own bearer if it has one.
	Forwarded bool
	// verified is the workload of a call whose JWT is not verified again; see Call.OutliveJWT.
	verified *Caller
}

// AnonymousHeader is in what a master passes on for a caller who has proved nothing. Nobody gets more
// by it.
const AnonymousHeader = "Taskraft-Stranger"

const (
	bearerScheme = "bearer"
	tokenPrefix  = "tktok1_" // of tokens; other headers are for others, such as a proxy
)

var errTwoBearers = errors.New("two tokens")

// bearer returns the line of the token that a call brings in its header, "" if there is none.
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

// jwt returns the first bearer token that has the three parts of a signed JWT, "" if there is none.
func (s *CallCredentials) jwt() string {
	for _, value := range s.Authorization {
		if rest := parseBearerHeader(value); strings.Count(rest, ".") == 2 {
			return rest
		}
	}
	return ""
}

// parseBearerHeader returns the credential of an Authorization header, "" if it has another scheme.
func parseBearerHeader(header string) string {
	kind, rest, _ := strings.Cut(strings.TrimSpace(header), " ")
	if !strings.EqualFold(kind, bearerScheme) {
		return ""
	}
	return strings.TrimSpace(rest)
}

// addrIP returns the IP address of an address with a port or without; the zero one if there is none.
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

// inPrefixes reports whether an address is in one of these prefixes, which may be single addresses.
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
