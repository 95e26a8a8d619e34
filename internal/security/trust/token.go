package trust

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"math/big"
	"strings"
)

// tokenSecretBytes is how many of a token's bytes are secret. The others are the pin of the cluster.
const tokenSecretBytes = secretBytes - len(Pin{})

// Token is the line by which who has no cluster key is let in. It is a private key, which TLS proves
// without sending it, and the name of the cluster that it is for.
type Token struct {
	privateKey *ecdsa.PrivateKey
	id         Pin
	cluster    Pin
	sum        [sha256.Size]byte
}

// NewToken draws a token for the cluster of a key, and returns its line.
func NewToken(cluster Pin) string {
	b := make([]byte, tokenSecretBytes, secretBytes)
	rand.Read(b)
	return encodeSecret(tokenPrefix, append(b, cluster[:]...))
}

// ParseToken reads a token's line. Errors: ErrCorrupted, ErrWrongKind.
func ParseToken(line string) (*Token, error) {
	line = strings.TrimSpace(line)
	secret, err := decodeSecret(tokenPrefix, line)
	if err != nil {
		return nil, err
	}
	privateKey, err := deriveKey(secret[:tokenSecretBytes], secret[tokenSecretBytes:], "token")
	if err != nil {
		return nil, err
	}
	spki, err := x509.MarshalPKIXPublicKey(privateKey.Public())
	if err != nil {
		return nil, err
	}
	return &Token{privateKey: privateKey, id: computePin(spki), cluster: Pin(secret[tokenSecretBytes:]), sum: HashBearer(line)}, nil
}

// HashBearer is how a master recognizes a line that is sent as a bearer.
func HashBearer(line string) [sha256.Size]byte { return sha256.Sum256([]byte(line)) }

// ID names the token's public key; it is no secret.
func (t *Token) ID() Pin { return t.id }

// Sum returns HashBearer the token's line.
func (t *Token) Sum() [sha256.Size]byte { return t.sum }

// Cluster names the cluster key of the masters that the token is for.
func (t *Token) Cluster() Pin { return t.cluster }

// String returns the token's id: the line is in no log.
func (t *Token) String() string { return "token " + t.id.Short() }

// certificate carries the token's public key. Nobody signs it but the key itself.
func (t *Token) certificate() (*tls.Certificate, error) {
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: tokenSubject}, NotBefore: fixedNotBefore, NotAfter: noExpiry,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, t.privateKey.Public(), t.privateKey)
	if err != nil {
		return nil, fmt.Errorf("make a token's certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: t.privateKey}, nil
}

// tokenSubject is in every token's certificate, whose holder its key alone tells.
const tokenSubject = "taskraft token"

// tokenIDFromCert returns which token's certificate it is; false: it is none. TLS has proved that the other
// side has its key.
func tokenIDFromCert(c *x509.Certificate) (Pin, bool) {
	if c.Subject.CommonName != tokenSubject {
		return Pin{}, false
	}
	return computePin(c.RawSubjectPublicKeyInfo), true
}

// identifyMaster returns who serves, if it has a cluster key that the token or the CA file names.
func (s secrets) identifyMaster(certs []*x509.Certificate) (Identity, error) {
	if len(certs) < 2 {
		return Identity{}, errUntrustedCert
	}
	pin := computePin(certs[1].RawSubjectPublicKeyInfo)
	if !s.trusts(pin) {
		return Identity{}, &KeyMismatchError{Got: pin, Want: s.pin(), Token: s.token != nil, CAFile: s.jwt != ""}
	}
	if certs[0].CheckSignatureFrom(certs[1]) != nil {
		return Identity{}, errUntrustedCert
	}
	role, err := certificateRole(certs[0], fixedNotBefore)
	return Identity{Role: role, Key: pin}, err
}
