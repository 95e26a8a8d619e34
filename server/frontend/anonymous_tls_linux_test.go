package frontend_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// largeInput is shared by all floods, so that it adds nothing to the measured memory.
var largeInput = strings.Repeat("a", largeInputBytes)

// floodTimeout bounds the reads and writes of a flood connection that the master neither serves nor
// closes.
const floodTimeout = 10 * time.Second

// dialAnonymously connects from a different IP address than the authenticated clients. Otherwise
// flood input that the master reads late would count as newer than those clients, and could evict
// them.
func dialAnonymously(t *testing.T, addr string) net.Conn {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	socket, err := dialer.Dial("tcp", addr)
	if err != nil {
		t.Error(err)
		socket, _ = net.Pipe()
		socket.Close()
	}
	_ = socket.SetDeadline(time.Now().Add(floodTimeout))
	return socket
}

// overTLS returns a function for flood.send. That function opens a TLS connection without a client
// certificate, and passes it to send.
func overTLS(addr string, service trust.Service, send func(net.Conn)) func(*testing.T) net.Conn {
	return func(t *testing.T) net.Conn {
		socket := dialAnonymously(t, addr)
		send(tls.Client(socket, anonymousTLSConfig(string(service))))
		return socket
	}
}

// writeTexts returns a function that writes texts to a connection, and reads nothing.
func writeTexts(texts ...string) func(net.Conn) {
	return func(conn net.Conn) {
		for _, text := range texts {
			_, _ = io.WriteString(conn, text)
		}
	}
}

// handshakeFloods returns the floods that stall before or during the TLS handshake. They apply to
// every port.
func (m *lockedMaster) handshakeFloods(addr string, service trust.Service) []flood {
	raw := func(text string) func(*testing.T) net.Conn {
		return func(t *testing.T) net.Conn {
			socket := dialAnonymously(t, addr)
			writeTexts(text)(socket)
			return socket
		}
	}
	_, key, _ := ed25519.GenerateKey(nil) // fails only if the source of randomness does
	certificate := must(x509.CreateCertificate(rand.Reader, new(x509.Certificate), new(x509.Certificate), key.Public(), key))
	chain := tls.Certificate{Certificate: slices.Repeat([][]byte{certificate}, (250<<10)/(len(certificate)+5)), PrivateKey: key}
	return []flood{
		{"silence", silentConns, raw("")},
		{"unfinished TLS record", 2 * smallInputConns, raw("\x16\x03\x01\x40\x00")},
		{"unfinished certificates", 3 * largeInputConns, func(t *testing.T) net.Conn {
			socket := dialAnonymously(t, addr)
			cfg := anonymousTLSConfig(string(service))
			cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &chain, nil }
			_ = tls.Client(&truncatedConn{Conn: socket, bytesLeft: 240 << 10}, cfg).Handshake()
			return socket
		}},
	}
}

// truncatedConn drops everything that is written after a number of bytes.
type truncatedConn struct {
	net.Conn
	bytesLeft int
}

func (c *truncatedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b[:min(len(b), c.bytesLeft)])
	c.bytesLeft -= n
	return len(b), err
}

func (m *lockedMaster) faktoryFloods() []flood {
	return []flood{
		{"unfinished HELLO", smallInputConns, overTLS(m.Addrs.FWP, trust.Faktory, writeTexts("HELLO ", largeInput[:15<<10]))},
		{"oversized HELLO", largeInputConns, overTLS(m.Addrs.FWP, trust.Faktory, writeTexts("HELLO ", largeInput))},
	}
}
