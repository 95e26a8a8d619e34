package dashboard

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// The outcome of a form travels in the parameter "done" of the page that follows. It therefore survives a
// reload, and any master can show it. A signature keeps a crafted link from putting a text or a button
// onto a page.

const (
	outcomeTTL = 10 * time.Minute
	// maxUndoBytes keeps the URL within the limits of reverse proxies. A larger undo is not offered. The limit
	// suffices for a page of selected tasks, or for a filter of maxUndoFilterBytes.
	maxUndoBytes       = 3072
	maxUndoFilterBytes = 1024
)

// outcome is the message after a form has taken effect.
type outcome struct {
	Text string `json:"t"`
	// IsPartial is set if the action has done less than its preview has shown.
	IsPartial bool `json:"p,omitzero"`
	// Undo has the fields of the form that restores the earlier state, if there is one.
	Undo    url.Values `json:"u,omitzero"`
	Expires int64      `json:"e"` // Unix time
}

// showOutcome redirects to the page that follows a form, which shows o and the state at the log index.
func (h *Handler) showOutcome(w http.ResponseWriter, r *http.Request, f *form, page string, index uint64, o outcome) {
	if f.isRepeat {
		o.Text += " The form was sent more than once, and has taken effect once."
	}
	if len(o.Undo.Encode()) > maxUndoBytes {
		o.Undo = nil
	}
	o.Expires = time.Now().Add(outcomeTTL).Unix()
	data, _ := json.Marshal(o) // cannot fail for this type
	text := base64.RawURLEncoding.EncodeToString(data)
	page, fragment, hasFragment := strings.Cut(page, "#")
	page = withParam(withParam(page, "done", text+"."+h.signOutcome(text)), "after", strconv.FormatUint(index, 10))
	if hasFragment {
		page += "#" + fragment
	}
	redirect(w, r, page)
}

// parseOutcome returns the outcome in a page's parameter "done". It returns nil unless a master of this
// cluster has written it, within outcomeTTL.
func (h *Handler) parseOutcome(param string) *outcome {
	text, signature, _ := strings.Cut(param, ".")
	if signature == "" || !hmac.Equal([]byte(signature), []byte(h.signOutcome(text))) {
		return nil
	}
	var o outcome
	data, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || json.Unmarshal(data, &o) != nil || time.Now().Unix() > o.Expires {
		return nil
	}
	return &o
}

// signOutcome returns the signature of an encoded outcome, or "" if the cluster key is unusable. Without a
// cluster key, only those who can read the cluster's id can sign, and they have full access anyway.
func (h *Handler) signOutcome(text string) string {
	secret, err := h.cfg.Callers.SigningSecret("outcome 1")
	if err != nil {
		return ""
	}
	mac := hmac.New(sha256.New, append(secret, h.cfg.Node.ClusterID()...))
	mac.Write([]byte(text))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil)[:16])
}

// withParam appends a query parameter to a URL.
func withParam(page, name, value string) string {
	sep := "?"
	if strings.Contains(page, "?") {
		sep = "&"
	}
	return page + sep + name + "=" + url.QueryEscape(value)
}

// parseLocalURL parses the URL of a dashboard page. For any other URL it returns the overview,
// which prevents open redirects.
func parseLocalURL(s string) *url.URL {
	u, err := url.Parse(s)
	if err != nil || u.Host != "" || u.Scheme != "" || !strings.HasPrefix(u.Path, "/ui/") {
		return &url.URL{Path: "/ui/"}
	}
	return &url.URL{Path: u.Path, RawQuery: u.RawQuery}
}

// returnURL returns the dashboard URL to return to after an action, without the parameters of an
// earlier action's message.
func returnURL(s string) string {
	u := parseLocalURL(s)
	q := u.Query()
	for _, name := range []string{"done", "lost", "after"} {
		q.Del(name)
	}
	return (&url.URL{Path: u.Path, RawQuery: q.Encode()}).String()
}
