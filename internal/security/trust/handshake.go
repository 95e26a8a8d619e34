package trust

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Client returns the TLS configuration for connections to a service of a master or push worker.
func (cr *Credentials) Client(to Service) *tls.Config {
	return cr.clientConfig(to, nil, requireClusterKey)
}

// requireClusterKey rejects a server that does not have the cluster key, because it could intercept
// the traffic between clients and masters.
func requireClusterKey(peer Identity) error {
	if peer.Role != Master && peer.Role != Root {
		return errors.New("it presented a client certificate, but the cluster key is required")
	}
	return nil
}

// clientConfig returns a TLS configuration that passes the server's identity to accept. It also
// stores that identity in peer, which must be nil if the configuration is used for more than one
// handshake.
func (cr *Credentials) clientConfig(to Service, peer *Identity, accept func(Identity) error) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{string(to)}, ServerName: cr.Pin().String() + serverNameSuffix,
		InsecureSkipVerify: true, // VerifyConnection verifies the server instead, ignoring names and dates
		VerifyConnection: func(s tls.ConnectionState) error {
			if s.NegotiatedProtocol != string(to) {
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

// sharedKey returns the first cluster key that the peer also trusts, or the default key if there is
// none.
func (s secrets) sharedKey(authorities [][]byte) Pin {
	for _, k := range s.keys {
		if slices.ContainsFunc(authorities, func(name []byte) bool { return bytes.Equal(name, k.root.RawSubject) }) {
			return k.pin
		}
	}
	return s.pin()
}

// serverConfig returns a TLS configuration that stores the client's verified identity in peer. The
// Raft service and mastersOnly require a client certificate. Otherwise it is optional, because a
// client may send a bearer token instead.
func (cr *Credentials) serverConfig(service Service, mastersOnly bool, peer *Identity) *tls.Config {
	c := &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{string(service)}, SessionTicketsDisabled: true,
		ClientAuth: tls.RequireAnyClientCert,
		// a browser prompts its user only if it has a certificate from one of these CAs
		ClientCAs: cr.secrets().authorities(),
		GetCertificate: func(h *tls.ClientHelloInfo) (*tls.Certificate, error) {
			pin := pinFromServerName(h.ServerName)
			if pin == (Pin{}) && cr.publicCert != nil {
				return cr.publicCert.certificate(), nil
			}
			return cr.certificate(pin)
		},
		VerifyConnection: func(s tls.ConnectionState) error {
			if service != Raft && !mastersOnly && len(s.PeerCertificates) == 0 { // the client may send a bearer token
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
		c.NextProtos = append(c.NextProtos, string(relayProtocol))
	}
	return c
}

// pinFromServerName returns the pin of the cluster key that a Taskraft program requests by its
// server name. It returns zero for any other name.
func pinFromServerName(serverName string) (pin Pin) {
	if label, ok := strings.CutSuffix(serverName, serverNameSuffix); ok {
		if b, err := lowerBase32.DecodeString(label); err == nil && len(b) == len(pin) {
			copy(pin[:], b)
		}
	}
	return pin
}
