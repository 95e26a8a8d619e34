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

// Service is one of a master's ports, or a push worker's. Its text is the protocol that
// both sides name in the handshake, so that no connection reaches another port than it was
// made for.
type Service string

// The services.
const (
	Raft Service = "taskraft-raft/1"
	GRPC Service = "h2"
	HTTP Service = "http/1.1"

	// Faktory's clients name no protocol.
	Faktory Service = "faktory"
)

// Credentials is a holder of the cluster key, or of a token: what it shows to others, and whom it
// believes. Its methods may be called from any goroutine.
type Credentials struct {
	role         Role
	name         string
	hosts        []string
	file         *secretFile   // that Follow reads anew; nil: what it has stays
	reloadWakeup chan struct{} // holds a value after a handshake that failed

	publicCert *Public // for callers who do not name the cluster; nil: they get the certificate of the cluster's

	mu            sync.Mutex // guards the rest
	current       secrets
	certs         map[Pin]*tls.Certificate // by cluster key
	certsIssuedAt time.Time
	conns         map[*Conn]struct{} // for which one of the keys vouches

	lastOutdatedClose time.Time // when CloseOutdated last closed one
}

// secrets are what a party proves itself by: a token, a JWT, or cluster keys.
type secrets struct {
	token *Token
	keys  []*Key // the first signs, all are trusted
	jwt   string
	cas   []Pin // with a JWT: the cluster keys of the CA file

	otherCAs    *x509.CertPool // with a JWT: the rest of the CA file; nil: there is none
	otherCAsSum Pin            // changes with otherCAs
}

// tokenID names the token that connections are authenticated with. It is zero without one.
func (s secrets) tokenID() Pin {
	if s.token == nil {
		return Pin{}
	}
	return s.token.id
}

// String names what they are; nobody is let in by it.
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

// pin names the key that signs, or that the token is for. It is zero for a JWT without the cluster's CA.
func (s secrets) pin() Pin {
	if s.token != nil {
		return s.token.cluster
	}
	if len(s.cas) > 0 {
		return s.cas[0]
	}
	if s.jwt != "" {
		return Pin{}
	}
	return s.keys[0].pin
}

// trusts reports whether a cluster key is one of those that count.
func (s secrets) trusts(pin Pin) bool {
	return s.token != nil && s.token.cluster == pin || slices.Contains(s.cas, pin) ||
		slices.ContainsFunc(s.keys, func(k *Key) bool { return k.pin == pin })
}

func newCredentials(file *secretFile, s secrets, role Role, name string, hosts []string) (*Credentials, error) {
	creds := &Credentials{file: file, current: s, role: role, name: name, hosts: hosts, reloadWakeup: make(chan struct{}, 1), conns: map[*Conn]struct{}{}}
	_, err := creds.certificate(s.pin())
	return creds, err
}

// FromKeys returns a party that shows certificates for its role and name. Programs of others
// can check them for hosts, names or IP addresses.
func FromKeys(keys []*Key, role Role, name string, hosts ...string) (*Credentials, error) {
	return newCredentials(nil, secrets{keys: keys}, role, name, hosts)
}

// MasterFromKeyFile returns the party of a master that has the cluster key in a file.
func MasterFromKeyFile(path, name string, hosts ...string) (*Credentials, error) {
	return loadCredentials(keyFile.withPath(path), Master, name, hosts)
}

// RootFromKeyFile returns the party of a program that has the cluster key in a file, and is no
// master. For "" it is nil.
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

// FromToken returns the party of who has a token. It serves nobody but masters.
func FromToken(t *Token) (*Credentials, error) {
	return newCredentials(nil, secrets{token: t}, Holder, "", nil)
}

// FromTokenFile is FromToken for a token in a file. The token may be a JWT, and only then is caFile read.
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

// Pin names the key that signs, or that the token is for.
func (cr *Credentials) Pin() Pin { return cr.secrets().pin() }

// HasToken reports whether it is a token's holder; a nil Party is not.
func (cr *Credentials) HasToken() bool { return cr != nil && cr.role == Holder }

// Trusts reports whether a cluster key counts here. Tokens for others do not.
func (cr *Credentials) Trusts(key Pin) bool { return cr.secrets().trusts(key) }

// certificate returns the certificate of a key, or of the key that signs if it is not ours.
func (cr *Credentials) certificate(pin Pin) (*tls.Certificate, error) {
	cr.mu.Lock()
	defer cr.mu.Unlock()
	if cr.certs == nil || time.Since(cr.certsIssuedAt) > certRenewInterval {
		certs, err := cr.current.certificates(cr.role, cr.name, cr.hosts)
		if err != nil {
			return nil, fmt.Errorf("make a certificate: %w", err)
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
		return map[Pin]*tls.Certificate{s.token.cluster: c}, err
	}
	if s.jwt != "" {
		return map[Pin]*tls.Certificate{s.pin(): {}}, nil // it presents none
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

// authorities are the CAs whose certificates count, for the other side to choose one.
func (s secrets) authorities() *x509.CertPool {
	pool := x509.NewCertPool()
	if s.token != nil {
		pool.AddCert(placeholderCA(s.token.cluster))
	}
	for _, k := range s.keys {
		pool.AddCert(k.root)
	}
	return pool
}
