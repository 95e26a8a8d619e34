package web_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/taskraft/taskraft/sso/ssotest"
)

type auditLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *auditLog) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *auditLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// company is a cluster with the issuer corp, whose group mail may operate the queue mail.
type company struct {
	*keyed
	idp *ssotest.Provider
}

var adaClaims = ssotest.Claims{"sub": "u1", "email": "Ada@example.com", "email_verified": true, "groups": []string{"staff", "mail"}}

func adaWith(changes ssotest.Claims) ssotest.Claims {
	all := maps.Clone(adaClaims)
	maps.Copy(all, changes)
	return all
}

func startCompany(t *testing.T, masters int) *company {
	c := &company{startKeyed(t, masters), ssotest.Start(t)}
	c.admin("PATCH", "/v1/issuers/corp", fmt.Sprintf(
		`{"url": %q, "provider_ca": %q, "client_id": "dashboard", "audience": "taskraft", "redirect_url": "https://tasks.example/ui/login/callback"}`, c.idp.URL, c.idp.CA))
	c.admin("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail", "may": ["operate:mail"]}`)
	c.idp.SetUser(adaClaims, nil)
	return c
}

// admin makes a call with the cluster key, and waits until all masters have applied it.
func (c *company) admin(method, path, body string) string {
	c.t.Helper()
	answer := c.expect(200)(c.ask(c.root, c.masters[0], "", method, path, body))
	c.settle()
	return answer
}

func (c *company) settle() {
	for _, m := range c.masters {
		if err := m.node.CatchUp(c.t.Context()); err != nil {
			c.t.Fatal(err)
		}
	}
}

// expect returns a check of an answer's status and words, which returns the body.
func (c *company) expect(want int, words ...string) func(int, string) string {
	return func(status int, body string) string {
		c.t.Helper()
		if status != want || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(body, w) }) {
			c.t.Fatalf("got %d %s\nwant %d with %q", status, body, want, words)
		}
		return body
	}
}

func (c *company) whoami(m *master, bearer string) (int, string) {
	return c.ask(c.anybody, m, bearer, "GET", "/v1/whoami", "")
}

// cliToken signs the provider's present user in for the CLI.
func (c *company) cliToken() string {
	c.t.Helper()
	b := c.browser(c.masters[0])
	return regexp.MustCompile(`tktok1_\S+`).FindString(c.expect(200, "TASKRAFT_MASTERS=127.0.0.1:")(b.see(b.visitProvider("/ui/login/cli"))))
}

// visitProvider begins a sign-in, and returns the callback that the provider redirects to.
func (b *browser) visitProvider(to string) string {
	b.t.Helper()
	client := *b.client
	client.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.URL.Hostname() != "127.0.0.1" {
			return http.ErrUseLastResponse
		}
		return nil
	}
	resp := b.open(&client, b.at, "", "GET", "/ui/login/sso?issuer=corp&to="+url.QueryEscape(to), "")
	resp.Body.Close()
	callback, err := resp.Location()
	if err != nil {
		b.t.Fatalf("%s: %v", resp.Status, err)
	}
	return callback.RequestURI()
}

func (b *browser) signIn() (int, string) { return b.see(b.visitProvider("/ui/")) }
