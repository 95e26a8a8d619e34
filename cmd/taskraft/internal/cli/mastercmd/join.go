package mastercmd

import (
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// joinsCluster reports whether a master without data joins a cluster instead of forming one.
func (m *masterConfig) joinsCluster() bool { return len(m.join) > 0 || m.rejoin }

func (m *masterConfig) checkJoin(add addProblemFunc) {
	switch {
	case len(m.join) > 0 && len(m.peers) > 0:
		add(m.joinRow, "choose one of --join and --peers", strings.Join(m.join, ","), "use --peers to form a new cluster, or --join to join a running one", "remove one of them")
	case len(m.join) == 0 && len(m.peers) == 0:
		add(m.peersRow, "missing", "", "NAME=HOST:PORT,...", "use --peers n1=127.0.0.1:7401 to form a new cluster, or --join HOST:7400 to join a running one")
	}
	if len(m.join) > 0 && m.advertiseRaft == "" && m.raftAddr != "" && (settings.IsUnspecified(m.raftAddr) || hasPortZero(m.raftAddr)) {
		add(m.advertiseRaftRow, "missing, and other masters cannot connect to --raft-addr", phrase.Quoted(m.raftAddr), "an address that other masters can reach", "add --advertise-raft HOST:PORT")
	}
}
