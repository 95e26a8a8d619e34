package sso

import (
	"maps"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/server/sso/ssotest"
)

// These tests imitate providers: the claims have the names and types that each provider documents, and invented
// values. No request leaves the process.

const entraTenant = "5b1f6c52-0d0e-4a43-9c1a-7a2f0c6d9e11"

func mergeClaims(base, changes ssotest.Claims) ssotest.Claims {
	all := maps.Clone(base)
	maps.Copy(all, changes)
	return all
}

func newNodeForURL(t *testing.T, url string) *fakeNode {
	idp := ssotest.New(url)
	idp.UseRSA()
	return newNodeFor(t, idp)
}

func TestUserClaimsOfRealProviders(t *testing.T) {
	type claims = ssotest.Claims
	const (
		entraV1 = "https://sts.windows.net/" + entraTenant + "/"
		entraV2 = "https://login.microsoftonline.com/" + entraTenant + "/v2.0"
		group   = "0c9d1e7a-33b8-4f0b-8e55-41d6a2b7c804"
	)
	entra := claims{"sub": "k3Jq9-Zx_w", "tid": entraTenant, "oid": "7e0a41c6-5f2d-4b9e-a1c3-90b8d6e2f457", "nbf": time.Now().Unix(), "groups": []string{group}}
	v1 := mergeClaims(entra, claims{"ver": "1.0", "upn": "Ada@example.com", "unique_name": "Ada@example.com"})
	v2 := mergeClaims(entra, claims{"ver": "2.0", "preferred_username": "e17@example.com", "email": "ada@example.com", "roles": []string{"Operator"}})
	overage := mergeClaims(v2, claims{
		"groups": nil, "_claim_names": claims{"groups": "src1"}, "_claim_sources": claims{"src1": claims{"endpoint": "https://graph.example/getMemberObjects"}},
	})
	okta := claims{"sub": "00u5ada", "ver": 1, "amr": []string{"pwd"}, "idp": "00o7shop", "preferred_username": "ada@example.com", "email": "ada@example.com"}
	oktaInfo := claims{"sub": "00u5ada", "email": "ada@example.com", "email_verified": true, "groups": []string{"Everyone", "team-billing"}}
	google := claims{"sub": "104729384756102938475", "azp": ssotest.ClientID, "hd": "example.com", "email": "ada@example.com", "email_verified": true}
	keycloak := claims{
		"sub": "f2b0", "typ": "ID", "azp": ssotest.ClientID, "preferred_username": "ada", "email": "ada@example.com", "email_verified": false,
		"realm_access": claims{"roles": []string{"billing"}}, "groups": []string{"/shop/oncall"},
	}
	for _, tt := range []struct {
		name, url, rules  string
		unverified        bool
		idToken, userInfo claims
		want              string
	}{
		{"Entra ID v1", entraV1, "groups=" + group, false, v1, nil, "ada_example.com@corp [groups=" + group + "] [ada@example.com]"},
		{"Entra ID v2", entraV2, "roles=Operator", false, v2, nil, "e17_example.com@corp [roles=Operator] [ada@example.com e17@example.com]"},
		{"Entra ID by address", entraV2, "email=*@example.com", false, v2, nil, "not verified (see taskraft issuer set --allow-unverified-email)"},
		{"Entra ID by unverified address", entraV2, "email=*@example.com", true, v2, nil, "ada@example.com [email=*@example.com]"},
		{"Entra ID overage", entraV2, "groups=" + group, false, overage, nil, "(group overage)"},
		{"Entra ID hasgroups", entraV1, "groups=" + group, false, mergeClaims(v1, claims{"groups": nil, "hasgroups": true}), nil, "(group overage)"},
		{"Entra ID overage with app roles", entraV2, "roles=Operator", false, overage, nil, "[roles=Operator]"},
		{"Okta", "https://shop.okta.com", "groups=team-*", false, okta, oktaInfo, "ada@example.com [groups=team-*] [ada@example.com]"},
		{"Okta by address", "https://shop.okta.com/oauth2/default", "email=ada@example.com", false, okta, oktaInfo, "[email=ada@example.com]"},
		{"Google", "https://accounts.google.com", "hd=example.com email=*@example.com", false, google, nil, "ada@example.com [email=*@example.com hd=example.com]"},
		{"Google without a scheme", "https://accounts.google.com", "hd=example.com", false, mergeClaims(google, claims{"iss": "accounts.google.com"}), nil, "[hd=example.com]"},
		{"Google, private account", "https://accounts.google.com", "hd=example.com", false, mergeClaims(google, claims{"hd": nil}), nil, "NO_RIGHT"},
		{
			"Keycloak", "https://login.example/realms/shop", "realm_access.roles=billing groups=/shop/*", false, keycloak, nil,
			"ada@corp [groups=/shop/* realm_access.roles=billing] [ada@example.com]",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := newNodeForURL(t, tt.url)
			n.allow(t, strings.Fields(tt.rules)...)
			issuer := proto.CloneOf(lookupIssuer(n, "corp"))
			issuer.AllowUnverifiedEmail = tt.unverified
			n.setIssuer(t, issuer)
			wantContains(t, n.signInAs(t, tt.idToken, tt.userInfo), tt.want)
		})
	}
}

func TestWorkloadClaimsOfRealProviders(t *testing.T) {
	type claims = ssotest.Claims
	serviceAccount := claims{"aud": []string{ssotest.Audience}, "kubernetes.io": claims{"namespace": "shop", "serviceaccount": claims{"name": "mailer"}}}
	for _, tt := range []struct {
		name, url                 string
		claims                    claims
		bound, accepted, rejected string
	}{
		{
			"GitHub Actions", "https://token.actions.githubusercontent.com",
			claims{"jti": "1", "ref_type": "tag"},
			"repo:shop/web:ref:refs/tags/*", "repo:shop/web:ref:refs/tags/api/v1.2.0", "repo:shop/web:pull_request",
		},
		{
			"GitLab", "https://gitlab.com",
			claims{"project_path": "shop/web", "ref_type": "branch", "ref": "main"},
			"project_path:shop/*:ref_type:branch:ref:main", "project_path:shop/web:ref_type:branch:ref:main", "project_path:shop/web:ref_type:branch:ref:main-2",
		},
		{
			"Amazon EKS", "https://oidc.eks.eu-west-1.amazonaws.com/id/0123ABCD", serviceAccount,
			"system:serviceaccount:shop:*", "system:serviceaccount:shop:mailer", "system:serviceaccount:shop-test:mailer",
		},
		{
			"Kubernetes", "https://kubernetes.default.svc", serviceAccount,
			"system:serviceaccount:shop:mailer", "system:serviceaccount:shop:mailer", "system:serviceaccount:shop:mailer2",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := newNodeForURL(t, tt.url)
			n.bind(t, "workload", "corp", tt.bound)
			tokens, _ := n.Tokens()
			for subject, want := range map[string]bool{tt.accepted: true, tt.rejected: false} {
				binding, _, err := n.Verify(n.idp.Sign(tt.claims, claims{"sub": subject, "nbf": time.Now().Unix() - 5}), tokens)
				if err != nil || (tokens.BoundTo(binding) != nil) != want {
					t.Errorf("%s: got %v, %v; want a token: %t", subject, binding, err, want)
				}
			}
		})
	}
}
