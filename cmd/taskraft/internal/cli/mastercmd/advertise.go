package mastercmd

import (
	"cmp"
	"net"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// advertisedAddr returns where others reach what listens on an address: where the operator says,
// or there. A listener on every interface is reached at the host of the master's Raft
// address, which the other masters dial; without one, the answer is every interface.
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
