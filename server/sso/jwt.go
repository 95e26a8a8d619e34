package sso

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	// clockLeeway is how far the clocks of a provider and a master may differ.
	clockLeeway     = time.Minute
	maxSubjectBytes = 512
)

// unverifiedJWT is a parsed JWT. Until verify has succeeded, its fields may be used only to choose
// an issuer and a key.
type unverifiedJWT struct {
	raw    string
	header jose.Header
	jwt.Claims
}

func parseJWT(raw string) (*unverifiedJWT, error) {
	if strings.Count(raw, ".") == 4 {
		return nil, rejectionError("the JWT is encrypted: have the provider only sign it")
	}
	token, err := jwt.ParseSigned(raw, allowedAlgorithms)
	if other, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, rejectionError("the JWT has the algorithm %.20q: want RSA, ECDSA or EdDSA", other.Got)
	}
	u := &unverifiedJWT{raw: raw}
	if err != nil || token.UnsafeClaimsWithoutVerification(&u.Claims) != nil {
		return nil, rejectionError("the JWT is malformed") // omit the library's error, which may quote the JWT
	}
	u.header = token.Headers[0]
	return u, nil
}

// verify checks the signature, issuer, audience, subject and times. Errors are *auth.Rejection.
func (u *unverifiedJWT) verify(issuer *fsmpb.Issuer, audience string) (*oidc.IDToken, error) {
	payload, err := u.verifySignature(context.Background(), issuer)
	if err != nil {
		return nil, err
	}
	token, err := oidc.NewVerifier(issuer.Url, verifiedPayload(payload), &oidc.Config{
		// parseJWT has already restricted the algorithm
		ClientID: audience, SupportedSigningAlgs: []string{u.header.Algorithm},
		// the library allows no leeway for exp and five minutes for nbf, so the times are checked
		// below
		SkipExpiryCheck: true,
	}).Verify(context.Background(), u.raw)
	switch {
	case err != nil:
		return nil, rejectionError("the JWT is invalid: %s", strings.TrimPrefix(describeError(err), "oidc: "))
	case u.Subject == "" || len(u.Subject) > maxSubjectBytes || strings.ContainsFunc(u.Subject, unicode.IsControl):
		return nil, rejectionError("the JWT has no usable subject (sub)")
	case u.Expiry == nil:
		return nil, rejectionError("the JWT has no expiry time (exp)")
	}
	switch err := u.ValidateWithLeeway(jwt.Expected{}, clockLeeway); {
	case errors.Is(err, jwt.ErrExpired):
		return nil, &auth.Rejection{Reason: reason.TokenExpired, Message: fmt.Sprintf("the JWT of %q expired at %s", u.Subject, u.Expiry.Time().UTC().Format(time.RFC3339))}
	case err != nil:
		return nil, &auth.Rejection{Reason: reason.TokenExpired, Message: "the JWT is not valid yet: compare the clocks of the provider and the masters"}
	}
	return token, nil
}

// verifySignature checks only the signature, and returns the payload. Errors are *auth.Rejection.
func (u *unverifiedJWT) verifySignature(ctx context.Context, issuer *fsmpb.Issuer) ([]byte, error) {
	keys, matchedID := candidateKeys(issuer, u.header)
	payload, err := (&oidc.StaticKeySet{PublicKeys: keys}).VerifySignature(ctx, u.raw)
	switch {
	case err == nil:
		return payload, nil
	case matchedID:
		return nil, auth.ErrBadSignature
	}
	return nil, auth.ErrUnknownKey
}

// verifiedPayload is a payload that verifySignature has returned. It stands in for a key set, so
// that the verifier does not check the signature again.
type verifiedPayload []byte

// VerifySignature implements oidc.KeySet.
func (p verifiedPayload) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }

func rejectionError(format string, args ...any) error {
	return &auth.Rejection{Reason: reason.TokenRefused, Message: fmt.Sprintf(format, args...)}
}
