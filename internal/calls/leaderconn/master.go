package leaderconn

import (
	"context"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxMessage = 16 << 20 // bytes, both ways
	probeAfter = time.Second

	// A follower is probed sooner, and its probe has half the time: any other master can answer its
	// calls. Leaving the leader gains nothing until the masters name another one.
	probeFollowerAfter = 300 * time.Millisecond
	// avoidFor is how long a hung follower is left out of the rotation.
	avoidFor = 30 * time.Second

	// A probe has minProbeTimeout. The timeout doubles up to maxProbeTimeout while a
	// master answers late, and is back at the minimum after lateProbeMemory.
	minProbeTimeout = time.Second
	maxProbeTimeout = 16 * time.Second
	lateProbeMemory = time.Minute

	// dialTimeout is for the TCP connection, which the other machine's kernel accepts;
	// handshakeTimeout is for the HTTP/2 handshake with the master. A master that
	// thousands dial at the same time takes seconds for it, and minutes if all of them
	// begin again. Behind a proxy, or with dial options of the user's, dialTimeout is
	// for both.
	dialTimeout      = 2 * time.Second
	handshakeTimeout = 20 * time.Second

	// Flow control windows for incoming data; fixed, as at the masters.
	streamWindow = 1 << 20
	connWindow   = 4 << 20
)

// master is one address: its connection, its watch stream, and when it last answered.
// It is a grpc.ClientConnInterface that notes the answers.
type master struct {
	f    *Tracker
	addr string
	conn atomic.Pointer[grpc.ClientConn]
	ctx  context.Context // ends when the address is dropped
	stop context.CancelFunc
	bulk bulkConn

	entry            atomic.Pointer[string] // see entryAddr
	answeredDirectly bool                   // as a member, without a tunnel; guarded by Tracker.mu

	contact                         // who answers there
	accepted atomic.Int64           // when the last dial was accepted, ns since Tracker.began; 0: it was not
	barred   atomic.Pointer[string] // why one side does not trust the other; nil: it does

	verification     atomic.Uint32 // selects among the party's verifications
	failedHandshakes atomic.Uint32 // in a row

	// cluster is the id that the open watch stream has reported: see Tracker.usable. Guarded by Tracker.mu.
	cluster   string
	wasMember bool          // it has once reported the known cluster; guarded by Tracker.mu
	rewatch   chan struct{} // ends the pause before the next watch stream

	// introducing ends with the first outcome of the watch stream, or after introductionTime.
	introducing context.Context
	introduced  context.CancelFunc

	waiting atomic.Int64 // unary calls without an answer
	active  atomic.Int64 // when an answer last arrived, or a call began to wait: ns since Tracker.began
	probing atomic.Bool

	// Only the goroutine that is probing uses these.
	probeTimeout time.Duration
	late         time.Time // when a probe last timed out

	// All calls to m are cancelled when it is taken for hung; those meant for the
	// leader also when another master leads. Later calls have new scopes, which begin
	// at once. Guarded by Tracker.mu.
	calls, leaderCalls cancelScope
	avoidUntil         time.Time // it was taken for hung; guarded by Tracker.mu
}

type cancelScope struct {
	ctx context.Context
	end context.CancelCauseFunc
}

func newCancelScope(parent context.Context) (s cancelScope) {
	s.ctx, s.end = context.WithCancelCause(parent)
	return s
}

func newMaster(f *Tracker, addr string) (*master, error) {
	m := &master{f: f, addr: addr, rewatch: make(chan struct{}, 1), contact: contact{first: make(chan struct{})}}
	m.entry.Store(new(f.usualEntry(addr)))
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	m.conn.Store(conn)
	m.ctx, m.stop = context.WithCancel(f.ctx)
	m.introducing, m.introduced = context.WithTimeout(m.ctx, introductionTime)
	m.calls = newCancelScope(m.ctx)
	m.leaderCalls = newCancelScope(m.calls.ctx)
	return m, nil
}

func (m *master) dial() (*grpc.ClientConn, error) {
	params := grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: minPause, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxPause},
		MinConnectTimeout: dialTimeout,
	}
	var opts []grpc.DialOption
	entry := m.entryAddr()
	if entry != "" {
		params.MinConnectTimeout = handshakeTimeout
	} else if len(m.f.cfg.Dial) == 0 && !proxied(m.addr) {
		params.MinConnectTimeout = handshakeTimeout
		opts = append(opts, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
			if err != nil {
				m.accepted.Store(0)
				return nil, err
			}
			m.accepted.Store(int64(time.Since(m.f.began)))
			return conn, nil
		}))
	}
	opts = append(opts,
		grpc.WithTransportCredentials(m.credentials(entry != "")),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second, PermitWithoutStream: true}),
		grpc.WithConnectParams(params),
		grpc.WithIdleTimeout(0),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connWindow),
		grpc.WithDisableServiceConfig(),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(grpccodec.Proto{}), grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxMessage)),
	)
	if party := m.f.cfg.Credentials; party.MayHaveJWT() {
		opts = append(opts, grpc.WithPerRPCCredentials(bearer{party}))
	}
	opts = append(opts, m.f.cfg.Dial...)
	if entry == "" {
		return grpc.NewClient(uri(m.addr), opts...)
	}
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return m.f.openTunnel(ctx, entry, m.addr) }
	return grpc.NewClient("passthrough:///tunnel", append(opts, grpc.WithContextDialer(dial))...)
}

// proxied reports whether gRPC goes through a proxy to an address, as the environment
// may configure it: with a dialer of our own it would not.
func proxied(addr string) bool {
	proxy, err := proxyFor(addr)
	return err != nil || proxy != nil
}

func proxyFor(addr string) (*url.URL, error) {
	return http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: addr}})
}

// reconnect replaces a connection that waits for its next attempt. (grpc's
// ResetConnectBackoff would do, but walks a map that another goroutine may write.)
// Called with Tracker.mu held.
func (m *master) reconnect() {
	if m.conn.Load().GetState() == connectivity.TransientFailure {
		m.redial()
	}
}

// redial replaces the connection. Called with Tracker.mu held.
func (m *master) redial() {
	old := m.conn.Load()
	conn, err := m.dial()
	if err != nil {
		return // the old one will do, a little later
	}
	m.conn.Store(conn)
	conn.Connect()
	old.Close()
}

// uri spares addresses that are literal IPs the resolver.
func uri(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	if net.ParseIP(host) != nil {
		return "passthrough:///" + addr
	}
	return "dns:///" + addr
}

func (m *master) close() {
	m.stop()
	m.conn.Load().Close()
	m.bulk.close()
}

// cancelCalls and cancelLeaderCalls are called with Tracker.mu held.
func (m *master) cancelCalls() {
	m.calls.end(errNewLeader)
	m.calls = newCancelScope(m.ctx)
	m.leaderCalls = newCancelScope(m.calls.ctx)
}

func (m *master) cancelLeaderCalls() {
	m.leaderCalls.end(errNewLeader)
	m.leaderCalls = newCancelScope(m.calls.ctx)
}

// watchNow ends the pause before the next watch stream.
func (m *master) watchNow() {
	select {
	case m.rewatch <- struct{}{}:
	default:
	}
}

// watch holds the WatchLeader stream until m is closed.
func (m *master) watch() {
	var p Backoff
	for m.ctx.Err() == nil {
		conn := m.conn.Load()
		stream, err := taskraftv1.NewClusterServiceClient(conn).WatchLeader(m.ctx, &taskraftv1.WatchLeaderRequest{})
		for first := true; err == nil; first = false {
			var info *taskraftv1.LeaderInfo
			if info, err = stream.Recv(); err == nil {
				p.Reset()
				if first {
					m.f.reached(m)
				}
				m.f.watched(m, info)
			}
		}
		m.f.watchEnded(m, conn, err)
		if status.Code(err) == codes.Unauthenticated { // a push worker makes no other call that would find out
			m.f.cfg.Credentials.CloseOutdated(time.Now())
		}
		if Reason(err) == reason.TokenExpired { // the master is up
			m.f.cfg.Credentials.RereadJWT()
			m.f.reached(m)
		} else {
			m.f.missed(m, err)
		}
		p.Wait(m.ctx, m.rewatch)
	}
}

// Invoke makes one unary call and notes whether it was sent and answered.
func (m *master) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	m.begin()
	defer m.waiting.Add(-1)
	var p peer.Peer
	err := m.conn.Load().Invoke(ctx, method, args, reply, append(opts, grpc.Peer(&p))...)
	if err == nil {
		m.touch()
		return nil
	}
	if p.Addr == nil {
		return &unsentError{err}
	}
	if ctx.Err() == nil {
		m.touch()
	}
	return err
}

// NewStream opens a stream. Until it is answered by a first message it counts as a
// call; from then on its user has to watch its liveness, and must receive.
func (m *master) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	conn, err := m.connFor(method)
	if err != nil {
		return nil, err
	}
	m.begin()
	s, err := conn.NewStream(ctx, desc, method, opts...)
	if err != nil {
		m.waiting.Add(-1)
		return nil, err
	}
	return &stream{ClientStream: s, m: m}, nil
}

type stream struct {
	grpc.ClientStream
	m        *master
	answered bool // only the receiver uses it
}

func (s *stream) RecvMsg(msg any) error {
	err := s.ClientStream.RecvMsg(msg)
	if !s.answered {
		s.answered = true
		s.m.waiting.Add(-1)
		s.m.touch()
	}
	return err
}

func (m *master) begin() {
	if m.waiting.Add(1) == 1 {
		m.touch()
	}
}

// touch notes that an answer arrived, or that the master owed none until now.
func (m *master) touch() { m.active.Store(int64(time.Since(m.f.began))) }

func (m *master) silent() time.Duration {
	return time.Since(m.f.began) - time.Duration(m.active.Load())
}

// watchdog probes masters that have calls waiting and send nothing.
func (f *Tracker) watchdog() {
	tick := time.NewTicker(probeAfter / 4)
	defer tick.Stop()
	var o outage
	for {
		select {
		case <-f.ctx.Done():
			return
		case <-tick.C:
			o.watch(f)
			f.mu.Lock()
			masters, leader := f.order, f.current.master
			f.mu.Unlock()
			for _, m := range masters {
				after, follows := probeAfter, leader != nil && leader != m
				if follows {
					after = probeFollowerAfter
				}
				if m.waiting.Load() > 0 && m.silent() > after && m.probing.CompareAndSwap(false, true) {
					f.wg.Go(func() { m.probe(follows) })
				}
			}
		}
	}
}

// probe checks whether m answers at all. After a timeout the next probe has twice as
// long: if thousands of clients leave a master because it is overloaded, and then return,
// its load only grows.
func (m *master) probe(follows bool) {
	defer m.probing.Store(false)
	began := time.Now()
	if began.Sub(m.late) > lateProbeMemory {
		m.probeTimeout = minProbeTimeout
	}
	timeout := m.probeTimeout
	if follows {
		timeout /= 2
	}
	ctx, cancel := context.WithTimeout(m.ctx, timeout)
	defer cancel()
	var p peer.Peer
	_, err := healthpb.NewHealthClient(m.conn.Load()).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.Peer(&p))
	if err == nil || ctx.Err() == nil {
		m.probeTimeout = min(max(minProbeTimeout, 2*time.Since(began)), m.probeTimeout)
		m.touch()
		return
	}
	if m.ctx.Err() == nil {
		m.probeTimeout, m.late = min(2*m.probeTimeout, maxProbeTimeout), time.Now()
		m.touch() // the next round begins now
		m.f.hung(m)
	}
}
