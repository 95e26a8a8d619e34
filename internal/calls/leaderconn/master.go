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
	// maxMessageBytes limits the size of the gRPC messages that are sent and received.
	maxMessageBytes = 16 << 20
	// probeDelay is how long a master with pending calls may be silent before it is probed.
	probeDelay = time.Second

	// followerProbeDelay is how long a follower with pending calls may be silent before it is
	// probed. A follower is probed sooner than the leader, and with half the timeout, because any
	// other master can serve its calls. Calls to the leader have nowhere else to go until the
	// masters name a new leader. A leader behind a tunnel is probed like a follower, because the
	// tunnel's relay may be the silent one.
	followerProbeDelay = 300 * time.Millisecond
	// hungAvoidPeriod is how long a hung follower is left out of the rotation.
	hungAvoidPeriod = 30 * time.Second

	// The timeout of a probe starts at minProbeTimeout, and doubles up to maxProbeTimeout while
	// probes time out. It returns to the minimum after probeTimeoutResetPeriod without a timeout.
	minProbeTimeout         = time.Second
	maxProbeTimeout         = 16 * time.Second
	probeTimeoutResetPeriod = time.Minute

	// dialTimeout limits the TCP connect, which the peer's kernel completes. handshakeTimeout
	// limits the HTTP/2 handshake with the master. If thousands of clients dial at the same time,
	// handshakes take seconds, or minutes if all those clients time out and redial. Behind a proxy,
	// or with custom dial options, dialTimeout covers both steps.
	dialTimeout      = 2 * time.Second
	handshakeTimeout = 20 * time.Second

	// The flow control windows for incoming data have fixed sizes, as on the masters.
	streamWindowBytes = 1 << 20
	connWindowBytes   = 4 << 20
)

// master is the Tracker's state for one address: its connection, its watch stream and the time of
// its last response. It implements grpc.ClientConnInterface, so that it can track pending calls and
// responses.
type master struct {
	tracker *Tracker
	addr    string
	conn    atomic.Pointer[grpc.ClientConn]
	ctx     context.Context // cancelled when the address is dropped
	stop    context.CancelFunc
	bulk    bulkConn

	// relay is the address of the master that relays the tunnel to this one, or "" for a direct
	// connection.
	relay atomic.Pointer[string]
	// route changes with each tunnel, so that a proxy chooses another relay than for the broken one.
	route atomic.Uint32
	// reachedDirectly means that the master has responded as a member of the cluster, without a
	// tunnel, at least once. It is guarded by Tracker.mu.
	reachedDirectly bool

	reachability
	acceptedAt   atomic.Int64           // when the last dial succeeded, in ns since Tracker.startTime; 0 if it failed
	trustFailure atomic.Pointer[string] // why the TLS peers do not trust each other; nil if they do

	verificationIndex atomic.Uint32 // selects the next way to verify the master's certificate
	failedHandshakes  atomic.Uint32 // consecutive failures

	// cluster is the cluster id that the open watch stream has reported. See Tracker.isUsable. It
	// is guarded by Tracker.mu.
	cluster string
	// wasClusterMember means that the master has reported the known cluster's id at least once. It
	// is guarded by Tracker.mu.
	wasClusterMember bool
	rewatch          chan struct{} // interrupts the backoff before the next watch stream

	// firstWatchCtx is done once the watch stream has delivered its first message or error, or after
	// firstWatchTimeout.
	firstWatchCtx    context.Context
	finishFirstWatch context.CancelFunc

	pendingCalls atomic.Int64 // calls that have no response yet
	// lastActivity is the time of the last response, or the time at which pendingCalls last rose
	// from zero, in nanoseconds since Tracker.startTime.
	lastActivity atomic.Int64
	probing      atomic.Bool

	// probeTimeout is the timeout of the next probe. It and lastProbeTimeout are used only by the
	// one goroutine that runs a probe, which holds the probing flag.
	probeTimeout     time.Duration
	lastProbeTimeout time.Time // when a probe last timed out

	// calls is cancelled when the master is considered hung. leaderCalls covers the calls that need
	// the leader, and is also cancelled when another master becomes the leader. A cancelled scope
	// is replaced immediately, for later calls. Both are guarded by Tracker.mu.
	calls, leaderCalls cancelScope
	avoidUntil         time.Time // set when the master is considered hung; guarded by Tracker.mu
}

// cancelScope is a context that cancels a group of calls.
type cancelScope struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func newCancelScope(parent context.Context) (s cancelScope) {
	s.ctx, s.cancel = context.WithCancelCause(parent)
	return s
}

func newMaster(tracker *Tracker, addr string) (*master, error) {
	m := &master{tracker: tracker, addr: addr, rewatch: make(chan struct{}, 1), firstTryDone: make(chan struct{})}
	m.relay.Store(new(tracker.defaultRelay(addr)))
	m.route.Store(tracker.lastRoute.Add(1))
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	m.conn.Store(conn)
	m.ctx, m.stop = context.WithCancel(tracker.ctx)
	m.firstWatchCtx, m.finishFirstWatch = context.WithTimeout(m.ctx, firstWatchTimeout)
	m.calls = newCancelScope(m.ctx)
	m.leaderCalls = newCancelScope(m.calls.ctx)
	return m, nil
}

func (m *master) dial() (*grpc.ClientConn, error) {
	params := grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: minBackoff, Multiplier: 1.6, Jitter: 0.2, MaxDelay: maxBackoff},
		MinConnectTimeout: dialTimeout,
	}
	var opts []grpc.DialOption
	relay := m.relayAddr()
	if relay != "" {
		params.MinConnectTimeout = handshakeTimeout
	} else if len(m.tracker.cfg.Dial) == 0 && !usesProxy(m.addr) {
		params.MinConnectTimeout = handshakeTimeout
		opts = append(opts, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
			if err != nil {
				m.acceptedAt.Store(0)
				return nil, err
			}
			m.acceptedAt.Store(int64(time.Since(m.tracker.startTime)))
			return conn, nil
		}))
	}
	opts = append(opts,
		grpc.WithTransportCredentials(m.transportCredentials(relay != "")),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second, PermitWithoutStream: true}),
		grpc.WithConnectParams(params),
		grpc.WithIdleTimeout(0),
		grpc.WithStaticStreamWindowSize(streamWindowBytes),
		grpc.WithStaticConnWindowSize(connWindowBytes),
		grpc.WithDisableServiceConfig(),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(grpccodec.Proto{}), grpc.MaxCallRecvMsgSize(maxMessageBytes), grpc.MaxCallSendMsgSize(maxMessageBytes)),
	)
	if creds := m.tracker.cfg.Credentials; creds.MayHaveJWT() {
		opts = append(opts, grpc.WithPerRPCCredentials(bearerCredentials{creds}))
	}
	opts = append(opts, m.tracker.cfg.Dial...)
	if relay == "" {
		return grpc.NewClient(dialTarget(m.addr), opts...)
	}
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		return m.tracker.openTunnel(ctx, relay, m.addr, m.route.Add(1))
	}
	return grpc.NewClient("passthrough:///tunnel", append(opts, grpc.WithContextDialer(dial))...)
}

// usesProxy reports whether the environment configures a proxy for addr. A custom dialer would make
// gRPC bypass that proxy.
func usesProxy(addr string) bool {
	proxy, err := proxyFor(addr)
	return err != nil || proxy != nil
}

func proxyFor(addr string) (*url.URL, error) {
	return http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: addr}})
}

// reconnect replaces the connection if it is backing off after a failure. gRPC's
// ResetConnectBackoff would have the same effect, but it iterates over a map that another goroutine
// may write. The caller must hold Tracker.mu.
func (m *master) reconnect() {
	if m.conn.Load().GetState() == connectivity.TransientFailure {
		m.redial()
	}
}

// redial replaces the connection. The caller must hold Tracker.mu.
func (m *master) redial() {
	old := m.conn.Load()
	conn, err := m.dial()
	if err != nil {
		return // the old connection reconnects after its backoff
	}
	m.conn.Store(conn)
	conn.Connect()
	old.Close()
}

// dialTarget returns the gRPC target for addr. IP literals bypass the DNS resolver.
func dialTarget(addr string) string {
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

// cancelCalls cancels all pending calls to m, whereas cancelLeaderCalls cancels only the calls that
// need the leader. Callers of both must hold Tracker.mu.
func (m *master) cancelCalls() {
	m.calls.cancel(errNewLeader)
	m.calls = newCancelScope(m.ctx)
	m.leaderCalls = newCancelScope(m.calls.ctx)
}

func (m *master) cancelLeaderCalls() {
	m.leaderCalls.cancel(errNewLeader)
	m.leaderCalls = newCancelScope(m.calls.ctx)
}

// watchNow interrupts the backoff before the next watch stream.
func (m *master) watchNow() {
	select {
	case m.rewatch <- struct{}{}:
	default:
	}
}

// watch keeps a WatchLeader stream open until m is closed.
func (m *master) watch() {
	var retryBackoff Backoff
	for m.ctx.Err() == nil {
		conn := m.conn.Load()
		stream, err := taskraftv1.NewClusterServiceClient(conn).WatchLeader(m.ctx, &taskraftv1.WatchLeaderRequest{})
		for first := true; err == nil; first = false {
			var info *taskraftv1.LeaderInfo
			if info, err = stream.Recv(); err == nil {
				retryBackoff.Reset()
				if first {
					m.tracker.markUp(m)
				}
				m.tracker.handleWatchMessage(m, info)
			}
		}
		m.tracker.handleWatchError(m, conn, err)
		// Close the connections whose token has been replaced in the token file. Other calls do so
		// when they are rejected, but a push worker, which the masters connect to, makes no other
		// calls.
		if status.Code(err) == codes.Unauthenticated {
			m.tracker.cfg.Credentials.CloseOutdated(time.Now())
		}
		if Reason(err) == reason.TokenExpired { // the master is up, and rejects only the JWT
			m.tracker.cfg.Credentials.RereadJWT()
			m.tracker.markUp(m)
		} else {
			m.tracker.markDown(m, err)
		}
		retryBackoff.Wait(m.ctx, m.rewatch)
	}
}

// Invoke makes one unary call and tracks it for liveness probing. If the call was never sent, it
// returns an *unsentError.
func (m *master) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	m.beginCall()
	defer m.pendingCalls.Add(-1)
	var p peer.Peer
	conn := m.conn.Load()
	err := conn.Invoke(ctx, method, args, reply, append(opts, grpc.Peer(&p))...)
	if err == nil {
		m.recordActivity()
		return nil
	}
	if p.Addr == nil && m.wasReplaced(ctx, conn) {
		return m.Invoke(ctx, method, args, reply, opts...)
	}
	if p.Addr == nil {
		return &unsentError{err}
	}
	if ctx.Err() == nil {
		m.recordActivity()
	}
	return err
}

// wasReplaced reports whether redial has closed conn while a call with ctx was waiting for that connection.
func (m *master) wasReplaced(ctx context.Context, conn *grpc.ClientConn) bool {
	return ctx.Err() == nil && m.conn.Load() != conn
}

// NewStream opens a stream, which counts as a pending call until its first RecvMsg returns. The
// caller must therefore receive from the stream, and must monitor its liveness after the first
// message.
func (m *master) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	mainConn := m.conn.Load()
	conn, err := m.connFor(method)
	if err != nil {
		return nil, err
	}
	m.beginCall()
	s, err := conn.NewStream(ctx, desc, method, opts...)
	if err != nil {
		m.pendingCalls.Add(-1)
		if m.wasReplaced(ctx, mainConn) {
			return m.NewStream(ctx, desc, method, opts...)
		}
		return nil, err
	}
	return &trackedStream{ClientStream: s, m: m}, nil
}

// trackedStream stops counting as a pending call when its first RecvMsg returns.
type trackedStream struct {
	grpc.ClientStream
	m *master
	// firstRecvDone is set once the first RecvMsg has returned. Only the receiving goroutine uses
	// it.
	firstRecvDone bool
}

func (s *trackedStream) RecvMsg(msg any) error {
	err := s.ClientStream.RecvMsg(msg)
	if !s.firstRecvDone {
		s.firstRecvDone = true
		s.m.pendingCalls.Add(-1)
		s.m.recordActivity()
	}
	return err
}

func (m *master) beginCall() {
	if m.pendingCalls.Add(1) == 1 {
		m.recordActivity()
	}
}

// recordActivity restarts the idle time. It is called when a response arrives, and when a call
// begins while no other is pending.
func (m *master) recordActivity() { m.lastActivity.Store(int64(time.Since(m.tracker.startTime))) }

func (m *master) idleTime() time.Duration {
	return time.Since(m.tracker.startTime) - time.Duration(m.lastActivity.Load())
}

// watchdog probes masters that have pending calls but send nothing, and logs outages. It runs until
// the Tracker is closed.
func (t *Tracker) watchdog() {
	tick := time.NewTicker(probeDelay / 4)
	defer tick.Stop()
	var outages outageLogger
	for {
		select {
		case <-t.ctx.Done():
			return
		case <-tick.C:
			outages.update(t)
			t.mu.Lock()
			masters, leader := t.rotation, t.current.master
			t.mu.Unlock()
			for _, m := range masters {
				delay := probeDelay
				hasAlternative := (leader != nil && leader != m) || m.relayAddr() != ""
				if hasAlternative {
					delay = followerProbeDelay
				}
				if m.pendingCalls.Load() > 0 && m.idleTime() > delay && m.probing.CompareAndSwap(false, true) {
					t.wg.Go(func() { m.probe(hasAlternative) })
				}
			}
		}
	}
}

// probe sends m a health check, and marks m as hung if the check times out. The next probe then has
// twice the timeout, because thousands of clients that leave an overloaded master and return only
// add to its load.
func (m *master) probe(hasAlternative bool) {
	defer m.probing.Store(false)
	start := time.Now()
	if start.Sub(m.lastProbeTimeout) > probeTimeoutResetPeriod {
		m.probeTimeout = minProbeTimeout
	}
	timeout := m.probeTimeout
	if hasAlternative {
		timeout /= 2
	}
	ctx, cancel := context.WithTimeout(m.ctx, timeout)
	defer cancel()
	var p peer.Peer
	_, err := healthpb.NewHealthClient(m.conn.Load()).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.Peer(&p))
	if err == nil || ctx.Err() == nil {
		m.probeTimeout = min(max(minProbeTimeout, 2*time.Since(start)), m.probeTimeout)
		m.recordActivity()
		return
	}
	if m.ctx.Err() == nil {
		m.probeTimeout = min(2*m.probeTimeout, maxProbeTimeout)
		m.lastProbeTimeout = time.Now()
		m.recordActivity() // the delay before the next probe starts here
		m.tracker.markHung(m)
	}
}
