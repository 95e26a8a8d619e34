package dashboard

import (
	"bytes"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server/web/problem"
)

// loginPage is the page for unauthenticated users. It reveals nothing about the cluster.
type loginPage struct {
	Root, Static string
	To           string // the page that the user requested
	// Master is this master's address, for the command that prints a login code. It is "" behind a
	// proxy.
	Master string
	Why    string // why access was denied
	Done   string
	// Warning describes a failure of the identity provider during a successful sign-in. If it is
	// set, the page does not redirect automatically.
	Warning string
	Form    bool // the page has a field for entering a login code
	CLI     bool // the sign-in is for taskraft login
	SignIn  []signInLink
	// HasTicket means that the browser comes from a lost master, and has a login ticket in the URL's
	// fragment. The page then logs in automatically, and offers no other login.
	HasTicket bool
	// After a sign-in, Onward is set for a dashboard user, and Paste for a command-line user.
	Onward string // the URL that the browser is redirected to
	// Paste has the token and the masters' addresses, which the user pastes into `taskraft login`.
	Paste string
	// Public is the masters' public URL, which the page shows together with Paste.
	Public string
}

// AskToLogIn responds with the login page to a request that was rejected with p.
func (h *Handler) AskToLogIn(w http.ResponseWriter, r *http.Request, p problem.Problem) {
	h.setSecurityHeaders(w, r)
	v := loginPage{To: "/ui/", Why: p.Detail}
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		v.To = r.URL.RequestURI()
	}
	// The browser has sent no credential, which is normal before a login, so show no error.
	if p.Reason == reason.NoClusterKey {
		v.Why = ""
	}
	if p.Status == http.StatusServiceUnavailable && r.Method == http.MethodGet {
		// This master cannot check the login at the moment, and it may be valid. Make the browser
		// reload the page.
		w.Header().Set("Refresh", "2")
	}
	h.showLogin(w, r, p.Status, v)
}

func (h *Handler) showLogin(w http.ResponseWriter, r *http.Request, status int, v loginPage) {
	v.Root, v.Static = relativeRoot(r), "ui/static/"+staticAssets.version
	// Offer no login to a browser behind the local proxy `taskraft ui`, because such a browser
	// cannot log in by itself.
	if v.To != "" && !v.HasTicket && r.Header.Get(auth.UIHeader) == "" {
		v.Form = v.To != cliLoginPath
		v.CLI = v.To == cliLoginPath
		v.SignIn = h.signInLinks(v.To)
	}
	if !isProxied(r) {
		v.Master = r.Host
	}
	var buf bytes.Buffer
	if err := templates["login"]().ExecuteTemplate(&buf, "login.html", v); err != nil {
		h.cfg.Logger.Error("failed to render page", "page", "login", "err", err)
		http.Error(w, "internal error: see the master's log", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(buf.Bytes()) // fails only if the browser has disconnected
}

func (h *Handler) serveLoginForm(w http.ResponseWriter, r *http.Request) {
	if caller := auth.FromContext(r.Context()); caller != nil && caller.IsAnonymous() && len(h.cfg.SignIn.Issuers()) == 0 { // the cluster requires no login
		redirect(w, r, "/ui/")
		return
	}
	v := loginPage{To: parseLocalURL(r.URL.Query().Get("to")).String(), HasTicket: r.URL.Query().Has("ticket")}
	if r.URL.Query().Has("out") {
		v.Done = "You are logged out."
	}
	h.showLogin(w, r, http.StatusOK, v)
}

// handleLogin gives a browser a session cookie. In exchange, the browser posts a login code that
// the user has entered, or a login ticket that another master has issued to it for failover.
func (h *Handler) handleLogin(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 8<<10)
	if err := r.ParseForm(); err != nil {
		h.showLogin(w, r, http.StatusBadRequest, loginPage{To: "/ui/", Why: "Invalid form data: " + err.Error()})
		return
	}
	to := parseLocalURL(r.PostForm.Get("to")).String()
	cookie, caller, expiry, err := h.logins.LogIn(r.Context(), r.PostForm.Get("code"), remoteAddr(r))
	if err == nil {
		err = h.cfg.Callers.Authorize(caller, rights.Watch, auth.AnyQueue)
	}
	if err != nil {
		h.cfg.Callers.AuditRejection(r.Method+" "+r.URL.Path, r.RemoteAddr, err)
		h.showLogin(w, r, authErrorStatus(err), loginPage{To: to, Why: err.Error()})
		return
	}
	h.cfg.Callers.AuditLogin(caller, r.RemoteAddr)
	http.SetCookie(w, h.sessionCookie(cookie, expiry))
	redirect(w, r, to)
}

// handleLogout ends the browser's session on all masters, and deletes its cookie.
func (h *Handler) handleLogout(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, h.sessionCookie("", time.Unix(1, 0)))
	if cookie, err := r.Cookie(auth.SessionCookie(h.cfg.Node.ClusterID())); err == nil {
		h.cfg.Callers.LogOut(r.Context(), cookie.Value)
	}
	if err := h.cfg.SignIn.LogOut(r.Context(), auth.FromContext(r.Context()), r.RemoteAddr); err != nil {
		h.showLogin(w, r, http.StatusServiceUnavailable, loginPage{
			To: "/ui/", Why: "You are logged out. The cluster has no leader, so your token lists this login until it expires.",
		})
		return
	}
	redirect(w, r, "/ui/login?out")
}

func (h *Handler) sessionCookie(value string, expiry time.Time) *http.Cookie {
	return &http.Cookie{
		Name: auth.SessionCookie(h.cfg.Node.ClusterID()), Value: value, Path: "/", Expires: expiry,
		Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	}
}

// handleLoginCode issues a login code for taskraft ui --code.
func (h *Handler) handleLoginCode(w http.ResponseWriter, r *http.Request) {
	caller := auth.FromContext(r.Context())
	err := h.cfg.Callers.Authorize(caller, rights.Watch, auth.AnyQueue)
	var code string
	if err == nil {
		code, err = h.logins.Code(caller)
	}
	if err != nil {
		p := problem.Problem{Status: authErrorStatus(err), Detail: err.Error()}
		if rejection, ok := errors.AsType[*auth.Rejection](err); ok {
			p.Reason = rejection.Reason
		}
		problem.Write(w, p)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]string{"code": code}) // fails only if the client has disconnected
}

// authErrorStatus returns the HTTP status for an authentication error.
func authErrorStatus(err error) int {
	if auth.IsTemporary(err) {
		return http.StatusServiceUnavailable
	}
	return http.StatusForbidden
}

// remoteAddr returns the client address of a request, or nil if it cannot be parsed.
func remoteAddr(r *http.Request) net.Addr {
	at, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return nil
	}
	return net.TCPAddrFromAddrPort(at)
}
