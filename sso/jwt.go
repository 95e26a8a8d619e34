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
	// leeway is how far the clocks of a provider and a master may differ.
	leeway     = time.Minute
	maxSubject = 512 // bytes
)

// unverified is a parsed JWT. Before verify has succeeded, its fields only choose an issuer and a key.
type unverified struct {
	raw    string
	header jose.Header
	jwt.Claims
}

func parse(raw string) (*unverified, error) {
	if strings.Count(raw, ".") == 4 {
		return nil, rejected("the JWT is encrypted: have the provider only sign it")
	}
	token, err := jwt.ParseSigned(raw, algorithms)
	if other, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, rejected("the JWT has the algorithm %.20q: want RSA, ECDSA or EdDSA", other.Got)
	}
	u := &unverified{raw: raw}
	if err != nil || token.UnsafeClaimsWithoutVerification(&u.Claims) != nil {
		return nil, rejected("the JWT is malformed") // the library's error may quote it
	}
	u.header = token.Headers[0]
	return u, nil
}

// verify checks the signature, issuer, audience, subject and times. Errors are *auth.Rejection.
func (u *unverified) verify(issuer *fsmpb.Issuer, audience string) (*oidc.IDToken, error) {
	payload, err := u.signedPayload(context.Background(), issuer)
	if err != nil {
		return nil, err
	}
	token, err := oidc.NewVerifier(issuer.Url, verifiedPayload(payload), &oidc.Config{
		ClientID: audience, SupportedSigningAlgs: []string{u.header.Algorithm}, // parse has restricted it
		SkipExpiryCheck: true, // it has no leeway for exp, and five minutes for nbf
	}).Verify(context.Background(), u.raw)
	switch {
	case err != nil:
		return nil, rejected("the JWT is invalid: %s", strings.TrimPrefix(describe(err), "oidc: "))
	case u.Subject == "" || len(u.Subject) > maxSubject || strings.ContainsFunc(u.Subject, unicode.IsControl):
		return nil, rejected("the JWT has no usable subject (sub)")
	case u.Expiry == nil:
		return nil, rejected("the JWT has no expiry time (exp)")
	}
	switch err := u.ValidateWithLeeway(jwt.Expected{}, leeway); {
	case errors.Is(err, jwt.ErrExpired):
		return nil, &auth.Rejection{Reason: reason.TokenExpired, Message: fmt.Sprintf("the JWT of %q expired at %s", u.Subject, u.Expiry.Time().UTC().Format(time.RFC3339))}
	case err != nil:
		return nil, &auth.Rejection{Reason: reason.TokenExpired, Message: "the JWT is not valid yet: compare the clocks of the provider and the masters"}
	}
	return token, nil
}

// signedPayload checks only the signature. Errors are *auth.Rejection.
func (u *unverified) signedPayload(ctx context.Context, issuer *fsmpb.Issuer) ([]byte, error) {
	keys, named := keysFor(issuer, u.header)
	payload, err := (&oidc.StaticKeySet{PublicKeys: keys}).VerifySignature(ctx, u.raw)
	switch {
	case err == nil:
		return payload, nil
	case named:
		return nil, auth.ErrBadSignature
	}
	return nil, auth.ErrUnknownKey
}

// verifiedPayload is the result of signedPayload, so that the verifier does not check the signature again.
type verifiedPayload []byte

// VerifySignature implements oidc.KeySet.
func (p verifiedPayload) VerifySignature(context.Context, string) ([]byte, error) { return p, nil }

func rejected(format string, args ...any) error {
	return &auth.Rejection{Reason: reason.TokenRefused, Message: fmt.Sprintf(format, args...)}
}
