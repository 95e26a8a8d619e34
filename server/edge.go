package server

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/rpc"
)

// Frontend serves one protocol on one port.
type Frontend interface {
	// Serve accepts connections until Stop or Close, or until it fails.
	Serve(net.Listener) error
	// Stop waits for running calls until the context is done, then closes every connection.
	Stop(context.Context)
	// Close closes the listener and every connection immediately.
	Close()
}

// Frontends are the servers that translate other protocols to calls of the master's gRPC server.
// Each is nil unless its port is open.
type Frontends struct{ HTTP, FWP Frontend }

// edgeServers is the set of running servers on the client ports: gRPC, HTTP and Faktory. A master
// closes them when a hung disk write makes it isolate itself from the cluster, and starts a new set
// when it has recovered.
type edgeServers struct {
	// servers is in the order of starting. They stop in reverse order, because Faktory calls the
	// HTTP handlers, and HTTP calls the gRPC handlers.
	servers []Frontend
	failed  chan error
	serving sync.WaitGroup
}

func startEdgeServers(cfg *Config, node *cluster.Node, l *Listeners) *edgeServers {
	e := &edgeServers{failed: make(chan error, 1)}
	api := rpc.NewServer(node, cfg.API)
	var frontends Frontends
	if cfg.Frontends != nil {
		frontends = cfg.Frontends(cfg, node, api)
	}
	e.serve("gRPC", api, l.grpc)
	e.serve("HTTP", frontends.HTTP, l.http)
	e.serve("the Faktory protocol", frontends.FWP, l.faktory)
	return e
}

func (e *edgeServers) serve(protocol string, f Frontend, l net.Listener) {
	if l == nil {
		return
	}
	e.servers = append(e.servers, f)
	e.serving.Go(func() {
		if err := f.Serve(l); err != nil {
			select {
			case e.failed <- fmt.Errorf("serve %s: %w", protocol, err):
			default: // the first failure already stops the master
			}
		}
	})
}

// stop waits for running calls until ctx is done. When it returns, the ports are free.
func (e *edgeServers) stop(ctx context.Context) {
	for _, f := range slices.Backward(e.servers) {
		f.Stop(ctx)
	}
	e.serving.Wait()
}

// close is like stop, but does not wait for running calls.
func (e *edgeServers) close() {
	for _, f := range slices.Backward(e.servers) {
		f.Close()
	}
	e.serving.Wait()
}
