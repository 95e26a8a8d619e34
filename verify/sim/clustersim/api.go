package clustersim

import (
	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/rpc"
)

// serveAPI keeps the gRPC edge of a process open, except while its node is isolated, as
// the binary does, until the process ends.
func (m *master) serveAPI(proc *masterProcess, n *cluster.Node) {
	var server *rpc.Server
	closeServer := func() {
		if server != nil {
			server.Close()
		}
		server = nil
	}
	defer closeServer()
	for {
		isolated, changed := n.Isolated()
		if isolated {
			closeServer()
		} else if server == nil {
			listener, err := m.net.listen(m.apiHost, proc.apiBoot)
			if err != nil {
				return // the process has ended
			}
			cfg := rpc.DefaultConfig()
			cfg.Logger, cfg.Negotiator = m.log, proc.gate
			newServer := rpc.NewServer(n, cfg)
			m.wg.Go(func() { _ = newServer.Serve(listener) }) // until it is closed, or the process's end closes the listener
			server = newServer
		}
		select {
		case <-changed:
		case <-n.Done():
			return
		case <-proc.disk.dead:
			return
		}
	}
}
