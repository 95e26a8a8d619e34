package web_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/server/sso/ssotest"
)

func TestWorkloadJWTsAuthenticate(t *testing.T) {
	c := startSSOCluster(t, 3)
	c.adminCall("POST", "/v1/tokens", `{"name": "mailer", "may": ["submit:mail", "watch"], "issuer": "corp", "subject": "pod"}`)
	pod, follower := ssotest.Claims{"sub": "pod"}, c.masters[1]
	before, _ := follower.node.Tokens()
	for _, m := range c.masters { // each request has a new JWT
		c.expect(201)(c.request(c.anonClient, m, c.idp.Sign(pod), "POST", "/v1/tasks", `{"queue": "mail"}`))
		c.expect(403, "mailer may")(c.request(c.anonClient, m, c.idp.Sign(pod), "POST", "/v1/tasks", `{"queue": "payroll"}`))
	}
	if after, _ := follower.node.Tokens(); after != before {
		t.Error("new JWTs have changed the replicated tokens")
	}
	c.expect(403, "browser session")(c.request(c.anonClient, follower, c.idp.Sign(pod), "POST", "/ui/code", ""))
	follower.wantProblem(follower.call("GET", "/v1/whoami", "", "Authorization", "Bearer "+c.idp.Sign(pod)), 401, "TOKEN_EXPOSED", "plaintext")

	wrong := c.idp.Sign(pod, ssotest.Claims{"aud": "vault"})
	c.expect(401, "TOKEN_REFUSED")(c.whoami(follower, wrong))
	if log := follower.audit.String(); !strings.Contains(log, "vault") || strings.Contains(log, "eyJ") {
		t.Errorf("want the reason and no JWT in the audit log: %s", log)
	}

	// A JWT that a proxy adds is ignored if the caller has another credential.
	b := c.newBrowser(follower)
	c.expect(200)(b.signIn())
	c.expect(200, "ada@")(c.request(b.client, follower, wrong, "GET", "/v1/whoami", ""))
	c.expect(200, "admin")(c.request(c.rootClient, follower, wrong, "GET", "/v1/whoami", ""))

	_, body := c.request(c.anonClient, follower, c.idp.Sign(pod, ssotest.Claims{"exp": time.Now().Unix() - 58}), "GET", "/v1/events:watch", "")
	c.expect(200, "TOKEN_EXPIRED")(200, body)

	old := c.idp.Sign(pod)
	c.expect(200)(c.whoami(follower, old))
	c.idp.Rotate(false)
	_, fetched := follower.node.Tokens()
	c.whoami(follower, c.idp.Sign(pod)) // this call succeeds too, unless the machine is very slow
	<-fetched
	c.idp.Down.Store(true)
	c.expect(200, "mailer")(c.whoami(follower, c.idp.Sign(pod)))
	c.expect(401, "known key")(c.whoami(follower, old))

	c.adminCall("DELETE", "/v1/tokens/mailer", "")
	c.expect(401, "no workload token")(c.whoami(follower, c.idp.Sign(pod)))
	c.adminCall("DELETE", "/v1/issuers/corp", "")
	c.expect(401, "NO_CLUSTER_KEY", "no issuer")(c.whoami(follower, c.idp.Sign(pod)))
}

func TestJWTOfAProxyIsIgnoredWithoutAClusterKey(t *testing.T) {
	startMaster(t).wantStatus(200, "GET", "/v1/queues", "", "Authorization", "Bearer "+ssotest.New("https://proxy.example").Sign())
}

func TestInvalidIssuersAreRejected(t *testing.T) {
	c := startSSOCluster(t, 1)
	fixed := fmt.Sprintf(`{"url": %q, "audience": "pods", "keys": %q}`, c.idp.URL, c.idp.Keys())
	c.adminCall("PATCH", "/v1/issuers/k8s", fixed)
	c.adminCall("POST", "/v1/tokens", `{"name": "a", "may": ["work"], "issuer": "k8s", "subject": "a"}`)
	for _, tt := range []struct {
		call, body string
		status     int
		want       string
	}{
		{"PATCH /v1/issuers/x", `{"url": "http://HOST", "audience": "a"}`, 400, "https"},
		{"PATCH /v1/issuers/x", `{"url": "https://HOST"}`, 400, "an audience for workloads"},
		{"PATCH /v1/issuers/x", `{"url": "https://HOST", "audience": "a"}`, 409, "--provider-ca"},
		{"PATCH /v1/issuers/x", `{"url": "https://HOST/", "audience": "a", "provider_ca": PEM}`, 409, "did not match"},
		{"PATCH /v1/issuers/x", `{"url": "https://HOST", "client_id": "a"}`, 400, "/ui/login/callback"},
		{"PATCH /v1/issuers/corp", `{"url": "https://HOST/new"}`, 400, "cannot change"},
		{"PATCH /v1/issuers/corp", `{"audience": "dashboard"}`, 400, "must differ"},
		{"PATCH /v1/issuers/corp", `{"provider_ca": "text"}`, 400, "PEM"},
		{"PATCH /v1/issuers/k8s", `{"keys": "{}"}`, 400, "no signing key"},
		{"POST /v1/issuers/corp:allow", `{"claim": "groups = a", "may": ["read"]}`, 400, "NAME=VALUE"},
		{"POST /v1/issuers/k8s:allow", `{"claim": "groups=a", "may": ["read"]}`, 400, "rules are for people"},
		{"POST /v1/issuers/x:allow", `{"claim": "groups=a", "may": ["read"]}`, 404, "ISSUER_NOT_FOUND"},
		{"POST /v1/tokens", `{"name": "b", "may": ["work"], "issuer": "x", "subject": "b"}`, 404, "ISSUER_NOT_FOUND"},
		{"POST /v1/tokens", `{"name": "b", "may": ["work"], "issuer": "k8s", "subject": "a"}`, 409, "already bound"},
		{"POST /v1/tokens", `{"name": "b", "may": ["work"], "subject": "b"}`, 400, "both"},
		{"POST /v1/tokens/a:renew", `{}`, 400, "no secret"},
	} {
		method, path, _ := strings.Cut(tt.call, " ")
		body := strings.NewReplacer("HOST", strings.TrimPrefix(c.idp.URL, "https://"), "PEM", strconv.Quote(c.idp.CA)).Replace(tt.body)
		c.expect(tt.status, tt.want)(c.request(c.rootClient, c.masters[0], "", method, path, body))
	}
	for n := range 6 {
		c.adminCall("PATCH", fmt.Sprint("/v1/issuers/k", n), fixed)
	}
	c.expect(429, "ISSUERS_FULL")(c.request(c.rootClient, c.masters[0], "", "PATCH", "/v1/issuers/ninth", fixed))
}

func TestAlarmForOldKeys(t *testing.T) {
	c := startSSOCluster(t, 1)
	node := c.masters[0].node
	known, _ := node.Tokens()
	old := proto.CloneOf(known.Issuer("corp"))
	old.KeysFetched -= int64(25 * time.Hour)
	if _, _, err := node.Propose(t.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetIssuer{SetIssuer: old}}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		if got := node.Status().Alarms; slices.Contains(got, cluster.AlarmIssuerKeys) != want {
			t.Errorf("got the alarms %v; want that for old keys: %v", got, want)
		}
		c.adminCall("PATCH", "/v1/issuers/corp", "{}")
	}
}
