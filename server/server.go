package server

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/rpc"
)

// Config describes a master.
type Config struct {
	// Node configures the Raft node. The server logs to its Logger, which is required.
	Node cluster.Config
	// API configures the gRPC server.
	API rpc.Config
	// Frontends creates the servers of the HTTP and Faktory ports. It is called at the start, and
	// again whenever the master reopens its ports after a hung disk write (see
	// cluster.Node.Isolated). It may be nil if only the gRPC port is open.
	Frontends func(*Config, *cluster.Node, *rpc.Server) Frontends
	// HandOver is the timeout for the first phase of a shutdown, which transfers leadership and
	// stops the Raft node.
	HandOver time.Duration
	// LastCalls is how long a shutdown waits for running calls to finish, after the Raft node has
	// stopped. If it is 0, their connections are closed immediately.
	LastCalls time.Duration
	// Stopping, if not nil, is called when a shutdown begins.
	Stopping func()
}

// Server is a running master.
type Server struct {
	cfg   Config
	node  *cluster.Node
	addrs Addrs
	// edgeServers is nil while the client ports are closed because a disk write hangs. Only the
	// goroutine of run uses it.
	edgeServers *edgeServers
	shutdown    context.CancelFunc
	done        chan struct{}
	err         error // set before done is closed
}

// Start starts the node and serves clients on the listeners, which it takes over even if it
// fails. The context limits only the start.
func Start(ctx context.Context, cfg Config, l *Listeners) (*Server, error) {
	node, err := cluster.Start(ctx, cfg.Node)
	if err != nil {
		if f, ok := errors.AsType[*fault.Error](err); ok && f.Kind == fault.Bind {
			err = &BindError{Port: "raft", Addr: cfg.Node.Bind, Err: f.Err}
		}
		return nil, errors.Join(err, l.Close())
	}
	running, shutdown := context.WithCancel(context.WithoutCancel(ctx))
	s := &Server{cfg: cfg, node: node, addrs: l.Addrs(), shutdown: shutdown, done: make(chan struct{})}
	s.edgeServers = startEdgeServers(&s.cfg, node, l)
	go func() {
		defer close(s.done)
		s.err = s.run(running)
	}()
	return s, nil
}

// Node returns the master's Raft node.
func (s *Server) Node() *cluster.Node { return s.node }

// Shutdown begins a graceful shutdown and returns without waiting for it.
func (s *Server) Shutdown() { s.shutdown() }

// Done is closed when the master has stopped, after Shutdown or because it failed.
func (s *Server) Done() <-chan struct{} { return s.done }

// Err waits for Done and returns the reason, which is nil after a clean shutdown.
func (s *Server) Err() error {
	<-s.done
	return s.err
}

// Stop shuts the master down gracefully, and waits until it has stopped.
func (s *Server) Stop() error {
	s.Shutdown()
	return s.Err()
}

// run keeps the client ports open, except while the node is isolated, until ctx is done or
// something fails.
func (s *Server) run(ctx context.Context) error {
	log, name := s.cfg.Node.Logger, s.cfg.Node.Name
	for {
		isolated, changed := s.node.Isolated()
		if isolated && s.edgeServers != nil {
			log.Warn("isolated: gRPC and HTTP are closed", "node", name)
			s.closeEdgeServers()
		}
		if !isolated && s.edgeServers == nil {
			l, err := Listen(ctx, s.addrs)
			if err != nil {
				return errors.Join(err, s.stop())
			}
			s.edgeServers = startEdgeServers(&s.cfg, s.node, l)
			log.Info("gRPC and HTTP are open again", "node", name)
		}
		var failed <-chan error
		if s.edgeServers != nil {
			failed = s.edgeServers.failed
		}
		select {
		case <-changed:
		case <-s.node.Done():
			s.closeEdgeServers()
			return s.node.Err()
		case err := <-failed:
			return errors.Join(err, s.stop())
		case <-ctx.Done():
			log.Info("stopping", "node", name)
			return s.stop()
		}
	}
}

// stop shuts the master down. It stops the Raft node before the servers on the client ports,
// because the node first transfers leadership and redirects open streams to the new leader.
func (s *Server) stop() error {
	if s.cfg.Stopping != nil {
		s.cfg.Stopping()
	}
	s.node.PrepareStop()
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.HandOver)
	defer cancel()
	err := s.node.Stop(ctx)
	if s.edgeServers != nil && s.cfg.LastCalls > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), s.cfg.LastCalls)
		defer cancel()
		s.edgeServers.stop(ctx)
	} else {
		s.closeEdgeServers()
	}
	if err == nil {
		s.cfg.Node.Logger.Info("stopped", "node", s.cfg.Node.Name)
	}
	return err
}

func (s *Server) closeEdgeServers() {
	if s.edgeServers != nil {
		s.edgeServers.close()
		s.edgeServers = nil
	}
}
