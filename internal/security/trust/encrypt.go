package trust

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"
)

// errUndecryptable means that a text was not encrypted for this purpose with a current cluster key.
var errUndecryptable = errors.New("it was not encrypted with a cluster key that is in use")

// urlSafeBase64 is an encoding that is safe in cookies and URLs.
var urlSafeBase64 = base64.RawURLEncoding.Strict()

// Encrypt encrypts and authenticates a text, so that only holders of the cluster key can read or
// forge it. A ciphertext for one purpose is invalid for any other. It also becomes invalid when the
// current signing key is removed.
func (cr *Credentials) Encrypt(purpose string, text []byte) (string, error) {
	keys := cr.secrets().keys
	if len(keys) == 0 {
		return "", errors.New("encrypt: there is no cluster key")
	}
	c, err := keys[0].cipher(purpose)
	if err != nil {
		return "", err
	}
	return urlSafeBase64.EncodeToString(c.Seal(nil, nil, text, nil)), nil
}

// Decrypt is the inverse of Encrypt. It tries all trusted cluster keys.
func (cr *Credentials) Decrypt(purpose, encrypted string) ([]byte, error) {
	b, err := urlSafeBase64.DecodeString(encrypted)
	if err != nil || urlSafeBase64.EncodeToString(b) != encrypted { // accept only the canonical encoding, so that callers can detect reuse
		return nil, errUndecryptable
	}
	for _, k := range cr.secrets().keys {
		c, err := k.cipher(purpose)
		if err != nil {
			return nil, err
		}
		if text, err := c.Open(nil, nil, b, nil); err == nil {
			return text, nil
		}
	}
	return nil, errUndecryptable
}

// SigningSecret returns a secret for one purpose, which only holders of the current signing key know.
// It returns nil if there is no cluster key.
func (cr *Credentials) SigningSecret(purpose string) ([]byte, error) {
	keys := cr.secrets().keys
	if len(keys) == 0 {
		return nil, nil
	}
	return keys[0].derive("taskraft signs " + purpose)
}

// derive returns 32 bytes that depend only on the key and on info.
func (k *Key) derive(info string) ([]byte, error) {
	secret, err := k.ca.Bytes()
	if err != nil {
		return nil, err
	}
	return hkdf.Key(sha256.New, secret, nil, info, 32)
}

// cipher returns a cipher whose key is derived for one purpose, and is the same on every master.
func (k *Key) cipher(purpose string) (cipher.AEAD, error) {
	derivedKey, err := k.derive("taskraft encrypts " + purpose)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(derivedKey)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
