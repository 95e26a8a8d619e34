package uiport

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"html"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/rpc/auth"
)

const cookieName = "taskraft-ui"

// Port is a loopback HTTP proxy to the dashboard, for a single browser. Create it with Listen, and
// then call Serve.
type Port struct {
	listener   net.Listener
	masters    *MasterTransport
	proxy      *httputil.ReverseProxy
	pathPrefix string // the random prefix of all paths, with a slash at each end
	cookie     string
	loggedOut  chan struct{} // closed when the browser logs out
	logOut     func()

	mu   sync.Mutex
	code string // the one-time login code; "" once it has been used
}

// Listen opens a loopback port that proxies to masters.
func Listen(ctx context.Context, masters *MasterTransport) (*Port, error) {
	var c net.ListenConfig
	l, err := c.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &Port{listener: l, masters: masters, pathPrefix: "/" + rand.Text() + "/", cookie: rand.Text(), code: rand.Text(), loggedOut: make(chan struct{})}
	p.logOut = sync.OnceFunc(func() { close(p.loggedOut) })
	p.proxy = &httputil.ReverseProxy{
		Transport: masters, FlushInterval: -1, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			// Send "localhost" as the Host header, because every master accepts that name. The
			// transport chooses the actual master.
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = "masters"
			r.Out.Host = "localhost"
			r.SetXForwarded() // tells the dashboard to leave failover to this proxy
			r.Out.Header.Set(auth.UIHeader, "1")
			// ServeHTTP has already checked the cookie and the origin, and the connection to the
			// master proves the user's identity.
			for _, h := range []string{"Authorization", "Cookie", "Origin", "Referer", "Sec-Fetch-Site", "Sec-Fetch-Mode", "Sec-Fetch-Dest"} {
				r.Out.Header.Del(h)
			}
		},
		ErrorHandler: handleProxyError,
	}
	return p, nil
}

// LoginURL returns the URL that lets one browser in. It works only once.
func (p *Port) LoginURL() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return "http://" + p.listener.Addr().String() + p.pathPrefix + "?code=" + p.code
}

// Serve handles requests until ctx is done or the browser logs out. It then closes the port and
// returns nil.
func (p *Port) Serve(ctx context.Context) error {
	s := &http.Server{
		Handler: p, ReadHeaderTimeout: 5 * time.Second, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0),
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(p.listener) }()
	select {
	case err := <-served:
		return err
	case <-p.loggedOut:
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		// let the last response arrive; the timeout is needed because open pages keep their
		// requests open
		_ = s.Shutdown(ctx)
	case <-ctx.Done():
	}
	err := s.Close()
	if serveErr := <-served; !errors.Is(serveErr, http.ErrServerClosed) {
		err = errors.Join(err, serveErr)
	}
	return err
}

// ServeHTTP implements http.Handler.
func (p *Port) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path, hasPrefix := strings.CutPrefix(r.URL.Path, p.pathPrefix)
	var origins http.CrossOriginProtection
	switch {
	case !hasPrefix || r.Host != p.listener.Addr().String():
		writeMessage(w, http.StatusNotFound, "Page not found.")
	case path == "" && p.redeemCode(r.URL.Query().Get("code")):
		http.SetCookie(w, &http.Cookie{Name: cookieName, Value: p.cookie, Path: p.pathPrefix, HttpOnly: true, SameSite: http.SameSiteStrictMode})
		// An HTTP redirect would still count as coming from the file, so the browser would not send
		// the SameSite cookie.
		w.Header().Set("Refresh", "0; url="+p.pathPrefix+"ui/")
		writeMessage(w, http.StatusOK, "The dashboard opens.")
	case !p.hasValidCookie(r):
		writeMessage(w, http.StatusForbidden, "This port belongs to the browser that taskraft ui opened, and its code has been used. Run taskraft ui again for another browser.")
	case origins.Check(r) != nil:
		writeMessage(w, http.StatusForbidden, "Cross-origin requests are not allowed.")
	case path == "":
		http.Redirect(w, r, p.pathPrefix+"ui/", http.StatusSeeOther)
	case path == "ui/logout" && r.Method == http.MethodPost:
		http.SetCookie(w, &http.Cookie{Name: cookieName, Path: p.pathPrefix, MaxAge: -1})
		writeMessage(w, http.StatusOK, "You are logged out, and taskraft ui has exited.")
		p.logOut()
	default:
		// The server closes the body when the response starts. The transport may read the body once
		// more after that, to see its EOF, and an error would cut the response short.
		// MaxBytesReader remembers the EOF.
		r.Body = http.MaxBytesReader(w, r.Body, math.MaxInt64)
		http.StripPrefix(strings.TrimSuffix(p.pathPrefix, "/"), p.proxy).ServeHTTP(w, r)
	}
}

// redeemCode reports whether code is the login code, and if so invalidates that code.
func (p *Port) redeemCode(code string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.code == "" || subtle.ConstantTimeCompare([]byte(code), []byte(p.code)) == 0 {
		return false
	}
	p.code = ""
	return true
}

func (p *Port) hasValidCookie(r *http.Request) bool {
	c, err := r.Cookie(cookieName)
	return err == nil && subtle.ConstantTimeCompare([]byte(c.Value), []byte(p.cookie)) == 1
}

// handleProxyError responds when no master does. The Refresh header makes the browser retry.
func handleProxyError(w http.ResponseWriter, _ *http.Request, err error) {
	w.Header().Set("Refresh", "2")
	writeMessage(w, http.StatusBadGateway, "No master is responding: "+err.Error())
}

func writeMessage(w http.ResponseWriter, status int, text string) {
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'")
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, messagePage(text, "")) // an error means that the browser has disconnected
}

// messagePage returns an HTML page that shows text. head is additional markup for the page's head.
func messagePage(text, head string) string {
	return fmt.Sprintf(`<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1"><meta name="color-scheme" content="light dark">%s
<title>Taskraft</title><style>body { font: 1.1rem/1.5 system-ui, sans-serif; display: grid; place-items: center; min-height: 90vh; padding: 1rem }</style>
<main>%s</main></html>
`, head, html.EscapeString(text))
}
