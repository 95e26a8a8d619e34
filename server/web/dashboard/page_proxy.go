package dashboard

import (
	"net"
	"net/http"
	"strings"
)

// relativeRoot returns the relative path from a page to the parent of /ui/. All links are relative
// to it, so that they work under whatever path prefix a proxy serves the dashboard.
func relativeRoot(r *http.Request) string {
	return strings.Repeat("../", max(strings.Count(r.URL.EscapedPath(), "/")-1, 0))
}

// redirect sends the browser to another page, with a URL that is relative like all links.
func redirect(w http.ResponseWriter, r *http.Request, path string) {
	w.Header().Set("Location", relativeRoot(r)+strings.TrimPrefix(path, "/"))
	w.WriteHeader(http.StatusSeeOther)
}

// isSecureContext reports whether the browser has loaded the page over TLS or from loopback.
// Otherwise the browser ignores some security headers, and logs an error in its console.
func isSecureContext(r *http.Request) bool {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	ip := net.ParseIP(strings.Trim(host, "[]"))
	loopback := strings.EqualFold(host, "localhost") || (ip != nil && ip.IsLoopback())
	return (r.TLS != nil && !isProxied(r)) || (loopback && !isProxied(r)) || strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https")
}

// urlScheme returns the scheme for URLs of the other masters, which use TLS if this master does.
func urlScheme(r *http.Request) string {
	if r.TLS != nil {
		return "https://"
	}
	return "http://"
}

// isProxied reports whether a request came through a proxy. The proxy then handles failover, and
// the browser may be unable to reach any master directly.
func isProxied(r *http.Request) bool {
	for _, h := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Prefix", "Via"} {
		if r.Header.Get(h) != "" {
			return true
		}
	}
	return false
}
