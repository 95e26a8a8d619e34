package sso

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/server/sso/ssotest"
)

func sign(key any, alg jose.SignatureAlgorithm, o *jose.SignerOptions) string {
	all := map[string]any{"iss": "https://idp.example", "aud": "taskraft", "sub": "pod", "exp": time.Now().Unix() + 600}
	return must(jwt.Signed(must(jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: key}, o))).Claims(all).Serialize())
}

func TestBearerJWTs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, now := newNode(t), time.Now().Unix()
		with := func(name string, value any) string { return n.idp.Sign(podClaims, ssotest.Claims{name: value}) }
		good := strings.Split(n.idp.Sign(podClaims), ".")
		other := strings.Split(with("sub", "admin"), ".")
		own := ed25519.NewKeyFromSeed(make([]byte, 32))
		for token, want := range map[string]string{
			with("aud", []string{"vault", "taskraft"}):          "corp/pod",
			with("exp", now-59):                                 "corp/pod",
			with("exp", float64(now)+0.5):                       "corp/pod",
			with("nbf", now+59):                                 "corp/pod",
			with("exp", now-61):                                 "TOKEN_EXPIRED the JWT of",
			with("nbf", now+61):                                 "not valid yet",
			with("iat", now+61):                                 "not valid yet",
			with("exp", nil):                                    "(exp)",
			with("sub", "a\nb"):                                 "(sub)",
			with("aud", nil):                                    "audience",
			with("aud", []string{"taskraft", "dashboard"}):      "ID token",
			with("iss", "https://idp.example/"):                 "no issuer",
			with("groups", strings.Repeat("g", maxBearerBytes)): "limit is 8192",

			good[0] + "." + other[1] + "." + good[2]: "TOKEN_REFUSED the JWT has an invalid signature",
			"eyJhbGciOiJub25lIn0." + good[1] + ".":   `algorithm "none"`,
			"a.b.c":                                  "malformed",

			sign([]byte(n.idp.Keys()), jose.HS256, nil):                                                    `algorithm "HS256"`,
			sign(own, jose.EdDSA, &jose.SignerOptions{EmbedJWK: true}):                                     "known key",
			sign(own, jose.EdDSA, new(jose.SignerOptions).WithHeader("jku", "https://other.example/keys")): "known key",
		} {
			wantContains(t, n.verifyResult(token), want)
		}
		cached := n.idp.Sign(podClaims)
		wantContains(t, n.verifyResult(cached), "corp/pod")
		time.Sleep(11*time.Minute + time.Second)
		wantContains(t, n.verifyResult(cached), "TOKEN_EXPIRED")
	})
}

func TestIssuersWithOneURL(t *testing.T) {
	n, east := newNode(t), ssotest.New("https://idp.example")
	n.setIssuer(t, &fsmpb.Issuer{Name: "east", Url: east.URL, Audience: ssotest.Audience, Keys: must(parseKeys([]byte(east.Keys())))})
	wantContains(t, n.verifyResult(n.idp.Sign(podClaims)), "corp/pod")
	wantContains(t, n.verifyResult(east.Sign(podClaims)), "east/pod")
	wantContains(t, n.verifyResult(east.Sign(podClaims, ssotest.Claims{"exp": 1})), "expired at")
}

func TestCachedJWTFollowsTheBindings(t *testing.T) {
	n := newNode(t)
	token := n.idp.Sign(ssotest.Claims{"sub": "repo:shop/web"})
	for i, subject := range []string{"repo:*", "repo:shop/*", "repo:shop/web"} {
		n.bind(t, strconv.Itoa(i), "corp", subject)
		for range 2 {
			wantContains(t, n.verifyResult(token), "corp/"+subject)
		}
	}
}

func TestParseKeysStoresOnlyPublicSigningKeys(t *testing.T) {
	key := must(rsa.GenerateKey(rand.Reader, 2048))
	keys := must(parseKeys(must(json.Marshal(map[string][]any{"keys": {
		map[string]string{"kty": "future"},
		jose.JSONWebKey{KeyID: "enc", Key: key.Public(), Use: "enc"},
		jose.JSONWebKey{KeyID: "oaep", Key: key.Public(), Algorithm: "RSA-OAEP"},
		jose.JSONWebKey{KeyID: "hmac", Key: make([]byte, 32)},
		jose.JSONWebKey{KeyID: "short", Key: must(rsa.GenerateKey(rand.Reader, 1024)).Public()},
		jose.JSONWebKey{KeyID: "private", Key: key, Algorithm: "RS256"},
	}}))))
	if len(keys) != 1 || !strings.Contains(keys[0], "private") || strings.Contains(keys[0], `"d"`) {
		t.Fatalf("got %s, want the public part of the last key", keys)
	}
	n := newNode(t)
	n.setIssuer(t, &fsmpb.Issuer{Name: "rsa", Url: n.idp.URL, Audience: ssotest.Audience, Keys: keys})
	wantContains(t, n.verifyResult(sign(key, jose.RS256, nil)), "rsa/pod")
	wantContains(t, n.verifyResult(sign(jose.JSONWebKey{KeyID: "private", Key: key}, jose.PS256, nil)), "invalid signature")
}

func TestCacheIsBounded(t *testing.T) {
	var c jwtCache
	for i := range 3 * maxCachedJWTs {
		c.put(strconv.Itoa(i), verifiedJWT{expiry: time.Now().Add(time.Hour)}, new(fsm.Tokens))
	}
	if len(c.jwts) > maxCachedJWTs || len(c.jwts) < maxCachedJWTs/2 {
		t.Errorf("%d JWTs are cached", len(c.jwts))
	}
}

// BenchmarkAuthenticate measures the authentication that the gRPC server performs for one call.
func BenchmarkAuthenticate(b *testing.B) {
	n, negotiator := newNode(b), newNegotiator()
	line := trust.NewToken(negotiator.Pin())
	token := must(trust.ParseToken(line))
	id := token.ID()
	sum := token.Sum()
	pin := negotiator.Pin()
	for _, set := range []*fsmpb.SetToken{
		{Name: "a", Secrets: []*fsmpb.TokenSecret{{Id: id[:], Sum: sum[:], ClusterKey: pin[:]}}},
		{Name: "b", Issuer: "corp", Subject: "pod"},
		{Name: "c", Issuer: "corp", Subject: "job-*", Pattern: true},
	} {
		n.Propose(b.Context(), &fsmpb.Command{Kind: &fsmpb.Command_SetToken{SetToken: set}})
	}
	callers := auth.New(auth.Config{Negotiator: negotiator, Tokens: n.Tokens, JWTs: n, Age: func() time.Duration { return 0 }, Logger: n.log})
	defer callers.Close()
	bearer := func(s string) auth.CallCredentials {
		return auth.CallCredentials{Secure: true, Authorization: []string{"Bearer " + s}}
	}
	for name, shown := range map[string]auth.CallCredentials{
		"certificate": {Secure: true, Who: trust.Identity{Role: trust.Holder, Token: id}},
		"token":       bearer(line),
		"jwt":         bearer(n.idp.Sign(podClaims, ssotest.Claims{"kubernetes.io": strings.Repeat("x", 600)})),
		"pattern":     bearer(n.idp.Sign(ssotest.Claims{"sub": "job-1", "kubernetes.io": strings.Repeat("x", 600)})),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				must(callers.Identify(shown))
				_, call, err := callers.Begin(b.Context(), must(callers.Identify(shown)))
				must(call, err).End()
			}
		})
	}
}
