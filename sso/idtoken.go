package sso

import (
	"context"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/auth"
)

// identify exchanges an authorization code for the person's claims. A warning names trouble at the provider that does
// not prevent the sign-in.
func (s SignIn) identify(ctx context.Context, issuer *fsmpb.Issuer, f flow, code string) (who person, warning string, err error) {
	tokens, err := s.exchange(ctx, issuer, f, code)
	if err != nil {
		return person{}, "", err
	}
	raw, _ := tokens.Extra("id_token").(string)
	if raw == "" {
		return person{}, "", providerFailed("the provider has sent no ID token")
	}
	err = s.withKeys(ctx, issuer, func(issuer *fsmpb.Issuer) (err error) {
		who, err = verifyIDToken(raw, issuer, f.Nonce)
		return err
	})
	if err != nil {
		return person{}, "", err
	}
	// OpenID Connect Core 5.4: in this flow, a provider may send the claims of scopes only from UserInfo.
	var userInfoErr error
	if issuer.UserinfoUrl != "" && (len(who.trustedEmails()) == 0 || len(who.missing()) > 0) {
		var more claims
		more, userInfoErr = s.userInfo(ctx, who, tokens.AccessToken)
		who.sources = append(who.sources, more)
	}
	warning, err = s.checkComplete(who, userInfoErr)
	return who, warning, err
}

// withKeys runs a verification, and runs it again with newly fetched keys if the JWT has an unknown key.
func (s SignIn) withKeys(ctx context.Context, issuer *fsmpb.Issuer, verify func(*fsmpb.Issuer) error) error {
	err := verify(issuer)
	if !auth.MayBeNewKey(err) {
		return err
	}
	outcome, askErr := askLeader(ctx, s.node, leaderRequest{FetchKeys: issuer.Name})
	if askErr != nil {
		return askErr
	}
	if now := issuerNamed(s.node, issuer.Name); now.GetUrl() == issuer.Url {
		err = verify(now)
	}
	if auth.MayBeNewKey(err) && outcome == fetchFailed {
		return providerFailed("the provider signs with a new key, which the leader cannot fetch: taskraft issuer set %s shows why", issuer.Name)
	}
	return err
}

// verifyIDToken applies OpenID Connect Core 3.1.3.7. Its rules on encryption, acr and auth_time concern features
// that the flow does not request. The nonce also limits the token's age to FlowTimeout.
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
	return person{issuer, u.Subject, []claims{all}}, nil
}
