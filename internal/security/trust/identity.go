package trust

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// KeyMismatchError means that the peer has a different cluster key than expected.
type KeyMismatchError struct {
	Got, Want Pin
	Token     bool // the expected key is the one that a token names
	CAFile    bool // the expected key comes from the CA file, which a client with a JWT uses
}

func (e *KeyMismatchError) Error() string { return "it " + e.text() }

func (e *KeyMismatchError) text() string {
	if e.CAFile {
		return fmt.Sprintf("has cluster key %s, but the CA file is for %s", e.Got.Short(), e.Want.Short())
	}
	if e.Token {
		return fmt.Sprintf("has cluster key %s, but the token is for %s", e.Got.Short(), e.Want.Short())
	}
	return fmt.Sprintf("has cluster key %s, ours is %s", e.Got.Short(), e.Want.Short())
}

var (
	// errUntrustedCert means that the peer presented no certificate, or one from an unrelated CA.
	errUntrustedCert = errors.New("it presented no Taskraft cluster certificate")
	// errTokenForOtherKey means that a token is for a cluster key that this master does not have,
	// or no longer has.
	errTokenForOtherKey = errors.New("its token is for another cluster key")
)

// Identity is the verified identity of a connection's peer.
type Identity struct {
	Role  Role // empty for a peer without a certificate
	Token Pin  // the id of the peer's token, if it has presented one; the cluster may not know it
	Key   Pin  // the cluster key that verified the peer or, for a peer with a token, the key that it has requested
}

// identify verifies the peer's certificate, and returns its role or its token. It ignores host
// names, because the cluster's CA signs only for holders of its own key. It checks validity dates
// only for the role Guest, whose holder has a certificate file but not the key.
func (s secrets) identify(state tls.ConnectionState) (Identity, error) {
	certs := state.PeerCertificates
	if len(certs) == 0 {
		return Identity{}, errUntrustedCert
	}
	if len(s.keys) == 0 {
		return s.identifyMaster(certs)
	}
	if id, ok := tokenIDFromCert(certs[0]); ok {
		key := pinFromServerName(state.ServerName)
		if !s.trusts(key) {
			return Identity{}, errTokenForOtherKey
		}
		return Identity{Role: Holder, Token: id, Key: key}, nil
	}
	for _, k := range s.keys {
		if certs[0].CheckSignatureFrom(k.root) == nil {
			role, err := certificateRole(certs[0], time.Now())
			return Identity{Role: role, Key: k.pin}, err
		}
	}
	if len(certs) > 1 && strings.HasPrefix(certs[1].Subject.CommonName, caNamePrefix) {
		return Identity{}, &KeyMismatchError{Got: computePin(certs[1].RawSubjectPublicKeyInfo), Want: s.pin()}
	}
	return Identity{}, errUntrustedCert
}

func certificateRole(c *x509.Certificate, now time.Time) (Role, error) {
	for _, r := range []Role{Master, Root, Guest} {
		if !slices.Contains(c.Subject.OrganizationalUnit, string(r)) {
			continue
		}
		if r == Guest && (now.After(c.NotAfter) || now.Before(c.NotBefore)) {
			return "", fmt.Errorf("its certificate expired on %s", c.NotAfter.Format(time.DateTime))
		}
		return r, nil
	}
	return "", errors.New("its certificate has no known role")
}
