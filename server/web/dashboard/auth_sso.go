package dashboard

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server/sso"
)

const (
	// flowCookie ties a sign-in to the browser that started it. It is SameSite=Lax, because the
	// callback comes from another site.
	flowCookie = "__Host-taskraft-sign-in"
	// cliLoginPath is the page that taskraft login --sso opens. A sign-in from that page shows a
	// token instead of setting a cookie.
	cliLoginPath = "/ui/login/cli"
	// maxReturnURLBytes limits the URL that a sign-in returns to, because providers limit the size
	// of the state parameter.
	maxReturnURLBytes = 512
	// signInCatchUpTimeout is how long a sign-in waits for a leader.
	signInCatchUpTimeout = 5 * time.Second
)

// signInLink is a link that starts a single sign-on with one issuer.
type signInLink struct{ Issuer, URL string }

// signInLinks returns a link for each issuer. A link points at the host of the issuer's callback,
// because the browser sends the flow's cookie only to the host that set it.
func (h *Handler) signInLinks(to string) (links []signInLink) {
	for _, i := range h.cfg.SignIn.Issuers() {
		query := url.Values{"issuer": {i.Name}, "to": {to}}
		links = append(links, signInLink{i.Name, strings.TrimSuffix(i.RedirectUrl, "callback") + "sso?" + query.Encode()})
	}
	return links
}

// publicURL returns the URL at which the users of an issuer reach the masters.
func (h *Handler) publicURL(issuer string) string {
	for _, i := range h.cfg.SignIn.Issuers() {
		if i.Name == issuer {
			return strings.TrimSuffix(i.RedirectUrl, "/ui/login/callback")
		}
	}
	return ""
}

func (h *Handler) serveCLILoginForm(w http.ResponseWriter, r *http.Request) {
	h.awaitCatchUp(r.Context()) // so that the list of issuers is current
	h.showLogin(w, r, http.StatusOK, loginPage{To: cliLoginPath})
}

func (h *Handler) beginSignIn(w http.ResponseWriter, r *http.Request) {
	to := parseLocalURL(r.URL.Query().Get("to")).String()
	browser := rand.Text()
	if len(to) > maxReturnURLBytes {
		to = "/ui/"
	}
	if c, err := r.Cookie(flowCookie); err == nil && len(c.Value) == len(browser) {
		browser = c.Value
	}
	if !h.readyForSignIn(w, r) {
		return
	}
	provider, err := h.cfg.SignIn.Begin(r.URL.Query().Get("issuer"), browser, to, r.URL.Query().Has("prompt"))
	if err != nil {
		h.showSignInError(w, r, to, err)
		return
	}
	http.SetCookie(w, &http.Cookie{
		Name: flowCookie, Value: browser, Path: "/", MaxAge: int(sso.FlowTimeout / time.Second),
		Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
	w.Header().Set("Location", provider)
	w.WriteHeader(http.StatusSeeOther)
}

// finishSignIn handles the provider's callback. It responds with a page that navigates onward
// instead of a redirect. A redirected request would still count as coming from the provider's site,
// and so lack the SameSite=Strict session cookie.
func (h *Handler) finishSignIn(w http.ResponseWriter, r *http.Request) {
	if !h.readyForSignIn(w, r) {
		return
	}
	var browser, cookie string
	if c, err := r.Cookie(flowCookie); err == nil {
		browser = c.Value
	}
	var caller *auth.Caller
	login, err := h.cfg.SignIn.Finish(r.Context(), r.URL.Query(), browser, r.RemoteAddr)
	if err == nil {
		cookie, caller, err = h.logins.SignIn(login.Secret, login.Until, remoteAddr(r))
	}
	if err == nil && login.To != cliLoginPath {
		err = h.cfg.Callers.Authorize(caller, rights.Watch, auth.AnyQueue)
	}
	if err != nil {
		h.showSignInError(w, r, login.To, err)
		return
	}
	h.cfg.Callers.AuditLogin(caller, r.RemoteAddr)
	page := loginPage{Done: "You are signed in as " + caller.Token.Name + ".", Warning: login.Warning}
	if login.To == cliLoginPath {
		var masters []string
		for _, m := range h.members.get(r.Context(), h.cfg.Node) {
			if m.GRPC != "" {
				masters = append(masters, m.GRPC)
			}
		}
		page.Paste = "TASKRAFT_TOKEN=" + login.Token + "\nTASKRAFT_MASTERS=" + strings.Join(masters, ",")
		page.Public = h.publicURL(caller.Token.Issuer)
	} else {
		page.Onward = strings.TrimPrefix(login.To, "/")
		http.SetCookie(w, h.sessionCookie(cookie, login.Until))
	}
	h.showLogin(w, r, http.StatusOK, page)
}

// readyForSignIn reports whether the request uses TLS and this master has caught up. If not, it
// responds with an error. A master that is behind might apply outdated rules.
func (h *Handler) readyForSignIn(w http.ResponseWriter, r *http.Request) bool {
	ctx, cancel := context.WithTimeout(r.Context(), signInCatchUpTimeout)
	defer cancel()
	switch {
	case r.TLS == nil:
		h.showSignInError(w, r, "", &auth.Rejection{Reason: reason.TLSOnly, Message: "single sign-on requires TLS, also between a proxy and the masters"})
	case h.cfg.Node.CatchUp(ctx) != nil:
		// Make the browser reload the page. That is safe, because the provider's single-use
		// authorization code has not been redeemed yet.
		w.Header().Set("Refresh", "2")
		h.showLogin(w, r, http.StatusServiceUnavailable, loginPage{To: "/ui/", Why: "This master cannot reach a leader. The page will try again."})
	default:
		return true
	}
	return false
}

func (h *Handler) showSignInError(w http.ResponseWriter, r *http.Request, to string, err error) {
	h.cfg.Callers.AuditRejection(r.Method+" "+r.URL.Path, r.RemoteAddr, err)
	status := authErrorStatus(err)
	page := loginPage{To: parseLocalURL(to).String(), Why: err.Error()}
	switch rejection, ok := errors.AsType[*auth.Rejection](err); {
	case !ok:
		h.cfg.Logger.Error("sign-in failed", "err", err)
		status = http.StatusInternalServerError
		page.Why = "The sign-in failed. The log of the master " + h.cfg.Name + " has the cause."
	case rejection.Reason == reason.ProviderFailed:
		status = http.StatusFailedDependency // not 502, because proxies would replace that page
	case rejection.Reason == reason.TokenRefused, rejection.Reason == reason.TokenExpired:
		status = http.StatusUnauthorized
	}
	h.showLogin(w, r, status, page)
}
