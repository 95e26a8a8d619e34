package sso

import (
	"crypto"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/go-jose/go-jose/v4"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	maxKeys     = 64
	maxKeyBytes = 2 << 10 // as JSON; enough for an 8,192-bit RSA key
	minRSABits  = 2048
)

// allowedAlgorithms lists only asymmetric algorithms. With HMAC, anyone who has the public key
// could sign.
var allowedAlgorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// ParseKeys returns the public signing keys of a JSON Web Key Set, in the form in which an issuer
// stores them.
func (*Service) ParseKeys(set []byte) ([]string, error) { return parseKeys(set) }

// parseKeys implements ParseKeys. It skips unusable keys, as RFC 7517 section 5 advises, and strips
// certificates and private key material.
func parseKeys(data []byte) ([]string, error) {
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(data, &set); err != nil {
		return nil, fmt.Errorf(`want a JSON Web Key Set, {"keys": […]}: %w`, err)
	}
	var keys []string
	for _, raw := range set.Keys {
		var k jose.JSONWebKey
		if k.UnmarshalJSON(raw) != nil || !isSigningKey(k.Public()) {
			continue
		}
		text, err := jose.JSONWebKey{Key: k.Public().Key, KeyID: k.KeyID, Algorithm: k.Algorithm}.MarshalJSON()
		if err == nil && len(text) <= maxKeyBytes {
			keys = append(keys, string(text))
		}
		if len(keys) > maxKeys {
			return nil, fmt.Errorf("the set has more than %d signing keys", maxKeys)
		}
	}
	if len(keys) == 0 {
		return nil, errors.New(`the list "keys" has no signing key: want RSA with at least 2,048 bits, ECDSA or Ed25519`)
	}
	slices.Sort(keys) // some providers change the order with every request
	return slices.Compact(keys), nil
}

func isSigningKey(k jose.JSONWebKey) bool {
	if public, ok := k.Key.(*rsa.PublicKey); ok && public.N.BitLen() < minRSABits {
		return false
	}
	return k.Valid() && (k.Use == "" || k.Use == "sig") && (k.Algorithm == "" || slices.Contains(allowedAlgorithms, jose.SignatureAlgorithm(k.Algorithm)))
}

// candidateKeys returns the keys of an issuer that may have signed a JWT, and whether the JWT's key
// id matches one of the issuer's keys.
func candidateKeys(issuer *fsmpb.Issuer, h jose.Header) (keys []crypto.PublicKey, matchedID bool) {
	for _, text := range issuer.Keys {
		var k jose.JSONWebKey
		if k.UnmarshalJSON([]byte(text)) != nil || (k.KeyID != h.KeyID && k.KeyID != "" && h.KeyID != "") {
			continue
		}
		matchedID = matchedID || (k.KeyID != "" && h.KeyID != "")
		if k.Algorithm == "" || k.Algorithm == h.Algorithm {
			keys = append(keys, k.Key)
		}
	}
	return keys, matchedID
}
