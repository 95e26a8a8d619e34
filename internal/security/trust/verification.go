package trust

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"

	"github.com/taskraft/taskraft/internal/input/textfile"
)

// Verification is a way in which a client verifies a server. Each way needs a different server
// name, and therefore its own handshake.
type Verification int

const (
	// ByKey accepts a server that proves that it has the cluster key. The host name is not checked,
	// because a cluster's CA signs for no other server.
	ByKey Verification = iota
	// ByName is ordinary TLS verification, for a client that has a JWT and a CA file. It trusts the
	// CAs in that file that are not the cluster's, such as a proxy's CA. Those CAs also sign for
	// other sites, so the server's certificate must match the host name.
	ByName
)

// Verifications returns the ways in which these credentials can verify a server, in the order in
// which to try them. The result is never empty.
func (cr *Credentials) Verifications() []Verification {
	switch s := cr.secrets(); {
	case s.otherCAs == nil:
		return []Verification{ByKey}
	case len(s.clusterCAPins) == 0:
		return []Verification{ByName}
	}
	return []Verification{ByKey, ByName}
}

// SecureBy is like Secure, but uses one of the [Credentials.Verifications]. addr is the server's
// host:port.
func (cr *Credentials) SecureBy(ctx context.Context, verification Verification, to Service, addr string, raw net.Conn) (*Conn, error) {
	s := cr.secrets()
	// The CA file may have been reloaded since the caller chose ByName, and may no longer have a CA
	// for it.
	if verification == ByKey || s.otherCAs == nil {
		return cr.Secure(ctx, to, raw)
	}
	cfg := s.hostNameClientConfig(to)
	cfg.ServerName, _, _ = net.SplitHostPort(addr) // without a name the handshake fails
	c := newOutgoing(to, raw)
	c.peer.Key = s.otherCAsSum
	return cr.clientHandshake(ctx, c, cfg)
}

// hostNameClientConfig returns the TLS configuration that verifies a server by its host name (see
// [ByName]). It leaves ServerName unset.
func (s secrets) hostNameClientConfig(to Service) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{string(to)}, RootCAs: s.otherCAs}
}

// StandardTLSConfig returns a configuration for ordinary TLS that trusts the system's CAs and those
// in caFile, which may be "".
func StandardTLSConfig(caFile string) (*tls.Config, error) {
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile == "" {
		return cfg, nil
	}
	ca, err := textfile.ReadFile(caFile)
	if err != nil {
		return nil, fmt.Errorf("read the CA file: %w", err)
	}
	if cfg.RootCAs, err = x509.SystemCertPool(); err != nil {
		cfg.RootCAs = x509.NewCertPool()
	}
	if !cfg.RootCAs.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("the CA file %s has no certificate", caFile)
	}
	return cfg, nil
}

// trustsConn reports whether the cluster key or the CAs that verified a connection are still
// trusted.
func (s secrets) trustsConn(c *Conn) bool {
	return s.trusts(c.peer.Key) || (s.otherCAs != nil && c.peer.Key == s.otherCAsSum)
}
