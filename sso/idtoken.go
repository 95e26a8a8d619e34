package sso

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
)

func oauthClient(issuer *fsmpb.Issuer, secret string) *oauth2.Config {
	c := &oauth2.Config{
		ClientID: issuer.ClientId, ClientSecret: secret, RedirectURL: issuer.RedirectUrl, Scopes: append([]string{oidc.ScopeOpenID}, issuer.Scopes...),
		Endpoint: oauth2.Endpoint{AuthURL: issuer.AuthorizationUrl, TokenURL: issuer.TokenUrl},
	}
	if secret == "" {
		c.Endpoint.AuthStyle = oauth2.AuthStyleInParams
	}
	return c
}

// identify exchanges an authorization code for the person's claims.
func (s SignIn) identify(ctx context.Context, issuer *fsmpb.Issuer, f flow, code string) (person, error) {
	secret, err := clientSecret(s.SecretFile, issuer.Name, len(s.Issuers()))
	if err != nil {
		return person{}, fmt.Errorf("read --oidc-secret-file: %w", err)
	}
	ctx = oidc.ClientContext(ctx, clientFor(issuer))
	tokens, err := oauthClient(issuer, secret).Exchange(ctx, code, oauth2.VerifierOption(f.Verifier))
	if err != nil {
		return person{}, exchangeFailure(err, secret != "")
	}
	raw, _ := tokens.Extra("id_token").(string)
	if raw == "" {
		return person{}, providerFailed("the provider has sent no ID token")
	}
	who, err := verifyIDToken(raw, issuer, f.Nonce)
	if errors.Is(err, auth.ErrUnknownKey) {
		if _, err := askLeader(ctx, s.Node, leaderRequest{FetchKeys: issuer.Name}); err != nil {
			return person{}, err
		}
		if now := issuerNamed(s.Node, issuer.Name); now.GetUrl() == issuer.Url {
			who, err = verifyIDToken(raw, now, f.Nonce)
		}
	}
	if err != nil || issuer.UserinfoUrl == "" || who.email() != "" && len(who.missing(issuer)) == 0 {
		return who, err
	}
	// OpenID Connect Core 5.4: in this flow, a provider may send the claims of scopes only from UserInfo.
	more, err := userInfo(ctx, issuer, tokens, who.subject)
	if err != nil && len(who.matching(issuer)) == 0 && len(who.missing(issuer)) > 0 {
		return person{}, providerFailed("%s, and its UserInfo endpoint failed: %s", who.mismatch(issuer), describe(err))
	}
	who.sources = append(who.sources, more)
	return who, nil
}

// verifyIDToken applies OpenID Connect Core 3.1.3.7. Its rules on encryption, acr and auth_time concern features
// that the flow does not request. The nonce also limits the token's age to FlowLife.
func verifyIDToken(raw string, issuer *fsmpb.Issuer, nonce string) (person, error) {
	u, err := parse(raw)
	if err != nil {
		return person{}, err
	}
	token, err := u.verify(issuer, issuer.ClientId)
	if err != nil {
		return person{}, err
	}
	var all claims
	if err := token.Claims(&all); err != nil {
		return person{}, err
	}
	party, named := all["azp"]
	switch {
	case (named || len(token.Audience) > 1) && party != issuer.ClientId:
		return person{}, rejected("the ID token was not issued to this client (azp)")
	case u.IssuedAt == nil:
		return person{}, rejected("the ID token has no issue time (iat)")
	case token.Nonce != nonce:
		return person{}, rejected("the ID token belongs to another sign-in (nonce)")
	}
	return person{u.Subject, []claims{all}}, nil
}

func userInfo(ctx context.Context, issuer *fsmpb.Issuer, tokens *oauth2.Token, subject string) (all claims, err error) {
	provider := (&oidc.ProviderConfig{IssuerURL: issuer.Url, UserInfoURL: issuer.UserinfoUrl}).NewProvider(ctx)
	info, err := provider.UserInfo(ctx, oauth2.StaticTokenSource(tokens))
	if err != nil {
		return nil, errors.New(strings.ReplaceAll(err.Error(), tokens.AccessToken, "…")) // some providers quote it
	}
	if info.Subject != subject { // OpenID Connect Core 5.3.2
		return nil, errors.New("it describes another subject")
	}
	err = info.Claims(&all)
	return all, err
}

// exchangeFailure leaves out the response's body, which may repeat the request.
func exchangeFailure(err error, hasSecret bool) error {
	denied, ok := errors.AsType[*oauth2.RetrieveError](err)
	switch {
	case !ok:
		return providerFailed("cannot get an ID token from the provider: %s", describe(err))
	case denied.ErrorCode == "invalid_grant":
		return rejected("this sign-in was already used, or has expired at the provider: sign in again")
	case denied.ErrorCode == "invalid_client", denied.ErrorCode == "unauthorized_client":
		if !hasSecret {
			return providerFailed("the provider has rejected this master (%s), which has no secret for this issuer in --oidc-secret-file", denied.ErrorCode)
		}
		return providerFailed("the provider has rejected this master (%s): check the client id, and --oidc-secret-file on every master", denied.ErrorCode)
	}
	return providerFailed("the provider has answered with HTTP status %d: %.60s %.300s", denied.Response.StatusCode, denied.ErrorCode, denied.ErrorDescription)
}

func providerFailed(format string, args ...any) error {
	return &auth.Refusal{Reason: reason.ProviderFailed, Message: fmt.Sprintf(format, args...)}
}
