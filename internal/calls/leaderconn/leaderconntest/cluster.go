package leaderconntest

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// WorkStream is the masters' end of a worker's stream.
type WorkStream = grpc.BidiStreamingServer[taskraftv1.WorkerMessage, taskraftv1.MasterMessage]

// Cluster is a set of fake masters that agree on the leader.
type Cluster struct {
	// Call handles every unary call that reaches the leader, and the calls that EveryMaster selects
	// on any master. Set it before the first call.
	Call func(ctx context.Context, m *Master, req proto.Message) (proto.Message, error)
	// EveryMaster reports whether a follower serves a request itself instead of redirecting it.
	EveryMaster func(req proto.Message) bool
	// CallServesStatus makes GetStatus a call like any other. Otherwise every master answers it as the
	// current version does.
	CallServesStatus bool
	// Work is the handler for each stream that a worker opens to the leader.
	Work func(m *Master, s WorkStream) error
	// Negotiator makes the masters that start afterwards use TLS. If it is nil, they use plaintext.
	Negotiator *trust.Negotiator
	// Silent stops the masters from sending on WatchLeader streams.
	Silent atomic.Bool

	Masters []*Master

	mu      sync.Mutex
	id      string
	term    uint64
	leader  *Master
	changed chan struct{}
}

// New starts n masters without a leader and stops them when the test ends.
func New(t testing.TB, n int) *Cluster {
	t.Helper()
	c := &Cluster{id: "c1", term: 1, changed: make(chan struct{})}
	for i := range n {
		m := &Master{Name: "n" + strconv.Itoa(i+1), cluster: c, t: t}
		m.Start()
		c.Masters = append(c.Masters, m)
	}
	t.Cleanup(func() {
		for _, m := range c.Masters {
			m.Kill()
		}
	})
	return c
}

// Addrs returns the masters' gRPC addresses.
func (c *Cluster) Addrs() []string {
	var addrs []string
	for _, m := range c.Masters {
		addrs = append(addrs, m.Addr)
	}
	return addrs
}

// Lead starts a new term with m as the leader, or without a leader if m is nil.
func (c *Cluster) Lead(m *Master) {
	c.update(func() { c.term++; c.leader = m })
}

// Restore simulates a restore from a backup: the cluster gets a new id, term 1, and m as its
// leader.
func (c *Cluster) Restore(id string, m *Master) {
	c.update(func() {
		c.id = id
		c.term = 1
		c.leader = m
	})
}

// update runs change under the lock, and wakes the watch streams.
func (c *Cluster) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	close(c.changed)
	c.changed = make(chan struct{})
}

// Leads reports whether m is the leader.
func (c *Cluster) Leads(m *Master) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.leader == m
}

// Info returns the LeaderInfo that the masters currently report.
func (c *Cluster) Info() *taskraftv1.LeaderInfo {
	info, _ := c.info()
	return info
}

func (c *Cluster) info() (*taskraftv1.LeaderInfo, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	info := &taskraftv1.LeaderInfo{Term: c.term, ClusterId: c.id, Masters: c.Addrs()}
	if c.leader != nil {
		info.Name, info.Grpc = c.leader.Name, c.leader.Addr
	}
	return info, c.changed
}

// Position returns the position of a log index in the current term.
func (c *Cluster) Position(index uint64) *taskraftv1.Position {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &taskraftv1.Position{ClusterId: c.id, Term: c.term, Index: index}
}

// redirectError returns the error with which a follower rejects a call: NOT_LEADER, or NO_LEADER if
// there is no leader.
func (c *Cluster) redirectError() error {
	info := c.Info()
	if info.GetGrpc() == "" {
		return Status(codes.Unavailable, reason.NoLeader, nil)
	}
	return Status(codes.FailedPrecondition, reason.NotLeader, map[string]string{
		reason.MetaLeader: info.GetName(), reason.MetaLeaderGRPC: info.GetGrpc(),
		reason.MetaTerm: strconv.FormatUint(info.GetTerm(), 10), reason.MetaMasters: strings.Join(info.GetMasters(), ","),
	})
}

// Status returns a gRPC error with a reason code, in the form that real masters use.
func Status(code codes.Code, reasonCode string, meta map[string]string, more ...protoadapt.MessageV1) error {
	details := slices.Concat([]protoadapt.MessageV1{&errdetails.ErrorInfo{Reason: reasonCode, Domain: reason.Domain, Metadata: meta}}, more)
	st, err := status.New(code, strings.ToLower(reasonCode)).WithDetails(details...)
	if err != nil {
		panic(err)
	}
	return st.Err()
}
