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

// Role is what the CA says of the holder of a certificate.
type Role string

// The roles. Masters and root have the cluster key; only a master's certificate opens the Raft
// port. A guest has nothing but a certificate in a file, so its dates count. The CA says nothing of
// who has a token: its rights are in the table.
const (
	Master Role = "master"
	Root   Role = "root"
	Guest  Role = "guest"
	Holder Role = "token"
)

// serverNameSuffix is the end of the name by which our own programs ask for a key's certificate.
const serverNameSuffix = ".taskraft.internal"

var (
	fixedNotBefore = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
	noExpiry       = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC) // as RFC 5280 says: no end
)

// caNamePrefix begins the name of every cluster's CA, which its pin completes.
const caNamePrefix = "taskraft cluster "

func (p Pin) caName() pkix.Name { return pkix.Name{CommonName: caNamePrefix + p.String()} }

// placeholderCA stands for a CA in a list of those that count: who has a token knows no more of it.
func placeholderCA(ca Pin) *x509.Certificate {
	name, err := asn1.Marshal(ca.caName().ToRDNSequence())
	if err != nil {
		panic(err) // it is made of letters
	}
	return &x509.Certificate{Raw: name, RawSubject: name}
}

// newCACertificate makes the CA's certificate. Only its public key matters to our own programs.
func (k *Key) newCACertificate() (*x509.Certificate, error) {
	t := &x509.Certificate{
		SerialNumber: k.pin.serial(), Subject: k.pin.caName(), SubjectKeyId: k.pin[:],
		NotBefore: fixedNotBefore, NotAfter: noExpiry,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(nil, t, t, k.ca.Public(), k.ca) // nil: RFC 6979, without chance
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// Dates of a certificate, for browsers and other programs of others: theirs may have a
// clock that is a little off.
const (
	certBackdatePeriod = 30 * 24 * time.Hour
	certLifetime       = 60 * 24 * time.Hour
	certRenewInterval  = 24 * time.Hour
)

// issue makes a certificate, whose key exists only in this process.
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
		t.DNSNames = nil // it serves nobody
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
