package trust

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"net"
	"slices"
	"time"
)

// Role is the role of a peer, as its certificate proves it.
type Role string

// The roles that a peer can have.
//   - Master is a master, which has the cluster key. Only this role may use the Raft port.
//   - Root is any other process that has the cluster key.
//   - Guest is a program that has only a certificate file. The certificate's validity dates are
//     checked.
//   - Holder is a client with a token. The cluster's CA does not sign tokens, and their permissions
//     are in the replicated state.
const (
	Master Role = "master"
	Root   Role = "root"
	Guest  Role = "guest"
	Holder Role = "token"
)

// serverNameSuffix follows the pin in the TLS server name with which Taskraft's programs request
// the certificate of a cluster key.
const serverNameSuffix = ".taskraft.internal"

var (
	fixedNotBefore = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	noExpiry       = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) // RFC 5280's value for no expiry
)

// caNamePrefix starts the name of every cluster's CA. The pin follows it.
const caNamePrefix = "taskraft cluster "

func (p Pin) caName() pkix.Name { return pkix.Name{CommonName: caNamePrefix + p.String()} }

// placeholderCA returns a stub certificate that has only the name of a cluster's CA, for the list
// of acceptable CAs in a TLS handshake. A process that has only a token knows nothing else about
// the CA.
func placeholderCA(ca Pin) *x509.Certificate {
	name, err := asn1.Marshal(ca.caName().ToRDNSequence())
	if err != nil {
		panic(err) // the name is plain ASCII
	}
	return &x509.Certificate{Raw: name, RawSubject: name}
}

// newCACertificate creates the CA's certificate. Taskraft's programs use only its public key.
func (k *Key) newCACertificate() (*x509.Certificate, error) {
	t := &x509.Certificate{
		SerialNumber: k.pin.serial(), Subject: k.pin.caName(), SubjectKeyId: k.pin[:],
		NotBefore: fixedNotBefore, NotAfter: noExpiry,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	// a nil random source signs deterministically (RFC 6979)
	der, err := x509.CreateCertificate(nil, t, t, k.ca.Public(), k.ca)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// The validity of issued certificates matters only to browsers and other third-party programs. It
// has wide margins, because their clocks may be wrong.
const (
	certBackdatePeriod = 30 * 24 * time.Hour
	certLifetime       = 60 * 24 * time.Hour
	certRenewInterval  = 24 * time.Hour
)

// issue issues a certificate for a new private key, which exists only in this process's memory.
func (k *Key) issue(role Role, name string, hosts []string, now time.Time, lifetime time.Duration) (*tls.Certificate, error) {
	privateKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 120))
	if err != nil {
		return nil, err
	}
	t := &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: name, OrganizationalUnit: []string{string(role)}},
		NotBefore: now.Add(-certBackdatePeriod), NotAfter: now.Add(lifetime), KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		DNSNames:    []string{k.pin.String() + serverNameSuffix},
	}
	if role == Guest {
		t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
		// A Guest certificate is only for clients, so it needs no server name.
		t.DNSNames = nil
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else if h != "" && !slices.Contains(t.DNSNames, h) {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, t, k.root, privateKey.Public(), k.ca)
	if err != nil {
		return nil, err
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	return &tls.Certificate{Certificate: [][]byte{der, k.root.Raw}, PrivateKey: privateKey, Leaf: leaf}, nil
}
