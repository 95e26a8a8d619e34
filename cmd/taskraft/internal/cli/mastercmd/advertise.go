package mastercmd

import (
	"cmp"
	"net"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// advertisedAddr returns the address at which others reach a listener: advertised if it is set, and
// otherwise listenAddr. In a wildcard listenAddr, it substitutes the host of the master's Raft
// address, which the other masters dial. If that host is unknown, it returns the wildcard address.
func (m *masterConfig) advertisedAddr(advertised, listenAddr string) string {
	if advertised != "" || !settings.IsUnspecified(listenAddr) {
		return cmp.Or(advertised, listenAddr)
	}
	host, _, err := net.SplitHostPort(cmp.Or(m.advertiseRaft, m.ownPeerAddr()))
	if err != nil {
		return listenAddr
	}
	_, port, _ := net.SplitHostPort(listenAddr)
	return net.JoinHostPort(host, port)
}
