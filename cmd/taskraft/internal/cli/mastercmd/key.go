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

// gate returns what decides about TLS at a master's ports, nil without a cluster key.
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
		// A tunnel has two descriptors, so unauthenticated clients can take at most half of them.
		negotiator.SetBudget(preauth.NewBudget(preauth.MaxBytes, int(min(files/4, math.MaxInt32))))
	}
	return negotiator, m.installPublicCertificate(negotiator)
}

// allowsPlaintext reports whether this master may speak plain text, in a cluster that is not
// locked: on loopback, or if the operator says so.
func (m *masterConfig) allowsPlaintext() bool {
	return m.insecure || settings.IsLoopback(m.grpcAddr) && settings.IsLoopback(m.raftAddr) && settings.IsLoopback(m.httpAddr)
}

// deriveListenAddrs has what listens by default follow this master's line of --peers: with a cluster
// key other machines may reach it.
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

// ListenHost returns where to listen in order to be reached at host. A name may not resolve yet, so
// it stands for every address.
func ListenHost(host string) string {
	if net.ParseIP(host) == nil && host != "localhost" {
		return ""
	}
	return host
}

// certificateHosts are the names and addresses by which others reach this master.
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
