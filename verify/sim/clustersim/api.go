package clustersim

import (
	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/rpc"
)

// serveAPI runs the gRPC server of a process until the process exits. Like the real binary, it
// closes the server while the node is isolated.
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
				return // the process has exited
			}
			cfg := rpc.DefaultConfig()
			cfg.Logger, cfg.Negotiator = m.log, proc.negotiator
			newServer := rpc.NewServer(n, cfg)
			// serves until it is closed, or the process's exit closes the listener
			m.wg.Go(func() { _ = newServer.Serve(listener) })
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
