package sso

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/taskraft/taskraft/server/sso/ssotest"
)

func respond(status int, contentType, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func TestProviderFailureLeavesTokensUnchanged(t *testing.T) {
	type claims = ssotest.Claims
	n := newNode(t)
	go n.Run(t.Context())
	n.allow(t, "groups=billing", "roles=staff")
	ada := claims{"sub": "ada", "roles": "staff"}
	inBilling := claims{"sub": "ada", "groups": "billing"}
	signed := func(changes claims) http.HandlerFunc {
		return respond(200, "application/jwt; charset=utf-8", n.idp.Sign(inBilling, claims{"aud": ssotest.ClientID}, changes))
	}
	for _, changes := range []claims{nil, {"iss": nil, "aud": nil, "exp": nil}} {
		n.overrides["/userinfo"] = signed(changes)
		wantContains(t, n.signInAs(t, ada, nil), "[groups=billing roles=staff]")
	}
	before, _ := n.Tokens()

	outage := respond(503, "text/html", "<h1>")
	reference := claims{"sub": "ada", "roles": "staff", "_claim_names": claims{"groups": "a"}, "_claim_sources": claims{"a": claims{"endpoint": "https://graph.example"}}}
	for _, tt := range []struct {
		idToken  claims
		userInfo http.HandlerFunc
		want     string
	}{
		{ada, outage, "UserInfo endpoint has failed: 503 Service Unavailable; the rules need the claim groups"},
		{claims{"sub": "bob", "roles": "staff"}, outage, "503"},
		{claims{"sub": "ada", "roles": "staff", "groups": "chess"}, outage, "would lose roles"},
		{ada, respond(200, "text/html", "<h1>"), "not a JSON object"},
		{ada, respond(200, "application/json", "null"), "another subject"},
		{ada, respond(200, "application/jwt", "a.b.c.d.e"), "encrypted"},
		{ada, respond(200, "application/jwt", ssotest.New(n.idp.URL).Sign(inBilling)), "known key"},
		{ada, signed(claims{"iss": "https://other.example"}), "(iss)"},
		{ada, signed(claims{"aud": "other"}), "(aud)"},
		{ada, signed(claims{"sub": "bob"}), "another subject"},
		{ada, signed(claims{"exp": 1}), "expired"},
		{reference, nil, "overage"},
		{claims{"sub": "ada", "roles": "staff", "hasgroups": true}, nil, "overage"},
		{claims{"sub": "bob", "hasgroups": true}, nil, "overage"},
		{ada, respond(200, "application/json", `{"sub": "ada", "_claim_names": {"groups": "a"}}`), "overage"},
	} {
		n.overrides["/userinfo"] = tt.userInfo
		got := n.signInAs(t, tt.idToken, nil)
		wantContains(t, got, "PROVIDER_FAILED")
		wantContains(t, got, tt.want)
	}
	if after, _ := n.Tokens(); after != before {
		t.Error("a failed sign-in has changed the tokens")
	}

	// A failure that removes no role is only a warning.
	n.overrides["/userinfo"] = nil
	wantContains(t, n.signInAs(t, claims{"sub": "bob", "roles": "staff", "hasgroups": true}, nil), "bob@corp [roles=staff] [] the provider has sent only a reference")
	n.overrides["/userinfo"] = outage
	wantContains(t, n.signInAs(t, claims{"sub": "eve", "roles": "staff", "groups": "chess"}, nil), "eve@corp [roles=staff] [] the provider's UserInfo")
}

func TestSignInReportsFailedKeyFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		go n.Run(t.Context())
		n.idp.Rotate(true)
		n.overrides["/keys"] = respond(500, "", "")
		wantContains(t, n.signInAs(t, podClaims, nil), "PROVIDER_FAILED the provider signs with a new key")
	})
}

func TestNewKeyWithTheOldID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.allow(t, "sub=pod")
		go n.Run(t.Context())
		n.idp.ReplaceKey()
		wantContains(t, n.signInAs(t, podClaims, nil), "pod@corp")
	})
}

func TestClientSecretFallsBackFromHeaderToBody(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	must(0, os.WriteFile(file, []byte("s3cret\n"), 0o600))
	expired := respond(401, "application/json", `{"error": "invalid_client", "error_description": "s3cret has\nexpired"}`)
	used := respond(400, "application/json", `{"error": "invalid_grant"}`)
	for _, tt := range []struct {
		header, body   http.HandlerFunc // the response to a secret sent there; nil accepts the secret
		want, wantSent string
	}{
		{nil, expired, "pod@corp", "[header]"},
		{expired, nil, "pod@corp", "[header body]"},
		{respond(400, "application/json", `{"error": "invalid_request"}`), nil, "pod@corp", "[header body]"},
		{expired, expired, "invalid_client … has expired", "[header body]"},
		{expired, used, "has not expired", "[header body]"},
		{used, nil, "already used", "[header]"},
		{respond(503, "", ""), nil, "HTTP status 503", "[header]"},
	} {
		n := newNode(t)
		n.allow(t, "sub=pod")
		n.idp.Secret = "s3cret"
		n.signIn.secretFile = file
		var sent []string
		n.overrides["/token"] = func(w http.ResponseWriter, r *http.Request) {
			place, answer := "body", tt.body
			if _, _, ok := r.BasicAuth(); ok {
				place, answer = "header", tt.header
			}
			sent = append(sent, place)
			if answer == nil {
				answer = n.idp.ServeHTTP
			}
			answer(w, r)
		}
		wantContains(t, n.signInAs(t, podClaims, nil), tt.want)
		wantContains(t, sent, tt.wantSent)
	}
}
