package sso

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

func TestFlowExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newNode(t).signIn
		asked := must(url.Parse(must(s.Begin("corp", "browser", "/ui/", true)))).Query()
		wantContains(t, asked, "prompt:[login]")
		time.Sleep(FlowTimeout + time.Second)
		_, err := s.Finish(t.Context(), asked, "browser", "")
		wantContains(t, err, "ten minutes")
	})
}

func TestClaimsMatch(t *testing.T) {
	var c claims
	if err := json.Unmarshal([]byte(`{"groups": ["cn=a,ou=b", null, ["x"]], "https://shop.example/roles": ["ops"], "id": 9007199254740993,
		"resource_access": {"tasks.example": {"roles": ["dev"]}}, "admin": false, "email": "\u212Aim@Example.com", "email_verified": "true"}`), &c); err != nil {
		t.Fatal(err)
	}
	for claim, want := range map[string]bool{
		"groups=cn=a,ou=b": true, "groups=cn=a": false, "groups=x": false, "groups=[x]": false, "groups=<nil>": false,
		"https://shop.example/roles=ops": true, "resource_access.tasks.example.roles=dev": true,
		"id=9007199254740993": true, "id=9007199254740992": false, "admin=true": false,
		"email=\u212Aim@example.COM": true, "email=kim@example.com": false,
	} {
		got := userClaims{issuer: &fsmpb.Issuer{Rules: []*fsmpb.IssuerRule{{Claim: claim}}}, sources: []claims{c}}.matchedRules()
		if len(got) > 0 != want {
			t.Errorf("%s: got %v, want %v", claim, got, want)
		}
	}
}

func TestPatternsMatch(t *testing.T) {
	verified := func(address string) claims { return claims{"email": address, "email_verified": true} }
	for _, tt := range []struct {
		rule   string
		claims claims
		want   bool
	}{
		{"email=*@Example.com", verified("Ada@example.COM"), true},
		{"email=*@*.example.com", verified("ada@eu.example.com"), true},
		{"groups=team-*", claims{"groups": []any{"staff", "team-a"}}, true},
		{"groups=team-*", claims{"groups": "Team-a"}, false},
		{"groups=*", claims{"groups": []any{}}, false},
		{"email=*@example.com", claims{"email": "ada@example.com"}, false},
		{"email=*@example.com", verified("ada@evil.example@example.com"), false},
		{"email=*@example.com", verified("ada@example.com.evil.example"), false},
		{"email=*@example.com", verified("ada@notexample.com"), false},
		{"email=*@*.example.com", verified("ada@evil.example@eu.example.com"), false},
		{"upn=*@example.com", claims{"upn": "ada@evil.example@example.com"}, false},
	} {
		rule := &fsmpb.IssuerRule{Claim: tt.rule, Pattern: true}
		user := userClaims{issuer: &fsmpb.Issuer{Rules: []*fsmpb.IssuerRule{rule}}, sources: []claims{tt.claims}}
		if got := len(user.matchedRules()) > 0; got != tt.want {
			t.Errorf("%s matches %v: %t", tt.rule, tt.claims, got)
		}
		rule.Pattern = false
		if len(user.matchedRules()) > 0 {
			t.Errorf("the literal rule %s matches %v", tt.rule, tt.claims)
		}
	}
}

func TestTokenNames(t *testing.T) {
	long := strings.Repeat("a", 100)
	for want, c := range map[string]claims{
		"o_neil_x@example.com":      {"email": "O'Neil+x@example.com", "email_verified": true},
		"boss_example.com@corp":     {"email": "boss@example.com", "preferred_username": "boss@example.com"},
		"rf__@corp":                 {"preferred_username": "-rf /"},
		"auth0_17@corp":             {},
		long[:40] + "@" + long[:18]: {"email": long + "@" + long, "email_verified": true},
	} {
		if got := (userClaims{&fsmpb.Issuer{Name: "corp"}, "auth0|17", []claims{c}}).tokenName(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestClientSecretFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	for _, tt := range []struct {
		text    string
		issuers int
		want    string
	}{
		{"\ufeffs3cret==\r\n", 1, `"s3cret==" <nil>`},
		{"# ours\nother a\ncorp\tb\n", 2, `"b" <nil>`},
		{"other a\n", 2, `"" <nil>`},
		{"s3cret\n", 2, "ISSUER SECRET"},
		{"a\nb\n", 1, "ISSUER SECRET"},
		{"\n", 1, "no client secret"},
	} {
		must(0, os.WriteFile(file, []byte(tt.text), 0o600))
		secret, err := clientSecret(file, "corp", tt.issuers)
		wantContains(t, fmt.Sprintf("%q %v", secret, err), tt.want)
	}
}
