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

// Pin names a public key: the first half of its SHA-256, as SubjectPublicKeyInfo.
type Pin [16]byte

func computePin(spki []byte) Pin {
	sum := sha256.Sum256(spki)
	return Pin(sum[:16])
}

// String returns the pin as it stands in names of hosts and certificates.
func (p Pin) String() string { return lowerBase32.EncodeToString(p[:]) }

// Short returns the beginning of the pin, which is enough for people to tell keys apart.
func (p Pin) Short() string { return p.String()[:8] }

// Key is a cluster key: whoever has it can make the certificate of a master.
type Key struct {
	ca   *ecdsa.PrivateKey
	root *x509.Certificate
	pin  Pin
}

// NewKey draws a cluster key and returns the line that its file has.
func NewKey() string {
	b := make([]byte, secretBytes)
	rand.Read(b)
	return encodeSecret(keyPrefix, b)
}

// ParseKey derives the CA from the line of a cluster key: the same one on every master.
// Errors: ErrCorrupted, ErrWrongKind.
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
		return nil, fmt.Errorf("make the certificate of the CA: %w", err)
	}
	return k, nil
}

// Pin names the key; it is no secret.
func (k *Key) Pin() Pin { return k.pin }

// deriveKey makes a P-256 key from a secret, the same one everywhere and for ever: see
// docs/adr/0010-cluster-key.md.
func deriveKey(secret, salt []byte, purpose string) (*ecdsa.PrivateKey, error) {
	for i := range 8 { // one in 2^32 numbers is out of range
		b, err := hkdf.Key(sha256.New, secret, salt, fmt.Sprintf("taskraft %s %d", purpose, i), 32)
		if err != nil {
			return nil, err
		}
		if k, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), b); err == nil {
			return k, nil
		}
	}
	return nil, errors.New("no key in eight tries")
}

// serial is a number for the CA's own certificate: browsers refuse two CAs that share one.
func (p Pin) serial() *big.Int {
	n := new(big.Int).SetBytes(p[:])
	return n.Add(n, big.NewInt(1)) // never 0
}
