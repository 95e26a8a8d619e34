package web

import (
	"cmp"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// originChecker prevents cross-site request forgery, by checking that a browser's request comes
// from one of this master's own pages. Without TLS, the Origin header is all that a browser sends
// about that page.
type originChecker struct {
	sameOriginCheck http.CrossOriginProtection
	proxyNames      []string               // the host names under which proxies expose this master
	isKnownName     func(host string) bool // accepts proxyNames and the master's other names
}

// isAllowed reports whether a request is read-only, does not come from a browser, or comes from a
// page of this master. A WebSocket upgrade is checked like a POST: it uses GET but can change
// state, and browsers let any page open a WebSocket.
func (c *originChecker) isAllowed(r *http.Request) bool {
	if len(r.Header["Upgrade"]) > 0 {
		post := *r
		post.Method, r = http.MethodPost, &post
	}
	return c.sameOriginCheck.Check(r) == nil || (r.Header.Get("Sec-Fetch-Site") == "" && c.isProxiedOrigin(r))
}

// isProxiedOrigin reports whether the Origin is an address under which a proxy exposes this master,
// although the Host header differs. This is safe because pages of other origins cannot set the
// X-Forwarded headers, and because an attacker's name that resolves to the proxy is not a known
// name.
func (c *originChecker) isProxiedOrigin(r *http.Request) bool {
	origin, err := url.Parse(r.Header.Get("Origin"))
	if err != nil || origin.Host == "" {
		return false
	}
	forwardedHost := firstHeaderValue(r, "X-Forwarded-Host")
	scheme := firstHeaderValue(r, "X-Forwarded-Proto")
	switch {
	case scheme != "" && !strings.EqualFold(scheme, origin.Scheme):
		return false
	case forwardedHost == "": // without X-Forwarded-Host, accept a configured name on the default port
		return origin.Port() == "" && slices.ContainsFunc(c.proxyNames, func(name string) bool { return strings.EqualFold(name, origin.Hostname()) })
	}
	known := net.ParseIP(origin.Hostname()) != nil || c.isKnownName(origin.Hostname())
	return known && canonicalHostPort(&url.URL{Scheme: origin.Scheme, Host: forwardedHost}) == canonicalHostPort(origin)
}

// firstHeaderValue returns the first element of a comma-separated header, which comes from the
// proxy nearest to the browser.
func firstHeaderValue(r *http.Request, header string) string {
	value, _, _ := strings.Cut(r.Header.Get(header), ",")
	return strings.TrimSpace(value)
}

// canonicalHostPort returns the lower-case host and the port of u, which defaults to the scheme's
// port.
func canonicalHostPort(u *url.URL) string {
	defaultPort := map[string]string{"http": "80", "https": "443"}[u.Scheme]
	return net.JoinHostPort(strings.ToLower(u.Hostname()), cmp.Or(u.Port(), defaultPort))
}
