package uiport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/security/trust"
)

const (
	handshakeTimeout = 3 * time.Second
	responseTimeout  = 15 * time.Second // longer than a master waits for a leader
)

// MasterTransport is an http.RoundTripper that sends requests to one master, and fails over to
// another master if that one is lost. Close it after use.
type MasterTransport struct {
	creds     *trust.Credentials
	dialRaw   func(ctx context.Context, addr string) (net.Conn, error)
	transport *http.Transport

	mu    sync.Mutex
	addrs []string // the last master that accepted a connection comes first
}

// NewMasterTransport returns a transport for the masters with these HTTP addresses, which
// authenticates with creds. dialRaw opens a plain connection to an address, and must return within
// a few seconds.
func NewMasterTransport(creds *trust.Credentials, addrs []string, dialRaw func(ctx context.Context, addr string) (net.Conn, error)) *MasterTransport {
	m := &MasterTransport{creds: creds, dialRaw: dialRaw, addrs: slices.Clone(addrs)}
	m.transport = &http.Transport{
		DialContext:           func(ctx context.Context, _, _ string) (net.Conn, error) { return m.dial(ctx) },
		ResponseHeaderTimeout: responseTimeout, DisableCompression: true, MaxIdleConnsPerHost: 16, IdleConnTimeout: time.Minute,
	}
	return m
}

// Close closes the idle connections.
func (m *MasterTransport) Close() { m.transport.CloseIdleConnections() }

// Set replaces the masters' addresses. The addresses that remain keep their order of preference.
func (m *MasterTransport) Set(addrs []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	kept := slices.DeleteFunc(slices.Clone(m.addrs), func(a string) bool { return !slices.Contains(addrs, a) })
	for _, a := range addrs {
		if !slices.Contains(kept, a) {
			kept = append(kept, a)
		}
	}
	m.addrs = kept
}

// RoundTrip implements http.RoundTripper. It retries a failed GET or HEAD request, which fails over
// to another master if the current one is lost.
func (m *MasterTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	m.mu.Lock()
	tries := len(m.addrs)
	m.mu.Unlock()
	for {
		resp, err := m.transport.RoundTrip(m.creds.WithJWT(r))
		readOnly := r.Method == http.MethodGet || r.Method == http.MethodHead
		tries--
		if err == nil || !readOnly || tries <= 0 || r.Context().Err() != nil {
			return resp, err
		}
	}
}

// dial connects to the first master that responds.
func (m *MasterTransport) dial(ctx context.Context) (net.Conn, error) {
	m.mu.Lock()
	addrs := slices.Clone(m.addrs)
	m.mu.Unlock()
	var errs error
	for _, addr := range addrs {
		for _, verification := range m.creds.Verifications() {
			conn, err := m.connect(ctx, addr, verification)
			if err == nil {
				m.prefer(addr)
				return conn, nil
			}
			errs = errors.Join(errs, fmt.Errorf("%s: %w", addr, err))
		}
	}
	return nil, errs
}

func (m *MasterTransport) connect(ctx context.Context, addr string, verification trust.Verification) (net.Conn, error) {
	raw, err := m.dialRaw(ctx, addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, err := m.creds.SecureBy(ctx, verification, trust.HTTP, addr, raw)
	if err != nil { // a nil *Conn would become a non-nil net.Conn
		return nil, err
	}
	return conn, nil
}

// prefer moves addr to the front, so that the next connection tries it first.
func (m *MasterTransport) prefer(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if i := slices.Index(m.addrs, addr); i > 0 {
		m.addrs = slices.Insert(slices.Delete(m.addrs, i, i+1), 0, addr)
	}
}
