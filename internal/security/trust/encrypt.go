package trust

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"
)

// errUndecryptable is a text that no holder of a present cluster key has encrypted for this purpose.
var errUndecryptable = errors.New("it was not encrypted with a cluster key that is in use")

// urlSafeBase64 is what fits into cookies and addresses.
var urlSafeBase64 = base64.RawURLEncoding.Strict()

// Encrypt encrypts a text that every holder of the cluster key can read, and nobody else can make.
// What was encrypted for one purpose is good for no other. It ends with the key that signs now.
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

// Decrypt is the opposite of Encrypt, for all cluster keys that are trusted.
func (cr *Credentials) Decrypt(purpose, encrypted string) ([]byte, error) {
	b, err := urlSafeBase64.DecodeString(encrypted)
	if err != nil || urlSafeBase64.EncodeToString(b) != encrypted { // a text has one form, so that it can be used once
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

// cipher derives a key for one purpose alone, the same one on every master.
func (k *Key) cipher(purpose string) (cipher.AEAD, error) {
	secret, err := k.ca.Bytes()
	if err != nil {
		return nil, err
	}
	derivedKey, err := hkdf.Key(sha256.New, secret, nil, "taskraft encrypts "+purpose, 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(derivedKey)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
