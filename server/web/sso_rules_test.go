package web_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/server/sso/ssotest"
)

func TestIssuerRuleWildcards(t *testing.T) {
	c := startSSOCluster(t, 1)
	m := c.masters[0]

	// A rule and a subject in the form in which feature level 5 stores them.
	known, _ := m.node.Tokens()
	old := proto.CloneOf(known.Issuer("corp"))
	old.Rules = []*fsmpb.IssuerRule{{Claim: "groups=ma*", Rights: []string{"watch"}}}
	for _, cmd := range []*fsmpb.Command{
		{Kind: &fsmpb.Command_SetIssuer{SetIssuer: old}},
		{Kind: &fsmpb.Command_SetToken{SetToken: &fsmpb.SetToken{Name: "old", Rights: []string{"watch"}, Issuer: "corp", Subject: "job-*"}}},
	} {
		if _, _, err := m.node.Propose(t.Context(), cmd); err != nil {
			t.Fatal(err)
		}
	}
	c.adminCall("PATCH", "/v1/issuers/corp", `{}`)
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=other-*", "may": ["watch"]}`)
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=ma*", "may": ["admin"]}`)
	c.adminCall("POST", "/v1/tokens", `{"name": "old", "may": ["watch"], "issuer": "corp", "subject": "job-*"}`)
	c.adminCall("PATCH", "/v1/tokens/old", `{"may": ["admin"]}`)
	job := c.idp.Sign(ssotest.Claims{"sub": "job-1"})
	c.expect(403, "no rule matches")(c.newBrowser(m).signIn())
	c.expect(401, "no workload token")(c.whoami(m, job))
	c.expect(200, `"old"`)(c.whoami(m, c.idp.Sign(ssotest.Claims{"sub": "job-*"})))

	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=ma*"}`)
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=ma*", "may": ["watch"]}`)
	c.expect(200, "signed in")(c.newBrowser(m).signIn())
	c.adminCall("POST", "/v1/tokens", `{"name": "jobs", "may": ["watch"], "issuer": "corp", "subject": "job-*"}`)
	c.adminCall("PATCH", "/v1/tokens/jobs", `{"rate": 5}`)
	c.expect(200, `"jobs"`)(c.whoami(m, job))

	stream := c.openRequest(c.anonClient, m, job, "GET", "/v1/events:watch", "")
	defer stream.Body.Close()
	c.adminCall("POST", "/v1/tokens", `{"name": "first", "may": ["watch"], "issuer": "corp", "subject": "job-1"}`)
	if body, _ := io.ReadAll(stream.Body); !strings.Contains(string(body), "another token was bound") {
		t.Errorf("the stream ended with %s", body)
	}
	c.expect(200, `"first"`)(c.whoami(m, job))

	for claim, want := range map[string]int{
		"email=*@example.com": 200, "email=ops-*@*.example.com": 200,
		"email=*": 400, "email=*example.com": 400, "email=*@*example.com": 400, "email=*@example.*": 400, "email=*@*.com": 400, "upn=ada@*": 400, "gr*=a": 400,
		"upn=*example.com": 400, "email=*@*.co.uk": 400, "email=*@*.example.co.uk": 200, "preferred_username=ops-*": 200,
	} {
		c.expect(want)(c.request(c.rootClient, m, "", "POST", "/v1/issuers/corp:allow", fmt.Sprintf(`{"claim": %q, "may": ["watch"]}`, claim)))
	}
	c.expect(400, "matches everybody")(c.request(c.rootClient, m, "", "POST", "/v1/tokens", `{"name": "all", "may": ["watch"], "issuer": "corp", "subject": "*"}`))
}

func TestRemoveUsersByEmailAddress(t *testing.T) {
	c := startSSOCluster(t, 1)
	m := c.masters[0]
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "groups=mail", "may": ["admin"]}`)
	signIn := func(subject string, changes ssotest.Claims) string {
		changes["sub"] = subject
		c.idp.SetUser(adaClaimsWith(changes), nil)
		return c.cliToken()
	}
	unverified := signIn("a", ssotest.Claims{"email_verified": nil})
	noEmail := signIn("b", ssotest.Claims{"email": nil})
	signIn("c", ssotest.Claims{})
	c.expect(200, `"removed":["ada@example.com"]`)(200, c.adminCall("DELETE", "/v1/tokens/ada@example.com?exact=true", ""))
	verified := signIn("c", ssotest.Claims{})
	c.expect(200, "ada@example.com")(c.request(c.rootClient, m, "", "GET", "/ui/tokens/a@corp", ""))

	// The caller is one of the two users that it removes.
	status, body := c.request(c.anonClient, m, unverified, "DELETE", "/v1/tokens/Ada@example.com", "")
	c.expect(200, `"removed":["ada@example.com","a@corp"]`, `"without_address":["b@corp"]`)(status, strings.ReplaceAll(body, " ", ""))
	c.expect(401)(c.whoami(m, unverified))
	c.expect(401)(c.whoami(m, verified))
	c.expect(404, "check them by name: b@corp")(c.request(c.anonClient, m, noEmail, "DELETE", "/v1/tokens/ada@example.com", ""))
}

func TestUnverifiedEmailNeedsTheSetting(t *testing.T) {
	c := startSSOCluster(t, 1)
	c.adminCall("POST", "/v1/issuers/corp:allow", `{"claim": "email=*@example.com", "may": ["watch"]}`)
	c.idp.SetUser(ssotest.Claims{"sub": "u1", "email": "ada@example.com"}, nil)
	c.expect(403, "--allow-unverified-email")(c.newBrowser(c.masters[0]).signIn())
	c.adminCall("PATCH", "/v1/issuers/corp", `{"allow_unverified_email": true}`)
	token := c.cliToken()
	c.adminCall("PATCH", "/v1/issuers/corp", `{}`)
	c.expect(200)(c.whoami(c.masters[0], token))
	c.adminCall("PATCH", "/v1/issuers/corp", `{"allow_unverified_email": false}`)
	c.expect(401)(c.whoami(c.masters[0], token))
}

func TestAlarmForUnknownKeys(t *testing.T) {
	c := startSSOCluster(t, 1)
	m := c.masters[0]
	c.adminCall("PATCH", "/v1/issuers/corp", fmt.Sprintf(`{"keys": %q}`, c.idp.Keys()))
	c.adminCall("POST", "/v1/tokens", `{"name": "mailer", "may": ["watch"], "issuer": "corp", "subject": "pod"}`)
	c.idp.Rotate(true)
	pod := c.idp.Sign(ssotest.Claims{"sub": "pod"})
	c.expect(401, "known key")(c.whoami(m, pod))
	if s := m.node.Status(); !slices.Contains(s.Alarms, cluster.AlarmUnknownKey) || !slices.Equal(s.UnknownKeyIssuers, []string{"corp"}) {
		t.Errorf("got the alarms %v for %v", s.Alarms, s.UnknownKeyIssuers)
	}
	c.expect(200)(c.request(c.anonClient, m, "", "GET", "/readyz", ""))
	c.adminCall("PATCH", "/v1/issuers/corp", `{"keys": ""}`)
	c.expect(200)(c.whoami(m, pod))
	if got := m.node.Status().Alarms; slices.Contains(got, cluster.AlarmUnknownKey) {
		t.Errorf("got the alarms %v with the new key", got)
	}
}
