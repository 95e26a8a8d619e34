package frontend_test

import (
	"fmt"
	"log/slog"
	"maps"
	"math"
	"net"
	"net/netip"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/security/preauth"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server"
	"github.com/taskraft/taskraft/server/frontend"
	"github.com/taskraft/taskraft/server/servertest"
	"github.com/taskraft/taskraft/server/sso"
)

const (
	// budgetBytes is small, so that a few connections fill the budget.
	budgetBytes = 2 << 20
	// maxGrowthBytes allows for the budget's underestimates, for the race detector's larger stacks,
	// and for the test's own sockets and tasks.
	maxGrowthBytes = 2*budgetBytes + 3<<20

	// A flood has enough connections to exceed maxGrowthBytes if the master keeps them all.
	largeInputBytes = 768 << 10
	largeInputConns = 12
	smallInputConns = 200
	tunnelConns     = 70
	silentConns     = 1400
)

// flood is an attack with one kind of input that needs no credential.
type flood struct {
	name  string
	conns int
	// send opens one connection, sends the input, and returns the socket. The master may close the
	// connection at any time, so send ignores the errors of reads and writes.
	send func(t *testing.T) net.Conn
}

// TestAnonymousClientsUseBoundedMemory floods every port, gRPC method and HTTP route that accepts
// input without a credential. The test discovers these itself, so a new one is either covered or
// fails the test. It measures the memory of the whole process, so no test of this package may run
// in parallel.
func TestAnonymousClientsUseBoundedMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	m := startLockedMaster(t)
	floodsByPort := map[string][]flood{
		"GRPC": slices.Concat(m.handshakeFloods(m.ports["GRPC"], trust.GRPC), m.grpcFloods(t)),
		"HTTP": slices.Concat(m.handshakeFloods(m.ports["HTTP"], trust.HTTP), m.httpFloods(t)),
		"FWP":  slices.Concat(m.handshakeFloods(m.ports["FWP"], trust.Faktory), m.faktoryFloods()),
		"Raft": m.handshakeFloods(m.ports["Raft"], trust.Raft),
	}
	for _, addr := range listeningAddrs() {
		if !slices.Contains(slices.Collect(maps.Values(m.ports)), addr) {
			t.Errorf("the master listens on %s, which this test does not know", addr)
		}
	}
	oldClients := m.connectClients(t)
	submitWithAll(t, "old", oldClients)
	// The floods come from another address. This claim evicts any old client that is still in the budget.
	m.budget.Claim(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, budgetBytes, func() {}).Release()
	baseline := liveBytes()

	for _, port := range slices.Sorted(maps.Keys(m.ports)) {
		if len(floodsByPort[port]) == 0 {
			t.Errorf("no floods for the port %s", port)
		}
		for _, f := range floodsByPort[port] {
			t.Run(port+"/"+f.name, func(t *testing.T) {
				f.run(t)
				submitWithAll(t, "old", oldClients)
				growth := settledGrowth(baseline)
				t.Logf("memory grew by %d KiB", growth>>10)
				if growth > maxGrowthBytes {
					t.Errorf("%d connections hold %d KiB, want at most %d", f.conns, growth>>10, maxGrowthBytes>>10)
				}
				submitWithAll(t, "new", m.connectClients(t))
			})
		}
	}
	if m.Node.Status().Counters["unauthenticated_evictions"] == 0 {
		t.Error("the counter unauthenticated_evictions is 0")
	}
}

// run opens the flood's connections, which stay open until the test ends. It keeps only their sockets,
// so that their TLS state does not count as the master's memory.
func (f flood) run(t *testing.T) {
	const senders = 8
	var wg sync.WaitGroup
	for sender := range senders {
		wg.Go(func() {
			for i := sender; i < f.conns; i += senders {
				if socket := f.send(t); socket != nil {
					t.Cleanup(func() { socket.Close() })
				}
			}
		})
	}
	wg.Wait()
}

// settledGrowth returns the number of bytes by which memory use exceeds baseline. It measures again
// while the growth is over the limit, because an evicted connection holds its memory until its
// goroutines have run, and net/http delays closing some connections. It stops before the master's
// own timeouts would free the memory.
func settledGrowth(baseline int) int {
	began := time.Now()
	for try := 1; ; try++ {
		growth := liveBytes() - baseline
		if growth <= maxGrowthBytes || (try >= 20 && time.Since(began) > time.Second) {
			return growth
		}
	}
}

// liveBytes returns the size of the reachable heap and of the stacks.
func liveBytes() int {
	runtime.GC()
	runtime.GC() // a sync.Pool keeps its items for one more cycle
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc + stats.StackInuse)
}

// lockedMaster is a master that requires a credential, with all its ports open.
type lockedMaster struct {
	*servertest.Master
	ports  map[string]string // keyed by the field names of server.Addrs, and "Raft"
	budget *preauth.Budget
	root   *trust.Credentials
	token  string
}

func startLockedMaster(t *testing.T) *lockedMaster {
	key := must(trust.ParseKey(trust.NewKey()))
	keys := []*trust.Key{key}
	negotiator := trust.NewNegotiator(must(trust.FromKeys(keys, trust.Master, "n1")), true)
	negotiator.SetBudget(preauth.NewBudget(budgetBytes, math.MaxInt))
	m := &lockedMaster{root: must(trust.FromKeys(keys, trust.Root, "test")), budget: negotiator.Budget()}

	node := cluster.DefaultConfig()
	node.Name = "n1"
	node.DataDir = t.TempDir()
	node.Bind = must(localcluster.FreeAddress())
	node.Peers = []cluster.Peer{{Name: node.Name, Raft: node.Bind}}
	node.Negotiator = negotiator
	node.Logger = slog.New(slog.DiscardHandler)
	api := rpc.DefaultConfig()
	api.Negotiator = negotiator
	api.Logger = node.Logger
	api.SSO = func(n *cluster.Node) rpc.SSO { return sso.New(n, node.Logger) }
	frontends := frontend.Config{FWP: true, FWPPasswords: func() []string { return []string{m.token} }}

	var addrs server.Addrs
	for _, addr := range reflect.ValueOf(&addrs).Elem().Fields() {
		addr.SetString(servertest.AnyPort)
	}
	m.Master = servertest.Start(t, server.Config{Node: node, API: api, Frontends: frontends.New}, addrs)
	m.ports = map[string]string{"Raft": node.Bind}
	for field, addr := range reflect.ValueOf(m.Addrs).Fields() {
		m.ports[field.Name] = addr.String()
	}
	m.AwaitLeadership(t)
	tokens := taskraftv1.NewTokenServiceClient(newSingleConnClient(t, dial(t, m.Addrs.GRPC), m.root.Client(trust.GRPC)))
	created, err := tokens.CreateToken(t.Context(), &taskraftv1.CreateTokenRequest{Name: "app", May: []string{"submit"}})
	if err != nil {
		t.Fatal(err)
	}
	m.token = created.GetSecret()
	return m
}

// listeningAddrs returns the addresses of the TCP ports on which this process listens.
func listeningAddrs() (addrs []string) {
	for fd := range 1024 {
		listening, err := syscall.GetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_ACCEPTCONN)
		if err != nil || listening == 0 {
			continue
		}
		switch addr, _ := syscall.Getsockname(fd); addr := addr.(type) {
		case *syscall.SockaddrInet4:
			addrs = append(addrs, fmt.Sprintf("%s:%d", netip.AddrFrom4(addr.Addr), addr.Port))
		case *syscall.SockaddrInet6:
			addrs = append(addrs, fmt.Sprintf("[%s]:%d", netip.AddrFrom16(addr.Addr), addr.Port))
		}
	}
	return addrs
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
