package sso

import (
	"context"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/auth"
)

// identify exchanges an authorization code for the user's claims. A warning describes a failure of
// the provider that does not prevent the sign-in.
func (s SignIn) identify(ctx context.Context, issuer *fsmpb.Issuer, f flowState, code string) (user userClaims, warning string, err error) {
	tokens, err := s.exchange(ctx, issuer, f, code)
	if err != nil {
		return userClaims{}, "", err
	}
	raw, _ := tokens.Extra("id_token").(string)
	if raw == "" {
		return userClaims{}, "", providerError("the provider has sent no ID token")
	}
	err = s.verifyWithKeyRefresh(ctx, issuer, func(issuer *fsmpb.Issuer) (err error) {
		user, err = verifyIDToken(raw, issuer, f.Nonce)
		return err
	})
	if err != nil {
		return userClaims{}, "", err
	}
	// Ask the UserInfo endpoint for claims that the ID token lacks. In the authorization code flow,
	// a provider may leave claims such as email out of the ID token (OpenID Connect Core 5.4).
	var userInfoErr error
	if issuer.UserinfoUrl != "" && (len(user.trustedEmails()) == 0 || len(user.missingClaims()) > 0) {
		var extra claims
		extra, userInfoErr = s.userInfo(ctx, user, tokens.AccessToken)
		user.sources = append(user.sources, extra)
	}
	warning, err = s.checkClaimsComplete(user, userInfoErr)
	return user, warning, err
}

// verifyWithKeyRefresh calls verify. If the JWT may be signed with a new key, it has the leader
// fetch the issuer's keys, and calls verify again.
func (s SignIn) verifyWithKeyRefresh(ctx context.Context, issuer *fsmpb.Issuer, verify func(*fsmpb.Issuer) error) error {
	err := verify(issuer)
	if !auth.MayBeNewKey(err) {
		return err
	}
	outcome, leaderErr := callLeader(ctx, s.node, leaderRequest{FetchKeys: issuer.Name})
	if leaderErr != nil {
		return leaderErr
	}
	if current := lookupIssuer(s.node, issuer.Name); current.GetUrl() == issuer.Url {
		err = verify(current)
	}
	if auth.MayBeNewKey(err) && outcome == fetchFailed {
		return providerError("the provider signs with a new key, which the leader cannot fetch: taskraft issuer set %s shows why", issuer.Name)
	}
	return err
}

// verifyIDToken validates an ID token as OpenID Connect Core 3.1.3.7 specifies. It skips the rules
// on encryption, acr and auth_time, which concern features that the flow does not request. The
// nonce also limits the token's age to FlowTimeout.
func verifyIDToken(raw string, issuer *fsmpb.Issuer, nonce string) (userClaims, error) {
	u, err := parseJWT(raw)
	if err != nil {
		return userClaims{}, err
	}
	token, err := u.verify(issuer, issuer.ClientId)
	if err != nil {
		return userClaims{}, err
	}
	var all claims
	if err := token.Claims(&all); err != nil {
		return userClaims{}, err
	}
	party, hasParty := all["azp"]
	switch {
	case (hasParty || len(token.Audience) > 1) && party != issuer.ClientId:
		return userClaims{}, rejectionError("the ID token was not issued to this client (azp)")
	case u.IssuedAt == nil:
		return userClaims{}, rejectionError("the ID token has no issue time (iat)")
	case token.Nonce != nonce:
		return userClaims{}, rejectionError("the ID token belongs to another sign-in (nonce)")
	}
	return userClaims{issuer, u.Subject, []claims{all}}, nil
}
