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
func (cr *Credentials) Client(to Service) *tls.Config {
	return cr.clientConfig(to, nil, requireClusterKey)
}

// requireClusterKey refuses who could otherwise stand between callers and masters.
func requireClusterKey(peer Identity) error {
	if peer.Role != Master && peer.Role != Root {
		return errors.New("it presented a client certificate, but the cluster key is required")
	}
	return nil
}

// clientConfig calls accept with who serves. It keeps that in who, unless that is nil, as it must be for
// more than one handshake.
func (cr *Credentials) clientConfig(to Service, peer *Identity, accept func(Identity) error) *tls.Config {
	protocols := []string{string(to)}
	if to == relayProtocol {
		protocols = relayProtocols()
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: protocols, ServerName: cr.Pin().String() + serverNameSuffix,
		InsecureSkipVerify: true, // VerifyConnection checks more, and neither names nor dates
		VerifyConnection: func(s tls.ConnectionState) error {
			if !slices.Contains(protocols, s.NegotiatedProtocol) {
				return fmt.Errorf("it does not support %s", to)
			}
			found, err := cr.secrets().identify(s)
			if err == nil {
				err = accept(found)
			}
			if peer != nil {
				*peer = found
			}
			return err
		},
		GetClientCertificate: func(r *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			key := cr.secrets().sharedKey(r.AcceptableCAs)
			if peer != nil && peer.Role == Holder {
				peer.Key = key
			}
			return cr.certificate(key)
		},
	}
}

// sharedKey names the first key that the other side trusts, too.
func (s secrets) sharedKey(authorities [][]byte) Pin {
	for _, k := range s.keys {
		if slices.ContainsFunc(authorities, func(name []byte) bool { return bytes.Equal(name, k.root.RawSubject) }) {
			return k.pin
		}
	}
	return s.pin()
}

// serverConfig keeps in who as whom the other side has proved itself. HTTP and gRPC also talk to
// strangers: who sends a bearer has no certificate. The others end the handshake without one.
func (cr *Credentials) serverConfig(service Service, mastersOnly bool, peer *Identity) *tls.Config {
	c := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{string(service)}, SessionTicketsDisabled: true,
		ClientAuth: tls.RequireAnyClientCert,
		ClientCAs:  cr.secrets().authorities(), // browsers ask their user only if they have a certificate of one
		GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
			pin := pinFromServerName(h.ServerName)
			if pin == (Pin{}) && cr.publicCert != nil {
				return cr.publicCert.certificate(), nil
			}
			return cr.certificate(pin)
		},
		VerifyConnection: func(s tls.ConnectionState) error {
			if service != Raft && !mastersOnly && len(s.PeerCertificates) == 0 { // it may have a bearer
				return nil
			}
			if service == Raft && s.NegotiatedProtocol != string(service) {
				return errors.New("it is not a master: it offers no protocol")
			}
			found, err := cr.secrets().identify(s)
			if err == nil && mastersOnly && found.Role != Master {
				err = errors.New("it is not a master")
			}
			*peer = found
			return err
		},
	}
	if service != Raft && !mastersOnly {
		c.ClientAuth = tls.RequestClientCert
	}
	if (service == GRPC || service == HTTP) && !mastersOnly {
		c.NextProtos = append(c.NextProtos, relayProtocols()...)
	}
	return c
}

// pinFromServerName reads the key that one of our own programs asks for; zero: it is another program.
func pinFromServerName(serverName string) (pin Pin) {
	if label, ok := strings.CutSuffix(serverName, serverNameSuffix); ok {
		if b, err := lowerBase32.DecodeString(label); err == nil && len(b) == len(pin) {
			copy(pin[:], b)
		}
	}
	return pin
}
