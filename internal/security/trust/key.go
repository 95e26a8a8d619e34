package trust

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
)

// Pin is the fingerprint of a public key: the first half of the SHA-256 of its
// SubjectPublicKeyInfo.
type Pin [16]byte

func computePin(spki []byte) Pin {
	sum := sha256.Sum256(spki)
	return Pin(sum[:16])
}

// String returns the pin as it appears in host names and certificates.
func (p Pin) String() string { return lowerBase32.EncodeToString(p[:]) }

// Short returns a prefix of the pin that is long enough for users to tell keys apart.
func (p Pin) Short() string { return p.String()[:8] }

// Key is a cluster key. Its holder can issue a master's certificate.
type Key struct {
	ca   *ecdsa.PrivateKey
	root *x509.Certificate
	pin  Pin
}

// NewKey generates a random cluster key, and returns its line for a key file.
func NewKey() string {
	b := make([]byte, secretBytes)
	rand.Read(b)
	return encodeSecret(keyPrefix, b)
}

// ParseKey parses the line of a cluster key and derives its CA, which is the same on every master.
// It returns ErrCorrupted or ErrWrongKind for a malformed line.
func ParseKey(line string) (*Key, error) {
	secret, err := decodeSecret(keyPrefix, line)
	if err != nil {
		return nil, err
	}
	ca, err := deriveKey(secret, nil, "ca")
	if err != nil {
		return nil, err
	}
	spki, err := x509.MarshalPKIXPublicKey(ca.Public())
	if err != nil {
		return nil, err
	}
	k := &Key{ca: ca, pin: computePin(spki)}
	if k.root, err = k.newCACertificate(); err != nil {
		return nil, fmt.Errorf("create the CA certificate: %w", err)
	}
	return k, nil
}

// Pin returns the key's fingerprint, which is not secret.
func (k *Key) Pin() Pin { return k.pin }

// deriveKey derives a P-256 key from a secret. The derivation is deterministic and must never
// change. See docs/adr/0010-cluster-key.md.
func deriveKey(secret, salt []byte, purpose string) (*ecdsa.PrivateKey, error) {
	// About one in 2^32 derived values is not a valid P-256 private key, so try several.
	for i := range 8 {
		b, err := hkdf.Key(sha256.New, secret, salt, fmt.Sprintf("taskraft %s %d", purpose, i), 32)
		if err != nil {
			return nil, err
		}
		if k, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), b); err == nil {
			return k, nil
		}
	}
	return nil, errors.New("failed to derive a valid key in eight tries")
}

// serial returns the serial number of the CA's certificate. It depends on the pin, because browsers
// reject two CAs that share a serial number.
func (p Pin) serial() *big.Int {
	n := new(big.Int).SetBytes(p[:])
	return n.Add(n, big.NewInt(1)) // never 0
}
