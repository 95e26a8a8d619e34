package trust

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
)

// Secure speaks TLS over a connection to a service, and closes it when that fails. Explain
// has words for the error.
func (p *Credentials) Secure(ctx context.Context, to Service, raw net.Conn) (*Conn, error) {
	return p.secure(ctx, to, raw, keyHolder)
}

func (p *Credentials) secure(ctx context.Context, to Service, raw net.Conn, accept func(Identity) error) (*Conn, error) {
	c := newOutgoing(to, raw)
	return p.handshake(ctx, c, p.client(to, &c.who, accept))
}

func newOutgoing(to Service, raw net.Conn) *Conn {
	return &Conn{raw: raw, records: &gathered{Conn: raw}, service: to, proved: true}
}

// handshake secures an outgoing connection, or closes it.
func (p *Credentials) handshake(ctx context.Context, c *Conn, cfg *tls.Config) (*Conn, error) {
	t := tls.Client(c.records, cfg)
	err := t.HandshakeContext(ctx)
	if err == nil {
		c.Conn = t
		err = p.keep(c)
	}
	if err != nil {
		c.raw.Close()
		p.suspect()
		if notTLS(err) && p.HasToken() {
			err = &plainError{err}
		}
		return nil, err
	}
	return c, nil
}

// plainError is that of a token's holder who meets plain text.
type plainError struct{ error }

func (e *plainError) Unwrap() error { return e.error }

func notTLS(err error) bool {
	_, other := errors.AsType[tls.RecordHeaderError](err)
	return other
}

// PlaintextPrefix is how Explain begins about who knows no TLS.
const PlaintextPrefix = "uses plaintext, but the "

// Explain says of the other side, in plain words, why a handshake with it failed. It returns ""
// for what may pass, such as a connection that was lost.
func Explain(err error) string {
	if _, token := errors.AsType[*plainError](err); token {
		return PlaintextPrefix + "token requires TLS"
	}
	if notTLS(err) {
		return PlaintextPrefix + "cluster key requires TLS"
	}
	if other, ok := errors.AsType[*KeyMismatchError](err); ok {
		return other.text()
	}
	if invalid, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "presents a certificate that the CA file does not verify: " + invalid.Err.Error()
	}
	if errors.Is(err, errStranger) {
		return "presents no Taskraft cluster certificate"
	}
	return ""
}
