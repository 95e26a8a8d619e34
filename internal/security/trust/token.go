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

// tokenSecretBytes is how many of a token's bytes are secret. The rest are the pin of the cluster
// key.
const tokenSecretBytes = secretBytes - len(Pin{})

// Token is the credential of a process that has no cluster key. It consists of a private key, whose
// possession TLS proves without sending it, and the pin of the cluster key that the token is for.
type Token struct {
	privateKey    *ecdsa.PrivateKey
	id            Pin
	clusterKeyPin Pin
	sum           [sha256.Size]byte
}

// NewToken generates a random token for the cluster key with the given pin, and returns its text.
func NewToken(cluster Pin) string {
	b := make([]byte, tokenSecretBytes, secretBytes)
	rand.Read(b)
	return encodeSecret(tokenPrefix, append(b, cluster[:]...))
}

// ParseToken parses the text of a token. It returns ErrCorrupted or ErrWrongKind for malformed
// text.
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
	return &Token{privateKey: privateKey, id: computePin(spki), clusterKeyPin: Pin(secret[tokenSecretBytes:]), sum: HashBearer(line)}, nil
}

// HashBearer returns the hash by which a master recognizes a token that is sent as a bearer token.
func HashBearer(line string) [sha256.Size]byte { return sha256.Sum256([]byte(line)) }

// ID returns the fingerprint of the token's public key, which is not secret.
func (t *Token) ID() Pin { return t.id }

// Sum returns the [HashBearer] of the token's text.
func (t *Token) Sum() [sha256.Size]byte { return t.sum }

// Cluster returns the pin of the cluster key that the token is for.
func (t *Token) Cluster() Pin { return t.clusterKeyPin }

// String returns the token's short id, so that the secret never appears in logs.
func (t *Token) String() string { return "token " + t.id.Short() }

// certificate returns a self-signed certificate for the token's public key.
func (t *Token) certificate() (*tls.Certificate, error) {
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: tokenSubject}, NotBefore: fixedNotBefore, NotAfter: noExpiry,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, t.privateKey.Public(), t.privateKey)
	if err != nil {
		return nil, fmt.Errorf("create a token's certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: t.privateKey}, nil
}

// tokenSubject is the subject of every token's certificate. Only the public key identifies the
// holder.
const tokenSubject = "taskraft token"

// tokenIDFromCert returns the id of the token that a certificate belongs to, or false if it is not
// a token's certificate. TLS has already proved that the peer has the private key.
func tokenIDFromCert(c *x509.Certificate) (Pin, bool) {
	if c.Subject.CommonName != tokenSubject {
		return Pin{}, false
	}
	return computePin(c.RawSubjectPublicKeyInfo), true
}

// identifyMaster verifies a peer's certificate and returns its identity. The certificate must be
// signed by a trusted cluster key, which is one that is pinned in the token or in the CA file.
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
