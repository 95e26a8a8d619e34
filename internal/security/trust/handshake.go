package trust

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Client is the configuration of who calls a service of a master or push worker.
func (p *Credentials) Client(to Service) *tls.Config { return p.client(to, nil, keyHolder) }

// keyHolder refuses who could otherwise stand between callers and masters.
func keyHolder(who Identity) error {
	if who.Role != Master && who.Role != Root {
		return errors.New("it presented a client certificate, but the cluster key is required")
	}
	return nil
}

// client calls accept with who serves. It keeps that in who, unless that is nil, as it must be for
// more than one handshake.
func (p *Credentials) client(to Service, who *Identity, accept func(Identity) error) *tls.Config {
	protocols := []string{string(to)}
	if to == relay {
		protocols = relayProtocols()
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols, ServerName: p.Pin().String() + zone,
		InsecureSkipVerify: true, // VerifyConnection checks more, and neither names nor dates
		VerifyConnection: func(s tls.ConnectionState) error {
			if !slices.Contains(protocols, s.NegotiatedProtocol) {
				return fmt.Errorf("it does not support %s", to)
			}
			found, err := p.secrets().identify(s)
			if err == nil {
				err = accept(found)
			}
			if who != nil {
				*who = found
			}
			return err
		},
		GetClientCertificate: func(r *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			key := p.secrets().common(r.AcceptableCAs)
			if who != nil && who.Role == Holder {
				who.Key = key
			}
			return p.certificate(key)
		},
	}
}

// common names the first key that the other side trusts, too.
func (s secrets) common(authorities [][]byte) Pin {
	for _, k := range s.keys {
		if slices.ContainsFunc(authorities, func(name []byte) bool { return bytes.Equal(name, k.root.RawSubject) }) {
			return k.pin
		}
	}
	return s.pin()
}

// server keeps in who as whom the other side has proved itself. HTTP and gRPC also talk to
// strangers: who sends a bearer has no certificate. The others end the handshake without one.
func (p *Credentials) server(of Service, mastersOnly bool, who *Identity) *tls.Config {
	c := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{string(of)}, SessionTicketsDisabled: true,
		ClientAuth: tls.RequireAnyClientCert,
		ClientCAs:  p.secrets().authorities(), // browsers ask their user only if they have a certificate of one
		GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
			pin := pinIn(h.ServerName)
			if pin == (Pin{}) && p.public != nil {
				return p.public.certificate(), nil
			}
			return p.certificate(pin)
		},
		VerifyConnection: func(s tls.ConnectionState) error {
			if of != Raft && !mastersOnly && len(s.PeerCertificates) == 0 { // it may have a bearer
				return nil
			}
			if of == Raft && s.NegotiatedProtocol != string(of) {
				return errors.New("it is not a master: it offers no protocol")
			}
			found, err := p.secrets().identify(s)
			if err == nil && mastersOnly && found.Role != Master {
				err = errors.New("it is not a master")
			}
			*who = found
			return err
		},
	}
	if of != Raft && !mastersOnly {
		c.ClientAuth = tls.RequestClientCert
	}
	if (of == GRPC || of == HTTP) && !mastersOnly {
		c.NextProtos = append(c.NextProtos, relayProtocols()...)
	}
	return c
}

// pinIn reads the key that one of our own programs asks for; zero: it is another program.
func pinIn(serverName string) (pin Pin) {
	if label, ok := strings.CutSuffix(serverName, zone); ok {
		if b, err := letters.DecodeString(label); err == nil && len(b) == len(pin) {
			copy(pin[:], b)
		}
	}
	return pin
}
