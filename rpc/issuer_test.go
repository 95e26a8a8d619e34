package rpc_test

import (
	"slices"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/sso/ssotest"
)

// The frozen data of level 5 has the issuer corp, and a user named ada@example.com.
func TestIssuersAtLevel5(t *testing.T) {
	k := startKeyedMaster(t, withReleasedData(t, 5))
	idp := ssotest.Start(t)
	ctx := t.Context()
	_, err := k.SetIssuerRule(ctx, &taskraftv1.SetIssuerRuleRequest{Name: "corp", Claim: "groups=team-*", May: []string{"watch"}})
	wantStatus(t, err, codes.FailedPrecondition, reason.LevelRefused, "")
	_, err = k.CreateToken(ctx, &taskraftv1.CreateTokenRequest{Name: "jobs", May: []string{"work"}, Issuer: "corp", Subject: "job-*"})
	wantStatus(t, err, codes.FailedPrecondition, reason.LevelRefused, "")
	set := &taskraftv1.SetIssuerRequest{
		Name: "new", Url: idp.URL, ProviderCa: &idp.CA, ClientId: new(ssotest.ClientID), RedirectUrl: "https://tasks.example/ui/login/callback",
		AllowUnverifiedEmail: new(true),
	}
	_, err = k.SetIssuer(ctx, set)
	wantStatus(t, err, codes.FailedPrecondition, reason.LevelRefused, "")

	set.AllowUnverifiedEmail = new(false)
	if _, err := k.SetIssuer(ctx, set); err != nil {
		t.Error(err)
	}
	if _, err := k.SetIssuerRule(ctx, &taskraftv1.SetIssuerRuleRequest{Name: "corp", Claim: "groups=team", May: []string{"watch"}}); err != nil {
		t.Error(err)
	}
	resp, err := k.RemoveToken(ctx, &taskraftv1.RemoveTokenRequest{Name: "Ada@Example.com"})
	if err != nil || !slices.Equal(resp.GetRemoved(), []string{"ada@example.com"}) {
		t.Errorf("removing by address: %v, %v", resp, err)
	}
}
