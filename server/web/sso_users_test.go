package web_test

import (
	"fmt"
	"io"
	"net/url"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/server/sso/ssotest"
)

func TestSignInThroughFailover(t *testing.T) {
	c := startSSOCluster(t, 3)
	c.postAsRoot("/v1/tasks", `{"queue": "mail"}`, "id")
	c.postAsRoot("/v1/tasks", `{"queue": "payroll"}`, "id")
	first, b := c.masters[0], c.newBrowser(c.masters[0])
	c.expect(401, `href="https://tasks.example/ui/login/sso?issuer=corp&amp;to=%2Fui%2Fqueues"`)(b.getPage("/ui/queues"))
	callback := b.visitProvider("/ui/queues")
	otherTab := b.visitProvider("https://elsewhere.example/ui/x")

	first.stop()
	c.masters = c.masters[1:]
	c.catchUpAll()
	c.idp.Rotate(false)
	b.master = c.masters[0]
	c.expect(200, `content="0; url=ui/queues"`)(b.getPage(callback))
	b.master = c.masters[1]
	c.expect(200, `content="0; url=ui/"`)(b.getPage(otherTab))
	if page := c.expect(200, "ada@example.com", "queues/mail")(b.getPage("/ui/queues")); strings.Contains(page, "payroll") {
		t.Errorf("another team's queue is shown: %s", page)
	}
	c.expect(200, "paused")(b.postForm("/ui/do", url.Values{"verb": {"queue.pause"}, "target": {"mail"}, "back": {"/ui/queues"}}))
	c.catchUpAll()
	c.expect(200, "client:ada@example.com/", "ada@example.com signed in with groups=mail")(200, c.adminCall("GET", "/v1/events", ""))
	c.expect(200, `subject=u1 claims="[groups=mail]" by="token ada@example.com"`)(200, b.master.audit.String())
	c.expect(200, "groups=mail", "Last sign-in")(c.request(c.rootClient, b.master, "", "GET", "/ui/tokens/ada@example.com", ""))

	callback = b.visitProvider("/ui/")
	c.idp.Down.Store(true)
	b.master = runMasterWithConfig(t, first.cfg)
	c.masters = append(c.masters, b.master)
	c.catchUpAll()
	c.expect(424, "503")(b.getPage(callback))
	c.expect(200, "ada@example.com")(b.getPage("/ui/queues"))
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail"}`)
	c.expect(401, "sign in again")(b.getPage("/ui/queues"))
}

func TestRejectedSignIns(t *testing.T) {
	c := startSSOCluster(t, 1)
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "email=boss@example.com", "may": ["admin"]}`)
	b := c.newBrowser(c.masters[0])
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
		c.idp.SetUser(adaClaimsWith(tt.idToken), tt.userInfo)
		c.expect(tt.status, tt.want)(b.signIn())
	}
	c.idp.SetUser(adaClaims, nil)
	callback := b.visitProvider("/ui/")
	c.expect(401, "another browser")(c.newBrowser(b.master).getPage(callback))
	c.expect(401, "not started here")(b.getPage(strings.Replace(callback, "state=", "state=AAAA", 1)))
	c.expect(401, "another provider")(b.getPage(strings.Replace(callback, "iss=", "iss=x", 1)))
	c.expect(401, "access_denied &lt;b&gt;")(b.getPage(callback + "&error=access_denied&error_description=%3Cb%3E"))
	if tokens := c.adminCall("GET", "/v1/tokens", ""); strings.Contains(tokens, "corp") {
		t.Errorf("a rejected sign-in has created a token: %s", tokens)
	}
	if log := b.master.audit.String(); !strings.Contains(log, "different provider") || strings.Contains(log, "eyJ") {
		t.Errorf("want the reason and no JWT in the audit log: %s", log)
	}
	c.idp.SetUser(claims{"sub": "u1"}, adaClaims)
	c.expect(200, "signed in as ada@example.com")(b.getPage(callback))
	c.expect(401, "already used")(b.getPage(callback))
}

func TestSignInShowsAWarning(t *testing.T) {
	c := startSSOCluster(t, 1)
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "roles=staff", "may": ["admin"]}`)
	c.idp.SetUser(adaClaimsWith(ssotest.Claims{"groups": nil, "hasgroups": true, "roles": "staff"}), nil)
	c.expect(200, "You may lack some roles: the provider has sent only a reference")(c.newBrowser(c.masters[0]).signIn())
}

func TestLoginsAreRevokedOrExpire(t *testing.T) {
	c := startSSOCluster(t, 1)
	m := c.masters[0]
	wantRevokedBy := func(action func()) {
		t.Helper()
		c.idp.SetUser(adaClaims, nil)
		c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail", "may": ["watch"]}`)
		token := c.cliToken()
		stream := c.openRequest(c.anonClient, m, token, "GET", "/v1/events:watch", "")
		defer stream.Body.Close()
		action()
		if body, _ := io.ReadAll(stream.Body); !strings.Contains(string(body), "TOKEN_REFUSED") {
			t.Errorf("the stream ended with %s", body)
		}
		c.expect(401)(c.whoami(m, token))
	}
	wantRevokedBy(func() { c.adminCall("DELETE", "/v1/tokens/ada@example.com", "") })
	wantRevokedBy(func() { c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail"}`) })
	wantRevokedBy(func() {
		c.idp.SetUser(adaClaimsWith(ssotest.Claims{"groups": "staff"}), nil)
		c.expect(403)(c.newBrowser(m).signIn())
	})

	c.idp.SetUser(adaClaims, nil)
	b := c.newBrowser(m)
	copied := c.newBrowser(m)
	cli := c.cliToken()
	c.expect(200)(b.signIn())
	site := &url.URL{Scheme: "https", Host: m.addr}
	copied.client.Jar.SetCookies(site, b.client.Jar.Cookies(site))
	c.expect(200)(copied.getPage("/ui/"))
	c.expect(200, "logged out")(b.postForm("/ui/logout", nil))
	c.expect(401)(copied.getPage("/ui/"))
	c.expect(200, "expire_time")(c.whoami(m, cli))

	c.adminCall("PATCH", "/v1/issuers/corp", `{"login_for": "2s"}`)
	wantRevokedBy(func() {})
	c.adminCall("PATCH", "/v1/issuers/corp", `{"login_for": "3600s"}`)
	wantRevokedBy(func() { c.adminCall("DELETE", "/v1/issuers/corp", "") })
}

func TestUserIsIdentifiedBySubject(t *testing.T) {
	c := startSSOCluster(t, 1)
	m := c.masters[0]
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail", "may": ["submit:mail"]}`)
	c.expect(403, "taskraft issuer allow corp")(c.newBrowser(m).signIn()) // only the dashboard requires the watch role
	c.expect(201)(c.request(c.anonClient, m, c.cliToken(), "POST", "/v1/tasks", `{"queue": "mail"}`))

	c.idp.SetUser(adaClaimsWith(ssotest.Claims{"email": "lovelace@example.com"}), nil)
	renamed := c.cliToken()
	c.adminCall("PATCH", "/v1/tokens/ada@example.com", `{"rate": 5}`)
	c.expect(200)(c.request(c.anonClient, m, renamed, "GET", "/v1/tasks/1", ""))

	c.idp.SetUser(adaClaimsWith(ssotest.Claims{"sub": "u2"}), nil)
	namesake := c.cliToken()
	c.expect(200, `"ada@example.com-2"`)(c.whoami(m, namesake))
	c.expect(403)(c.request(c.anonClient, m, namesake, "GET", "/v1/tasks/1", ""))

	c.expect(400, "come from the issuer")(c.request(c.rootClient, m, "", "PATCH", "/v1/tokens/ada@example.com", `{"may": ["admin"]}`))
	c.expect(400, "no secret")(c.request(c.rootClient, m, "", "POST", "/v1/tokens/ada@example.com:renew", `{}`))
	c.expect(401, "no workload token")(c.whoami(m, c.idp.Sign(adaClaims)))
}

func TestSchedulesNameTheirOwner(t *testing.T) {
	c := startSSOCluster(t, 1)
	m := c.masters[0]
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail", "may": ["submit:mail"]}`)
	const create = `{"name": "%s", "spec": {"cron": "@yearly", "task": {"queue": "mail"}}}`
	if _, body := c.request(c.rootClient, m, "", "POST", "/v1/schedules", fmt.Sprintf(create, "by-key")); strings.Contains(body, `"owner_removed":true`) {
		t.Errorf("a schedule of the cluster key: %s", body)
	}
	c.request(c.anonClient, m, c.cliToken(), "POST", "/v1/schedules", fmt.Sprintf(create, "digest"))
	shows := func(inJSON, onPage string) {
		t.Helper()
		for path, want := range map[string]string{"/v1/schedules": inJSON, "/v1/schedules/digest": inJSON, "/ui/schedules": onPage} {
			c.expect(200, want)(c.request(c.rootClient, m, "", "GET", path, ""))
		}
	}
	shows(`"owner":"ada@example.com"`, "<dd>ada@example.com")
	c.adminCall("DELETE", "/v1/tokens/ada@example.com", "")
	c.cliToken() // creates a new token with the same name
	shows(`"owner_removed":true`, "a token that was revoked")
}
