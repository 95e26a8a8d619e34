package leaderconntest

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/internal/testing/testport"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Master is one fake master.
type Master struct {
	taskraftv1.UnimplementedTaskServiceServer
	taskraftv1.UnimplementedQueueServiceServer
	taskraftv1.UnimplementedWorkerServiceServer
	taskraftv1.UnimplementedClusterServiceServer
	taskraftv1.UnimplementedTokenServiceServer

	Name string
	Addr string // stays the same across restarts

	cluster *Cluster
	t       testing.TB

	mu        sync.Mutex
	server    *grpc.Server
	listener  *freezableListener
	serveDone chan struct{}
}

// Start starts a new master, or restarts a killed one.
func (m *Master) Start() {
	m.t.Helper()
	if m.Addr == "" { // written only once, because other goroutines read it after the first start
		m.Addr = testport.Address(m.t)
	}
	l, err := net.Listen("tcp", m.Addr)
	if err != nil {
		m.t.Fatal(err)
	}
	s := grpc.NewServer(grpc.UnaryInterceptor(m.interceptUnary))
	taskraftv1.RegisterTaskServiceServer(s, m)
	taskraftv1.RegisterQueueServiceServer(s, m)
	taskraftv1.RegisterWorkerServiceServer(s, m)
	taskraftv1.RegisterClusterServiceServer(s, m)
	taskraftv1.RegisterTokenServiceServer(s, m)
	healthpb.RegisterHealthServer(s, health.NewServer())
	listener := &freezableListener{Listener: l, thawed: make(chan struct{}), released: make(chan struct{})}
	close(listener.thawed)
	served, serving := make(chan struct{}), net.Listener(listener)
	if m.cluster.Negotiator != nil {
		serving = m.cluster.Negotiator.Listen(trust.GRPC, listener)
	}
	go func() {
		defer close(served)
		_ = s.Serve(serving) // returns after Kill
	}()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.server = s
	m.listener = listener
	m.serveDone = served
}

// Kill closes the listener and all connections immediately, as kill -9 does.
func (m *Master) Kill() {
	m.mu.Lock()
	s := m.server
	listener := m.listener
	served := m.serveDone
	m.server = nil
	m.mu.Unlock()
	if s == nil {
		return
	}
	listener.release()
	s.Stop()
	<-served
}

// Freeze keeps the master's connections open and silent, as SIGSTOP does.
func (m *Master) Freeze() { m.listener.freeze() }

// Connections returns the number of connections that the master has accepted since it last started.
func (m *Master) Connections() int { return int(m.listener.accepted.Load()) }

// Thaw undoes Freeze, so that the master's connections carry data again.
func (m *Master) Thaw() { m.listener.thaw() }

func (m *Master) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if info.FullMethod == healthpb.Health_Check_FullMethodName {
		return next(ctx, req)
	}
	msg, c := req.(proto.Message), m.cluster
	if _, isStatus := msg.(*taskraftv1.GetStatusRequest); isStatus && !c.CallServesStatus {
		return &taskraftv1.GetStatusResponse{Name: m.Name, Leader: c.Info(), Position: c.Position(1), FeatureLevel: feature.Newest, NewestFeatureLevel: feature.Newest}, nil
	}
	if !c.Leads(m) && (c.EveryMaster == nil || !c.EveryMaster(msg)) {
		return nil, c.redirectError()
	}
	if c.Call == nil {
		return nil, status.Error(codes.Unimplemented, "the test expects no calls")
	}
	return c.Call(ctx, m, msg)
}

// WatchLeader sends the current LeaderInfo, and sends it again after each change. It sends nothing
// while Cluster.Silent is set.
func (m *Master) WatchLeader(_ *taskraftv1.WatchLeaderRequest, s grpc.ServerStreamingServer[taskraftv1.LeaderInfo]) error {
	for {
		info, changed := m.cluster.info()
		if !m.cluster.Silent.Load() {
			if err := s.Send(info); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-s.Context().Done():
			return s.Context().Err()
		}
	}
}

// Work passes a worker's stream to Cluster.Work if m is the leader, and otherwise redirects it.
func (m *Master) Work(s WorkStream) error {
	if c := m.cluster; !c.Leads(m) {
		return c.redirectError()
	}
	return m.cluster.Work(m, s)
}

// freezableListener is a listener whose connections can be frozen.
type freezableListener struct {
	net.Listener
	released chan struct{}
	once     sync.Once

	accepted atomic.Int32

	mu     sync.Mutex
	thawed chan struct{} // closed while not frozen
}

func (l *freezableListener) freeze() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.thawed = make(chan struct{})
}

func (l *freezableListener) thaw() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.thawed)
}

// release permanently unblocks all connections, so that the server can stop.
func (l *freezableListener) release() { l.once.Do(func() { close(l.released) }) }

func (l *freezableListener) waitWhileFrozen() {
	l.mu.Lock()
	open := l.thawed
	l.mu.Unlock()
	select {
	case <-open:
	case <-l.released:
	}
}

// Accept returns a connection whose reads and writes block while the listener is frozen.
func (l *freezableListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.accepted.Add(1)
	return &freezableConn{Conn: conn, listener: l}, nil
}

type freezableConn struct {
	net.Conn
	listener *freezableListener
}

func (c *freezableConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.listener.waitWhileFrozen()
	return n, err
}

func (c *freezableConn) Write(p []byte) (int, error) {
	c.listener.waitWhileFrozen()
	return c.Conn.Write(p)
}
