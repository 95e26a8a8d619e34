package dashboard

import (
	"net"
	"net/http"
	"strings"
)

// relativeRoot is the way from a page to where /ui/ begins. Links are relative to it, so that
// they stay below whatever path a proxy shows the dashboard under.
func relativeRoot(r *http.Request) string {
	return strings.Repeat("../", max(strings.Count(r.URL.EscapedPath(), "/")-1, 0))
}

// redirect sends the browser to another page, by a link of the same kind.
func redirect(w http.ResponseWriter, r *http.Request, path string) {
	w.Header().Set("Location", relativeRoot(r)+strings.TrimPrefix(path, "/"))
	w.WriteHeader(http.StatusSeeOther)
}

// isSecureContext reports whether the browser has the page over TLS or loopback. Elsewhere it
// ignores some headers, with an error in its console.
func isSecureContext(r *http.Request) bool {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = r.Host
	}
	ip := net.ParseIP(strings.Trim(host, "[]"))
	loopback := strings.EqualFold(host, "localhost") || ip != nil && ip.IsLoopback()
	return r.TLS != nil && !isProxied(r) || loopback && !isProxied(r) || strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https")
}

// urlScheme is how the addresses of the other masters begin: they speak TLS if this one does.
func urlScheme(r *http.Request) string {
	if r.TLS != nil {
		return "https://"
	}
	return "http://"
}

// isProxied reports whether the browser sees a proxy. The proxy finds another master when
// this one is lost; the browser may not reach any.
func isProxied(r *http.Request) bool {
	for _, h := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Prefix", "Via"} {
		if r.Header.Get(h) != "" {
			return true
		}
	}
	return false
}
