package trust

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
)

// Secure performs the TLS handshake on an outgoing connection to a service, and closes the
// connection if that fails. [Explain] describes the error.
func (cr *Credentials) Secure(ctx context.Context, to Service, raw net.Conn) (*Conn, error) {
	return cr.secure(ctx, to, raw, requireClusterKey)
}

func (cr *Credentials) secure(ctx context.Context, to Service, raw net.Conn, accept func(Identity) error) (*Conn, error) {
	c := newOutgoing(to, raw)
	return cr.clientHandshake(ctx, c, cr.clientConfig(to, &c.peer, accept))
}

func newOutgoing(to Service, raw net.Conn) *Conn {
	return &Conn{raw: raw, batcher: &batchingConn{Conn: raw}, service: to, tlsAuthenticated: true}
}

// clientHandshake secures an outgoing connection, or closes it after an error.
func (cr *Credentials) clientHandshake(ctx context.Context, c *Conn, cfg *tls.Config) (*Conn, error) {
	t := tls.Client(c.batcher, cfg)
	err := t.HandshakeContext(ctx)
	if err == nil {
		c.Conn = t
		err = cr.trackConn(c)
	}
	if err != nil {
		c.raw.Close()
		cr.requestReload()
		if isNotTLS(err) && cr.HasToken() {
			err = &tokenNeedsTLSError{err}
		}
		return nil, err
	}
	return c, nil
}

// tokenNeedsTLSError is the handshake error of a token's holder whose peer uses plaintext.
type tokenNeedsTLSError struct{ error }

func (e *tokenNeedsTLSError) Unwrap() error { return e.error }

func isNotTLS(err error) bool {
	_, ok := errors.AsType[tls.RecordHeaderError](err)
	return ok
}

// PlaintextPrefix starts the result of Explain for a peer that does not use TLS.
const PlaintextPrefix = "uses plaintext, but the "

// Explain describes why a handshake failed, as a predicate whose subject is the peer. It returns ""
// for errors that may be temporary, such as a lost connection.
func Explain(err error) string {
	if _, token := errors.AsType[*tokenNeedsTLSError](err); token {
		return PlaintextPrefix + "token requires TLS"
	}
	if isNotTLS(err) {
		return PlaintextPrefix + "cluster key requires TLS"
	}
	if mismatch, ok := errors.AsType[*KeyMismatchError](err); ok {
		return mismatch.text()
	}
	if invalid, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "presents a certificate that the CA file does not verify: " + invalid.Err.Error()
	}
	if errors.Is(err, errUntrustedCert) {
		return "presents no Taskraft cluster certificate"
	}
	return ""
}
