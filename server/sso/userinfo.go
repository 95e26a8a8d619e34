package sso

import (
	"context"
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"strings"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// userInfo fetches the claims from the provider's UserInfo endpoint (OpenID Connect Core 5.3.2).
// The response may be plain JSON or a signed JWT.
func (s SignIn) userInfo(ctx context.Context, user userClaims, accessToken string) (claims, error) {
	body, contentType, err := httpGet(ctx, newHTTPClient(user.issuer), user.issuer.UserinfoUrl, http.Header{"Authorization": {"Bearer " + accessToken}})
	if err != nil {
		return nil, err
	}
	if mediaType, _, _ := mime.ParseMediaType(contentType); mediaType == "application/jwt" {
		raw := strings.TrimSpace(string(body))
		err := s.verifyWithKeyRefresh(ctx, user.issuer, func(issuer *fsmpb.Issuer) (err error) {
			body, err = verifyUserInfo(ctx, raw, issuer)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	var all claims
	if json.Unmarshal(body, &all) != nil {
		return nil, errors.New("its response is not a JSON object")
	}
	if all["sub"] != user.subject {
		return nil, errors.New("it describes another subject")
	}
	return all, nil
}

// verifyUserInfo verifies a signed UserInfo response, and returns its payload. The issuer, audience
// and times are optional, but must be valid if they are present.
func verifyUserInfo(ctx context.Context, raw string, issuer *fsmpb.Issuer) ([]byte, error) {
	u, err := parseJWT(raw)
	if err != nil {
		return nil, err
	}
	payload, err := u.verifySignature(ctx, issuer)
	switch {
	case err != nil:
		return nil, err
	case u.Issuer != "" && u.Issuer != issuer.Url:
		return nil, errors.New("its JWT is from another issuer (iss)")
	case len(u.Audience) > 0 && !u.Audience.Contains(issuer.ClientId):
		return nil, errors.New("its JWT is for another client (aud)")
	case u.ValidateWithLeeway(jwt.Expected{}, clockLeeway) != nil:
		return nil, errors.New("its JWT has expired, or is not valid yet")
	}
	return payload, nil
}
