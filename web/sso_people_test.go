package web_test

import (
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/sso/ssotest"
)

func TestSignInThroughFailover(t *testing.T) {
	c := startCompany(t, 3)
	c.make("/v1/tasks", `{"queue": "mail"}`, "id")
	c.make("/v1/tasks", `{"queue": "payroll"}`, "id")
	first, b := c.masters[0], c.browser(c.masters[0])
	c.expect(401, `href="https://tasks.example/ui/login/sso?issuer=corp&amp;to=%2Fui%2Fqueues"`)(b.see("/ui/queues"))
	callback, otherTab := b.visitProvider("/ui/queues"), b.visitProvider("https://elsewhere.example/ui/x")

	first.stop()
	c.masters = c.masters[1:]
	c.settle()
	c.idp.Rotate(false)
	b.at = c.masters[0]
	c.expect(200, `content="0; url=ui/queues"`)(b.see(callback))
	b.at = c.masters[1]
	c.expect(200, `content="0; url=ui/"`)(b.see(otherTab))
	if page := c.expect(200, "ada@example.com", "queues/mail")(b.see("/ui/queues")); strings.Contains(page, "payroll") {
		t.Errorf("another team's queue is shown: %s", page)
	}
	c.expect(200, "paused")(b.send("/ui/do", url.Values{"verb": {"queue.pause"}, "target": {"mail"}, "back": {"/ui/queues"}}))
	c.settle()
	c.expect(200, "client:ada@example.com/", "ada@example.com signed in with groups=mail")(200, c.admin("GET", "/v1/events", ""))
	c.expect(200, `subject=u1 claims="[groups=mail]" by="token ada@example.com"`)(200, b.at.audit.String())
	c.expect(200, "groups=mail", "Last sign-in")(c.ask(c.root, b.at, "", "GET", "/ui/tokens/ada@example.com", ""))

	callback = b.visitProvider("/ui/")
	c.idp.Down.Store(true)
	b.at = runConfigured(t, first.cfg)
	c.masters = append(c.masters, b.at)
	c.settle()
	c.expect(424, "503")(b.see(callback))
	c.expect(200, "ada@example.com")(b.see("/ui/queues"))
	c.admin("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail"}`)
	c.expect(401, "sign in again")(b.see("/ui/queues"))
}

func TestRejectedSignIns(t *testing.T) {
	c := startCompany(t, 1)
	c.admin("POST", "/v1/issuers/corp:allow", `{"claim": "email=boss@example.com", "may": ["admin"]}`)
	b := c.browser(c.masters[0])
	type claims = ssotest.Claims
	for _, tt := range []struct {
		idToken, userInfo claims
		status            int
		want              string
	}{
		{claims{"iss": "https://other.example"}, nil, 401, "different provider"},
		{claims{"aud": "other"}, nil, 401, "audience"},
		{claims{"aud": []string{"dashboard", "other"}}, nil, 401, "(azp)"},
		{claims{"azp": "other"}, nil, 401, "(azp)"},
		{claims{"azp": []string{"dashboard"}}, nil, 401, "(azp)"},
		{claims{"nonce": "other"}, nil, 401, "(nonce)"},
		{claims{"nonce": nil}, nil, 401, "(nonce)"},
		{claims{"iat": nil}, nil, 401, "(iat)"},
		{claims{"sub": nil}, nil, 401, "(sub)"},
		{claims{"exp": 1}, nil, 401, "expired"},
		{claims{"groups": nil}, nil, 403, "has not sent the claim groups"},
		{claims{"groups": []string{"/mail", "mailer"}}, nil, 403, "no rule matches groups=[&#34;/mail"},
		{claims{"groups": nil, "email": "boss@example.com", "email_verified": false}, nil, 403, "not verified"},
		{claims{"groups": nil}, claims{"sub": "u1", "email": "boss@example.com"}, 403, "no rule matches email"},
		{claims{"groups": nil}, claims{"sub": "u2", "groups": "mail"}, 424, "another subject"},
	} {
		c.idp.SetUser(adaWith(tt.idToken), tt.userInfo)
		c.expect(tt.status, tt.want)(b.signIn())
	}
	c.idp.SetUser(adaClaims, nil)
	callback := b.visitProvider("/ui/")
	c.expect(401, "another browser")(c.browser(b.at).see(callback))
	c.expect(401, "not started here")(b.see(strings.Replace(callback, "state=", "state=AAAA", 1)))
	c.expect(401, "another provider")(b.see(strings.Replace(callback, "iss=", "iss=x", 1)))
	c.expect(401, "access_denied &lt;b&gt;")(b.see(callback + "&error=access_denied&error_description=%3Cb%3E"))
	if tokens := c.admin("GET", "/v1/tokens", ""); strings.Contains(tokens, "corp") {
		t.Errorf("a rejected sign-in has created a token: %s", tokens)
	}
	if log := b.at.audit.String(); !strings.Contains(log, "different provider") || strings.Contains(log, "eyJ") {
		t.Errorf("want the reason and no JWT in the audit log: %s", log)
	}
	c.idp.SetUser(claims{"sub": "u1"}, adaClaims)
	c.expect(200, "signed in as ada@example.com")(b.see(callback))
	c.expect(401, "already used")(b.see(callback))
}

func TestSignInShowsAWarning(t *testing.T) {
	c := startCompany(t, 1)
	c.admin("POST", "/v1/issuers/corp:allow", `{"claim": "roles=staff", "may": ["admin"]}`)
	c.idp.SetUser(adaWith(ssotest.Claims{"groups": nil, "hasgroups": true, "roles": "staff"}), nil)
	c.expect(200, "You may lack some roles: the provider has sent only a reference")(c.browser(c.masters[0]).signIn())
}

func TestHowLoginsEnd(t *testing.T) {
	c := startCompany(t, 1)
	m := c.masters[0]
	ends := func(how func()) {
		t.Helper()
		c.idp.SetUser(adaClaims, nil)
		c.admin("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail", "may": ["watch"]}`)
		token := c.cliToken()
		stream := c.open(c.anybody, m, token, "GET", "/v1/events:watch", "")
		defer stream.Body.Close()
		how()
		if said, _ := io.ReadAll(stream.Body); !strings.Contains(string(said), "TOKEN_REFUSED") {
			t.Errorf("the stream ended with %s", said)
		}
		c.expect(401)(c.whoami(m, token))
	}
	ends(func() { c.admin("DELETE", "/v1/tokens/ada@example.com", "") })
	ends(func() { c.admin("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail"}`) })
	ends(func() {
		c.idp.SetUser(adaWith(ssotest.Claims{"groups": "staff"}), nil)
		c.expect(403)(c.browser(m).signIn())
	})

	c.idp.SetUser(adaClaims, nil)
	b, copied, cli := c.browser(m), c.browser(m), c.cliToken()
	c.expect(200)(b.signIn())
	site := &url.URL{Scheme: "https", Host: m.addr}
	copied.client.Jar.SetCookies(site, b.client.Jar.Cookies(site))
	c.expect(200)(copied.see("/ui/"))
	c.expect(200, "logged out")(b.send("/ui/logout", nil))
	c.expect(401)(copied.see("/ui/"))
	c.expect(200, "expire_time")(c.whoami(m, cli))

	c.admin("PATCH", "/v1/issuers/corp", `{"login_for": "2s"}`)
	ends(func() {})
	c.admin("PATCH", "/v1/issuers/corp", `{"login_for": "3600s"}`)
	ends(func() { c.admin("DELETE", "/v1/issuers/corp", "") })
}

func TestPersonIsTheSubject(t *testing.T) {
	c := startCompany(t, 1)
	m := c.masters[0]
	c.admin("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail", "may": ["submit:mail"]}`)
	c.expect(403, "taskraft issuer allow corp")(c.browser(m).signIn()) // only the dashboard needs watch
	c.expect(201)(c.ask(c.anybody, m, c.cliToken(), "POST", "/v1/tasks", `{"queue": "mail"}`))

	c.idp.SetUser(adaWith(ssotest.Claims{"email": "lovelace@example.com"}), nil)
	renamed := c.cliToken()
	c.admin("PATCH", "/v1/tokens/ada@example.com", `{"rate": 5}`)
	c.expect(200)(c.ask(c.anybody, m, renamed, "GET", "/v1/tasks/1", ""))

	c.idp.SetUser(adaWith(ssotest.Claims{"sub": "u2"}), nil)
	namesake := c.cliToken()
	c.expect(200, `"ada@example.com-2"`)(c.whoami(m, namesake))
	c.expect(403)(c.ask(c.anybody, m, namesake, "GET", "/v1/tasks/1", ""))

	c.expect(400, "come from the issuer")(c.ask(c.root, m, "", "PATCH", "/v1/tokens/ada@example.com", `{"may": ["admin"]}`))
	c.expect(400, "no secret")(c.ask(c.root, m, "", "POST", "/v1/tokens/ada@example.com:renew", `{}`))
	c.expect(401, "no workload token")(c.whoami(m, c.idp.Sign(adaClaims)))
}

func TestSchedulesNameTheirOwner(t *testing.T) {
	c := startCompany(t, 1)
	m := c.masters[0]
	c.admin("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail", "may": ["submit:mail"]}`)
	const create = `{"name": "%s", "spec": {"cron": "@yearly", "task": {"queue": "mail"}}}`
	if _, body := c.ask(c.root, m, "", "POST", "/v1/schedules", fmt.Sprintf(create, "by-key")); strings.Contains(body, `"owner_removed":true`) {
		t.Errorf("a schedule of the cluster key: %s", body)
	}
	c.ask(c.anybody, m, c.cliToken(), "POST", "/v1/schedules", fmt.Sprintf(create, "digest"))
	shows := func(inJSON, onPage string) {
		t.Helper()
		for path, want := range map[string]string{"/v1/schedules": inJSON, "/v1/schedules/digest": inJSON, "/ui/schedules": onPage} {
			c.expect(200, want)(c.ask(c.root, m, "", "GET", path, ""))
		}
	}
	shows(`"owner":"ada@example.com"`, "<dd>ada@example.com")
	c.admin("DELETE", "/v1/tokens/ada@example.com", "")
	c.cliToken() // a new token of that name
	shows(`"owner_removed":true`, "a token that was removed")
}
