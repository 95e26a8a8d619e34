package trust

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// Service identifies a port of a master or push worker. Its value is the ALPN protocol that both
// sides name in the handshake, so that a connection cannot be diverted to a different port.
type Service string

// The services.
const (
	Raft Service = "taskraft-raft/1"
	GRPC Service = "h2"
	HTTP Service = "http/1.1"

	// Faktory is the port for clients of the Faktory job protocol. Unlike the others, its value is
	// not negotiated in the handshake, because those clients name no ALPN protocol.
	Faktory Service = "faktory"
)

// Credentials holds a process's cluster key, token or JWT. It provides the certificates that the
// process presents, and decides which peers the process trusts. It is safe for concurrent use.
type Credentials struct {
	role         Role
	name         string
	hosts        []string
	file         *secretFile   // reloaded by WatchFiles; nil if the secrets are fixed
	reloadWakeup chan struct{} // signalled after a failed handshake

	// publicCert is presented to clients that do not request the cluster's own certificate. If it
	// is nil, they get the cluster's certificate.
	publicCert *Public

	mu            sync.Mutex // guards the fields below
	current       secrets
	certs         map[Pin]*tls.Certificate // keyed by the pin of the cluster key
	certsIssuedAt time.Time
	conns         map[*Conn]struct{} // the open connections whose peer was verified with a trusted key

	lastOutdatedClose time.Time // when CloseOutdated last closed a connection
}

// secrets holds the material with which a process authenticates: a token, a JWT, or cluster keys.
type secrets struct {
	token         *Token
	keys          []*Key // the trusted cluster keys; the first is the signing key, which is used by default
	jwt           string
	clusterCAPins []Pin // the pins of the cluster keys in the CA file; set only if jwt is

	// otherCAs holds the CAs in the CA file that belong to no cluster key, such as a proxy's. It is
	// nil if there are none, or if jwt is not set.
	otherCAs    *x509.CertPool
	otherCAsSum Pin // a fingerprint of otherCAs
}

// tokenID returns the id of the token, or zero if there is none.
func (s secrets) tokenID() Pin {
	if s.token == nil {
		return Pin{}
	}
	return s.token.id
}

// String describes the secrets without revealing them.
func (s secrets) String() string {
	if s.token != nil {
		return s.token.String()
	}
	if s.jwt != "" {
		return "JWT"
	}
	names := make([]string, len(s.keys))
	for i, k := range s.keys {
		names[i] = k.pin.Short()
	}
	return strings.Join(names, " ")
}

// pin returns the fingerprint of the default cluster key. That is the first key in the key file, or
// else the key that the token or the CA file names. It is zero for a JWT whose CA file lacks the
// cluster's CA.
func (s secrets) pin() Pin {
	if s.token != nil {
		return s.token.clusterKeyPin
	}
	if len(s.clusterCAPins) > 0 {
		return s.clusterCAPins[0]
	}
	if s.jwt != "" {
		return Pin{}
	}
	return s.keys[0].pin
}

// trusts reports whether the cluster key with this pin is trusted.
func (s secrets) trusts(pin Pin) bool {
	return (s.token != nil && s.token.clusterKeyPin == pin) || slices.Contains(s.clusterCAPins, pin) ||
		slices.ContainsFunc(s.keys, func(k *Key) bool { return k.pin == pin })
}

// newCredentials returns credentials with the given secrets, and issues their first certificates.
func newCredentials(file *secretFile, s secrets, role Role, name string, hosts []string) (*Credentials, error) {
	creds := &Credentials{file: file, current: s, role: role, name: name, hosts: hosts, reloadWakeup: make(chan struct{}, 1), conns: map[*Conn]struct{}{}}
	_, err := creds.certificate(s.pin())
	return creds, err
}

// FromKeys returns credentials that present certificates with the given role and name. The
// certificates also list hosts, which are names or IP addresses, so that third-party programs can
// verify them.
func FromKeys(keys []*Key, role Role, name string, hosts ...string) (*Credentials, error) {
	return newCredentials(nil, secrets{keys: keys}, role, name, hosts)
}

// MasterFromKeyFile returns the credentials of a master whose cluster key is in a file.
func MasterFromKeyFile(path, name string, hosts ...string) (*Credentials, error) {
	return loadCredentials(keyFile.withPath(path), Master, name, hosts)
}

// RootFromKeyFile reads the cluster key from a file, and returns credentials for a process that is
// not a master. It returns nil if path is empty.
func RootFromKeyFile(path, name string) (*Credentials, error) {
	if path == "" {
		return nil, nil
	}
	creds, err := loadCredentials(keyFile.withPath(path), Root, name, nil)
	if err != nil {
		return nil, fmt.Errorf("read the cluster key: %w", err)
	}
	return creds, nil
}

// FromToken returns the credentials of a token's holder. As a server, they accept only masters.
func FromToken(t *Token) (*Credentials, error) {
	return newCredentials(nil, secrets{token: t}, Holder, "", nil)
}

// FromTokenFile is like FromToken, for a token in a file. The token may be a JWT, and only in that
// case is caFile read.
func FromTokenFile(path, caFile string) (*Credentials, error) {
	f := tokenFile.withPath(path)
	f.caFile = caFile
	creds, err := loadCredentials(f, Holder, "", nil)
	if err != nil {
		return nil, fmt.Errorf("read the token: %w", err)
	}
	return creds, nil
}

func loadCredentials(f *secretFile, role Role, name string, hosts []string) (*Credentials, error) {
	s, err := f.read()
	if err != nil {
		return nil, err
	}
	return newCredentials(f, s, role, name, hosts)
}

func (cr *Credentials) secrets() secrets {
	cr.mu.Lock()
	defer cr.mu.Unlock()
	return cr.current
}

// Pin returns the fingerprint of the default cluster key. That is the first key in the key file, or
// else the key that the token is for.
func (cr *Credentials) Pin() Pin { return cr.secrets().pin() }

// HasToken reports whether the credentials are a token or a JWT. It is false for nil.
func (cr *Credentials) HasToken() bool { return cr != nil && cr.role == Holder }

// Trusts reports whether a cluster key is trusted. Tokens for other keys are not accepted.
func (cr *Credentials) Trusts(key Pin) bool { return cr.secrets().trusts(key) }

// certificate returns the certificate to present to a peer that requests the cluster key with this
// pin. If that key is unknown, it returns the certificate for the default key. It reissues the
// certificates when they are due for renewal.
func (cr *Credentials) certificate(pin Pin) (*tls.Certificate, error) {
	cr.mu.Lock()
	defer cr.mu.Unlock()
	if cr.certs == nil || time.Since(cr.certsIssuedAt) > certRenewInterval {
		certs, err := cr.current.certificates(cr.role, cr.name, cr.hosts)
		if err != nil {
			return nil, fmt.Errorf("create a certificate: %w", err)
		}
		cr.certs, cr.certsIssuedAt = certs, time.Now()
	}
	if c := cr.certs[pin]; c != nil {
		return c, nil
	}
	return cr.certs[cr.current.pin()], nil
}

func (s secrets) certificates(role Role, name string, hosts []string) (map[Pin]*tls.Certificate, error) {
	if s.token != nil {
		c, err := s.token.certificate()
		return map[Pin]*tls.Certificate{s.token.clusterKeyPin: c}, err
	}
	if s.jwt != "" {
		return map[Pin]*tls.Certificate{s.pin(): {}}, nil // a JWT's holder presents no certificate
	}
	certs := make(map[Pin]*tls.Certificate)
	for _, k := range s.keys {
		c, err := k.issue(role, name, hosts, time.Now(), certLifetime)
		if err != nil {
			return nil, err
		}
		certs[k.pin] = c
	}
	return certs, nil
}

// authorities returns the trusted CAs, from which the peer chooses one for its certificate.
func (s secrets) authorities() *x509.CertPool {
	pool := x509.NewCertPool()
	if s.token != nil {
		pool.AddCert(placeholderCA(s.token.clusterKeyPin))
	}
	for _, k := range s.keys {
		pool.AddCert(k.root)
	}
	return pool
}
