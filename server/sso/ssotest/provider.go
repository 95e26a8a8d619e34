package ssotest

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"encoding/pem"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"
)

// The provider's only client, and the audience of its workloads.
const (
	ClientID = "dashboard"
	Audience = "taskraft"
)

// Claims add to the default claims of a JWT, or replace them. A nil value removes a claim.
type Claims map[string]any

// Provider is an identity provider.
type Provider struct {
	URL, CA    string       // CA is PEM-encoded
	Secret     string       // the client secret; set it before the first request
	Down       atomic.Bool  // if set, every request gets a 503
	KeyFetches atomic.Int64 // the number of requests for the key set

	mu             sync.Mutex
	keys           []jose.JSONWebKey // the last key signs
	user, userInfo Claims
	codes          map[string]url.Values // authorization requests, by the code issued
}

// New returns a provider that listens on no port. Use it as an http.Handler.
func New(issuerURL string) *Provider {
	p := &Provider{URL: issuerURL, codes: make(map[string]url.Values)}
	p.Rotate(false)
	return p
}

// Start returns a provider that serves HTTPS on loopback until the test ends.
func Start(t testing.TB) *Provider {
	server := httptest.NewUnstartedServer(nil)
	p := New("https://" + server.Listener.Addr().String())
	server.Config.Handler = p
	server.StartTLS()
	t.Cleanup(server.Close)
	p.CA = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	return p
}

// Rotate switches to a new signing key. If keepOld is set, the old keys stay in the key set.
func (p *Provider) Rotate(keepOld bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !keepOld {
		p.keys = nil
	}
	p.keys = append(p.keys, jose.JSONWebKey{Key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), KeyID: rand.Text(), Algorithm: "ES256", Use: "sig"})
}

// ReplaceKey switches to a new signing key that has the same id as the current key.
func (p *Provider) ReplaceKey() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys[len(p.keys)-1].Key = must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
}

// UseRSA switches to an RSA signing key, which is published without an algorithm. Tests share the
// key, because it is slow to generate.
func (p *Provider) UseRSA() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.keys = []jose.JSONWebKey{{Key: rsaKey(), KeyID: rand.Text(), Use: "sig"}}
}

var rsaKey = sync.OnceValue(func() *rsa.PrivateKey { return must(rsa.GenerateKey(rand.Reader, 2048)) })

// Keys returns the JSON Web Key Set.
func (p *Provider) Keys() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var set jose.JSONWebKeySet
	for _, k := range p.keys {
		set.Keys = append(set.Keys, k.Public())
	}
	return string(must(json.Marshal(set)))
}

// Sign returns a JWT. By default it is for Audience, and expires in ten minutes.
func (p *Provider) Sign(claims ...Claims) string {
	all := map[string]any{"iss": p.URL, "aud": Audience, "iat": time.Now().Unix(), "exp": time.Now().Unix() + 600}
	for _, c := range claims {
		maps.Copy(all, c)
	}
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	p.mu.Lock()
	defer p.mu.Unlock()
	key := p.keys[len(p.keys)-1]
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: cmp.Or(jose.SignatureAlgorithm(key.Algorithm), jose.RS256), Key: key}, nil))
	return must(jwt.Signed(signer).Claims(all).Serialize())
}

// SetUser sets the claims of subsequent ID tokens, and the complete UserInfo response. If userInfo
// is nil, that response has only sub.
func (p *Provider) SetUser(idToken, userInfo Claims) {
	if userInfo == nil {
		userInfo = Claims{"sub": idToken["sub"]}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.user, p.userInfo = idToken, userInfo
}

// ServeHTTP implements http.Handler.
func (p *Provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if p.Down.Load() {
		http.Error(w, "maintenance", http.StatusServiceUnavailable)
		return
	}
	base := strings.TrimSuffix(p.URL, "/")
	switch strings.TrimPrefix(r.URL.Path, must(url.Parse(base)).Path) {
	case "/.well-known/openid-configuration":
		writeJSON(w, http.StatusOK, Claims{
			"issuer": p.URL, "jwks_uri": base + "/keys",
			"authorization_endpoint": base + "/authorize", "token_endpoint": base + "/token", "userinfo_endpoint": base + "/userinfo",
		})
	case "/keys":
		p.KeyFetches.Add(1)
		writeJSON(w, http.StatusOK, json.RawMessage(p.Keys()))
	case "/authorize":
		code, authRequest := rand.Text(), r.URL.Query()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.codes[code] = authRequest
		http.Redirect(w, r, authRequest.Get("redirect_uri")+"?"+url.Values{"code": {code}, "state": authRequest["state"], "iss": {p.URL}}.Encode(), http.StatusFound)
	case "/token":
		p.exchange(w, r)
	case "/userinfo":
		p.mu.Lock()
		defer p.mu.Unlock()
		writeJSON(w, http.StatusOK, p.userInfo)
	default:
		http.NotFound(w, r)
	}
}

func (p *Provider) exchange(w http.ResponseWriter, r *http.Request) {
	id, secret, basic := r.BasicAuth()
	if !basic {
		id = r.PostFormValue("client_id")
		secret = r.PostFormValue("client_secret")
	}
	if id != ClientID || secret != p.Secret {
		writeJSON(w, http.StatusUnauthorized, Claims{"error": "invalid_client"})
		return
	}
	p.mu.Lock()
	authRequest, user := p.codes[r.PostFormValue("code")], p.user
	delete(p.codes, r.PostFormValue("code"))
	p.mu.Unlock()
	if authRequest.Get("code_challenge") != oauth2.S256ChallengeFromVerifier(r.PostFormValue("code_verifier")) || authRequest.Get("redirect_uri") != r.PostFormValue("redirect_uri") {
		writeJSON(w, http.StatusBadRequest, Claims{"error": "invalid_grant"})
		return
	}
	writeJSON(w, http.StatusOK, Claims{"access_token": rand.Text(), "token_type": "Bearer", "id_token": p.Sign(Claims{"aud": ClientID, "nonce": authRequest.Get("nonce")}, user)})
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has disconnected
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
