package mastercmd

import (
	"math"
	"net"
	"slices"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/security/preauth"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// newNegotiator returns the [trust.Negotiator] that negotiates TLS at a master's ports, or nil if
// there is no cluster key.
func newNegotiator(a *app.App, m *masterConfig) (*trust.Negotiator, error) {
	if a.Config.KeyFile == "" {
		return nil, nil
	}
	creds, err := trust.MasterFromKeyFile(a.Config.KeyFile, m.name, m.certificateHosts()...)
	if err != nil {
		return nil, app.KeyFileFailure(err)
	}
	negotiator := trust.NewNegotiator(creds, !m.allowsPlaintext())
	if files, err := openFileLimit(); err == nil && files >= minOpenFiles { // checkOpenFileLimit reports the other cases
		// Allow unauthenticated connections up to a quarter of the open-file limit. A tunneled
		// connection uses two descriptors, so they take at most half of all descriptors.
		negotiator.SetBudget(preauth.NewBudget(preauth.MaxBytes, int(min(files/4, math.MaxInt32))))
	}
	return negotiator, m.installPublicCertificate(negotiator)
}

// allowsPlaintext reports whether this master may use plaintext, as long as `taskraft cluster lock`
// has not made TLS mandatory. That requires loopback addresses or --insecure.
func (m *masterConfig) allowsPlaintext() bool {
	return m.insecure || (settings.IsLoopback(m.grpcAddr) && settings.IsLoopback(m.raftAddr) && settings.IsLoopback(m.httpAddr))
}

// deriveListenAddrs changes the listen addresses that were left at their defaults to the host of
// this master's entry in --peers. It is used with a cluster key, which makes it safe for other
// machines to reach the master.
func (m *masterConfig) deriveListenAddrs() {
	host, port, err := net.SplitHostPort(m.ownPeerAddr())
	if err != nil {
		return
	}
	for _, l := range []struct {
		row  *settings.Row
		addr *string
		port string
	}{{m.grpcRow, &m.grpcAddr, "7400"}, {m.raftRow, &m.raftAddr, port}, {m.httpRow, &m.httpAddr, "7402"}} {
		if l.row.Origin().Kind == "default" {
			*l.addr = net.JoinHostPort(ListenHost(host), l.port)
		}
	}
}

// ListenHost returns the host to listen on in order to be reachable at host. For a name other than
// localhost it returns "", the wildcard, because the name may not resolve yet.
func ListenHost(host string) string {
	if net.ParseIP(host) == nil && host != "localhost" {
		return ""
	}
	return host
}

// certificateHosts returns the host names and IP addresses by which others reach this master, for
// its TLS certificate.
func (m *masterConfig) certificateHosts() []string {
	hosts := append([]string{"localhost", "127.0.0.1", "::1"}, m.httpHosts...)
	for _, addr := range []string{m.advertiseGRPC, m.advertiseHTTP, m.advertiseRaft, m.ownPeerAddr(), m.grpcAddr, m.httpAddr, m.fwpAddr} {
		host, _, err := net.SplitHostPort(addr)
		if err == nil && !settings.IsUnspecified(addr) && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}
