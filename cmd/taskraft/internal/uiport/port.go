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

// Port is the loopback port. Serve serves it.
type Port struct {
	listener net.Listener
	masters  *MasterTransport
	proxy    *httputil.ReverseProxy
	below    string // the path of everything, between slashes
	cookie   string
	out      chan struct{} // closed when the browser logs out
	logOut   func()

	mu   sync.Mutex
	code string // "": it was used
}

// Listen opens a port to some masters on loopback.
func Listen(ctx context.Context, masters *MasterTransport) (*Port, error) {
	var c net.ListenConfig
	l, err := c.Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &Port{listener: l, masters: masters, below: "/" + rand.Text() + "/", cookie: rand.Text(), code: rand.Text(), out: make(chan struct{})}
	p.logOut = sync.OnceFunc(func() { close(p.out) })
	p.proxy = &httputil.ReverseProxy{
		Transport: masters, FlushInterval: -1, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = "http", "masters", "localhost" // a name that each of them has
			r.SetXForwarded()                                                             // so the page leaves it to us to find another master
			r.Out.Header.Set(auth.UIHeader, "1")
			// Whether the page may ask was decided here, and who it is the connection proves.
			for _, h := range []string{"Authorization", "Cookie", "Origin", "Referer", "Sec-Fetch-Site", "Sec-Fetch-Mode", "Sec-Fetch-Dest"} {
				r.Out.Header.Del(h)
			}
		},
		ErrorHandler: noMaster,
	}
	return p, nil
}

// LoginURL is what lets a browser in, once.
func (p *Port) LoginURL() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return "http://" + p.listener.Addr().String() + p.below + "?code=" + p.code
}

// Serve answers until ctx ends or the browser logs out, and closes the port. It then returns nil.
func (p *Port) Serve(ctx context.Context) error {
	s := &http.Server{
		Handler: p, ReadHeaderTimeout: 5 * time.Second, ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0),
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(p.listener) }()
	select {
	case err := <-served:
		return err
	case <-p.out:
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = s.Shutdown(ctx) // the last answer may get there; open pages do not end by themselves
	case <-ctx.Done():
	}
	err := s.Close()
	if ended := <-served; !errors.Is(ended, http.ErrServerClosed) {
		err = errors.Join(err, ended)
	}
	return err
}

// ServeHTTP implements http.Handler.
func (p *Port) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path, below := strings.CutPrefix(r.URL.Path, p.below)
	var origins http.CrossOriginProtection
	switch {
	case !below || r.Host != p.listener.Addr().String():
		show(w, http.StatusNotFound, "Page not found.")
	case path == "" && p.use(r.URL.Query().Get("code")):
		http.SetCookie(w, &http.Cookie{Name: cookieName, Value: p.cookie, Path: p.below, HttpOnly: true, SameSite: http.SameSiteStrictMode})
		// A redirect would still count as coming from the file, and have no cookie.
		w.Header().Set("Refresh", "0; url="+p.below+"ui/")
		show(w, http.StatusOK, "The dashboard opens.")
	case !p.knows(r):
		show(w, http.StatusForbidden, "This port belongs to the browser that taskraft ui opened, and its code has been used. Run taskraft ui again for another browser.")
	case origins.Check(r) != nil:
		show(w, http.StatusForbidden, "Cross-origin requests are not allowed.")
	case path == "":
		http.Redirect(w, r, p.below+"ui/", http.StatusSeeOther)
	case path == "ui/logout" && r.Method == http.MethodPost:
		http.SetCookie(w, &http.Cookie{Name: cookieName, Path: p.below, MaxAge: -1})
		show(w, http.StatusOK, "You are logged out, and taskraft ui has exited.")
		p.logOut()
	default:
		// The server closes the body when the response starts. The transport may read it once more after that, to
		// see its end, and an error would cut the response short. This reader remembers the end.
		r.Body = http.MaxBytesReader(w, r.Body, math.MaxInt64)
		http.StripPrefix(strings.TrimSuffix(p.below, "/"), p.proxy).ServeHTTP(w, r)
	}
}

// use takes the code, once.
func (p *Port) use(code string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.code == "" || subtle.ConstantTimeCompare([]byte(code), []byte(p.code)) == 0 {
		return false
	}
	p.code = ""
	return true
}

func (p *Port) knows(r *http.Request) bool {
	c, err := r.Cookie(cookieName)
	return err == nil && subtle.ConstantTimeCompare([]byte(c.Value), []byte(p.cookie)) == 1
}

// noMaster answers when no master does. Pages try again by themselves.
func noMaster(w http.ResponseWriter, _ *http.Request, err error) {
	w.Header().Set("Refresh", "2")
	show(w, http.StatusBadGateway, "No master is responding: "+err.Error())
}

func show(w http.ResponseWriter, status int, text string) {
	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'")
	h.Set("Cache-Control", "no-store")
	h.Set("Referrer-Policy", "no-referrer")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, page(text, "")) // the browser is gone: the error is of no use
}

// page is a sentence for people.
func page(text, head string) string {
	return fmt.Sprintf(`<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1"><meta name="color-scheme" content="light dark">%s
<title>Taskraft</title><style>body { font: 1.1rem/1.5 system-ui, sans-serif; display: grid; place-items: center; min-height: 90vh; padding: 1rem }</style>
<main>%s</main></html>
`, head, html.EscapeString(text))
}
