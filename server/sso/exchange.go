package sso

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// oauthClient returns the OAuth 2 configuration for an issuer. It always sets AuthStyle. Otherwise
// the library would send the code again after any error, and report only the second error.
func oauthClient(issuer *fsmpb.Issuer) *oauth2.Config {
	return &oauth2.Config{
		ClientID: issuer.ClientId, RedirectURL: issuer.RedirectUrl, Scopes: append([]string{oidc.ScopeOpenID}, issuer.Scopes...),
		Endpoint: oauth2.Endpoint{AuthURL: issuer.AuthorizationUrl, TokenURL: issuer.TokenUrl, AuthStyle: oauth2.AuthStyleInParams},
	}
}

// exchange redeems an authorization code.
func (s SignIn) exchange(ctx context.Context, issuer *fsmpb.Issuer, f flowState, code string) (*oauth2.Token, error) {
	secret, err := clientSecret(s.secretFile, issuer.Name, len(s.Issuers()))
	if err != nil {
		return nil, fmt.Errorf("read --oidc-secret-file: %w", err)
	}
	tokens, err := redeem(ctx, issuer, secret, code, f.Verifier)
	if err == nil {
		return tokens, nil
	}
	tokenErr, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return nil, providerError("cannot get an ID token from the provider: %s", describeError(err))
	}
	detail := describeTokenError(tokenErr, secret, code, f.Verifier)
	switch {
	case tokenErr.ErrorCode == "invalid_grant":
		return nil, rejectionError("this sign-in was already used, or has expired at the provider (%s): sign in again", detail)
	case !isClientAuthError(tokenErr):
		return nil, providerError("the provider has not issued an ID token (%s)", detail)
	case secret == "":
		return nil, providerError("the provider has rejected this master (%s), which has no secret for this issuer in --oidc-secret-file", detail)
	}
	return nil, providerError("the provider has rejected this master (%s): check the client id, "+
		"and that the client secret in --oidc-secret-file is right on every master and has not expired", detail)
}

// redeem sends the code to the token endpoint. It passes the client secret in the header, and
// retries with the secret in the body if the provider rejects that. Discovery does not reveal which
// method the client is registered for.
func redeem(ctx context.Context, issuer *fsmpb.Issuer, secret, code, verifier string) (*oauth2.Token, error) {
	send := func(style oauth2.AuthStyle) (*oauth2.Token, error) {
		client := oauthClient(issuer)
		client.ClientSecret = secret
		client.Endpoint.AuthStyle = style
		return client.Exchange(oidc.ClientContext(ctx, newHTTPClient(issuer)), code, oauth2.VerifierOption(verifier))
	}
	if secret == "" {
		return send(oauth2.AuthStyleInParams)
	}
	tokens, err := send(oauth2.AuthStyleInHeader)
	tokenErr, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok || tokenErr.ErrorCode == "invalid_grant" || tokenErr.Response.StatusCode >= http.StatusInternalServerError {
		return tokens, err
	}
	tokens, errInBody := send(oauth2.AuthStyleInParams)
	if errInBody != nil {
		return nil, err // report the first error, because the first request may have consumed the code
	}
	return tokens, nil
}

// isClientAuthError reports whether an error of the token endpoint is about the client's
// credentials (RFC 6749 section 5.2).
func isClientAuthError(tokenErr *oauth2.RetrieveError) bool {
	return tokenErr.ErrorCode == "invalid_client" || tokenErr.ErrorCode == "unauthorized_client" || tokenErr.Response.StatusCode == http.StatusUnauthorized
}

// describeTokenError formats an error of the token endpoint for a message. It omits the response
// body and redacts secrets, because some providers echo the request.
func describeTokenError(tokenErr *oauth2.RetrieveError, secrets ...string) string {
	description := tokenErr.ErrorDescription
	for _, secret := range secrets {
		if secret != "" {
			description = strings.NewReplacer(secret, "…", url.QueryEscape(secret), "…").Replace(description)
		}
	}
	return oneLine(fmt.Sprintf("HTTP status %d %.60s %s", tokenErr.Response.StatusCode, tokenErr.ErrorCode, description))
}
