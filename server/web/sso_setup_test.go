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

	"github.com/taskraft/taskraft/server/sso/ssotest"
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

// ssoCluster is a cluster with the issuer corp, whose group mail may operate the queue mail.
type ssoCluster struct {
	*keyedCluster
	idp *ssotest.Provider
}

var adaClaims = ssotest.Claims{"sub": "u1", "email": "Ada@example.com", "email_verified": true, "groups": []string{"staff", "mail"}}

func adaClaimsWith(changes ssotest.Claims) ssotest.Claims {
	all := maps.Clone(adaClaims)
	maps.Copy(all, changes)
	return all
}

func startSSOCluster(t *testing.T, masters int) *ssoCluster {
	c := &ssoCluster{startKeyedCluster(t, masters), ssotest.Start(t)}
	c.adminCall("PATCH", "/v1/issuers/corp", fmt.Sprintf(
		`{"url": %q, "provider_ca": %q, "client_id": "dashboard", "audience": "taskraft", "redirect_url": "https://tasks.example/ui/login/callback"}`, c.idp.URL, c.idp.CA))
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail", "may": ["operate:mail"]}`)
	c.idp.SetUser(adaClaims, nil)
	return c
}

// adminCall makes a call with the cluster key, and waits until all masters have applied it.
func (c *ssoCluster) adminCall(method, path, body string) string {
	c.t.Helper()
	respBody := c.expect(200)(c.request(c.rootClient, c.masters[0], "", method, path, body))
	c.catchUpAll()
	return respBody
}

func (c *ssoCluster) catchUpAll() {
	for _, m := range c.masters {
		if err := m.node.CatchUp(c.t.Context()); err != nil {
			c.t.Fatal(err)
		}
	}
}

// expect returns a function that checks a response's status, checks that its body contains all
// substrs, and returns the body.
func (c *ssoCluster) expect(want int, substrs ...string) func(int, string) string {
	return func(status int, body string) string {
		c.t.Helper()
		if status != want || slices.ContainsFunc(substrs, func(w string) bool { return !strings.Contains(body, w) }) {
			c.t.Fatalf("got %d %s\nwant %d with %q", status, body, want, substrs)
		}
		return body
	}
}

func (c *ssoCluster) whoami(m *testMaster, bearer string) (int, string) {
	return c.request(c.anonClient, m, bearer, "GET", "/v1/whoami", "")
}

// cliToken signs the provider's current user in for the CLI, and returns the token.
func (c *ssoCluster) cliToken() string {
	c.t.Helper()
	b := c.newBrowser(c.masters[0])
	return regexp.MustCompile(`tktok1_\S+`).FindString(c.expect(200, "TASKRAFT_MASTERS=127.0.0.1:")(b.getPage(b.visitProvider("/ui/login/cli"))))
}

// visitProvider starts a sign-in, and returns the path and query of the callback that the provider
// redirects to.
func (b *testBrowser) visitProvider(to string) string {
	b.t.Helper()
	client := *b.client
	client.CheckRedirect = func(r *http.Request, _ []*http.Request) error {
		if r.URL.Hostname() != "127.0.0.1" {
			return http.ErrUseLastResponse
		}
		return nil
	}
	resp := b.openRequest(&client, b.master, "", "GET", "/ui/login/sso?issuer=corp&to="+url.QueryEscape(to), "")
	resp.Body.Close()
	callback, err := resp.Location()
	if err != nil {
		b.t.Fatalf("%s: %v", resp.Status, err)
	}
	return callback.RequestURI()
}

func (b *testBrowser) signIn() (int, string) { return b.getPage(b.visitProvider("/ui/")) }
