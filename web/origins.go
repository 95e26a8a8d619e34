package web

import (
	"cmp"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// originChecker decides whether the page behind a request is one of this master's. Without
// TLS, a browser says nothing of that but the page's origin.
type originChecker struct {
	direct      http.CrossOriginProtection
	proxyNames  []string               // under which proxies show this master
	isKnownName func(host string) bool // those, and its other names
}

// isAllowed reports whether a request only reads, comes from no browser, or from a page of
// this master. A WebSocket opens with a GET but can change things, and browsers let any page open one.
func (c *originChecker) isAllowed(r *http.Request) bool {
	if len(r.Header["Upgrade"]) > 0 {
		post := *r
		post.Method, r = http.MethodPost, &post
	}
	return c.direct.Check(r) == nil || r.Header.Get("Sec-Fetch-Site") == "" && c.isProxiedOrigin(r)
}

// isProxiedOrigin accepts the origin under which a proxy shows this master, where Host has
// another one. Pages of other origins cannot set the headers that say so, and a foreign
// name that leads to the proxy is not known here.
func (c *originChecker) isProxiedOrigin(r *http.Request) bool {
	origin, err := url.Parse(r.Header.Get("Origin"))
	if err != nil || origin.Host == "" {
		return false
	}
	forwardedHost, scheme := firstHeaderValue(r, "X-Forwarded-Host"), firstHeaderValue(r, "X-Forwarded-Proto")
	switch {
	case scheme != "" && !strings.EqualFold(scheme, origin.Scheme):
		return false
	case forwardedHost == "": // the proxy says nothing: a name that is only this master's will do
		return origin.Port() == "" && slices.ContainsFunc(c.proxyNames, func(name string) bool { return strings.EqualFold(name, origin.Hostname()) })
	}
	known := net.ParseIP(origin.Hostname()) != nil || c.isKnownName(origin.Hostname())
	return known && canonicalHostPort(&url.URL{Scheme: origin.Scheme, Host: forwardedHost}) == canonicalHostPort(origin)
}

// firstHeaderValue is what the proxy nearest to the browser says.
func firstHeaderValue(r *http.Request, header string) string {
	value, _, _ := strings.Cut(r.Header.Get(header), ",")
	return strings.TrimSpace(value)
}

// canonicalHostPort is the host and port of a page.
func canonicalHostPort(u *url.URL) string {
	defaultPort := map[string]string{"http": "80", "https": "443"}[u.Scheme]
	return net.JoinHostPort(strings.ToLower(u.Hostname()), cmp.Or(u.Port(), defaultPort))
}
