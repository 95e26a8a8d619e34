package peerstest

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Network is an in-memory network. The zero value is ready to use.
type Network struct{ listeners sync.Map }

// PortConfig returns the settings of a port at an address of this network.
func (n *Network) PortConfig(addr string) transport.Config {
	return transport.Config{Bind: addr, Advertise: addr, Listen: n.listen, Dial: n.dial}
}

func (n *Network) listen(addr string) (net.Listener, error) {
	l := bufconn.Listen(64 << 10)
	n.listeners.Store(addr, l)
	return memoryListener{l}, nil
}

// memoryListener returns net.ErrClosed once it is closed, because a port retries Accept after any
// other error.
type memoryListener struct{ net.Listener }

func (l memoryListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (n *Network) dial(ctx context.Context, addr string) (net.Conn, error) {
	l, ok := n.listeners.Load(addr)
	if !ok {
		return nil, fmt.Errorf("nothing listens at %s", addr)
	}
	return l.(*bufconn.Listener).DialContext(ctx)
}

// Member is a roster whose port serves identify and ping.
type Member struct {
	*peers.Roster
	pong atomic.Pointer[func(context.Context) peers.Pong]
}

// NewMember returns a member at addr, which is closed when the test finishes. The member is
// unreachable until its Port.Listen is called, and then reports that it is running.
func (n *Network) NewMember(t testing.TB, own datadir.State, addr string) *Member {
	t.Helper()
	port, err := transport.New(n.PortConfig(addr))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { port.Close() })
	if err := port.Adopt(own.ClusterID, own.ServerID()); err != nil {
		t.Fatal(err)
	}
	m := &Member{Roster: &peers.Roster{
		Port: port, Name: own.Name, Log: slog.New(slog.DiscardHandler), WallClock: time.Now,
		OnChange: func() {}, OnUpgrade: func() {}, Removed: func() {}, OnUnreachable: func(string, error) {},
	}}
	m.Adopt(own, datadir.Members{})
	m.Answer(peers.Pong{Running: true})
	transport.Handle(port, transport.Anyone, peers.MethodIdentify, func(context.Context, transport.Caller, struct{}) (peers.Identity, error) {
		return peers.Identity{Name: own.Name, Raft: addr, Incarnation: own.Incarnation, ClusterID: own.ClusterID}, nil
	})
	transport.Handle(port, transport.Members, peers.MethodPing, func(ctx context.Context, _ transport.Caller, _ struct{}) (peers.Pong, error) {
		return (*m.pong.Load())(ctx), nil
	})
	return m
}

// Answer sets the member's response to all further pings.
func (m *Member) Answer(pong peers.Pong) {
	m.AnswerWith(func(context.Context) peers.Pong { return pong })
}

// AnswerWith sets a function that produces the member's response to all further pings.
func (m *Member) AnswerWith(pong func(context.Context) peers.Pong) { m.pong.Store(&pong) }
