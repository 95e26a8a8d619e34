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
	maxMessageBytes = 16 << 20 // bytes, both ways
	probeDelay      = time.Second

	// A follower is probed sooner, and its probe has half the time: any other master can answer its
	// calls. Leaving the leader gains nothing until the masters name another one.
	followerProbeDelay = 300 * time.Millisecond
	// hungAvoidPeriod is how long a hung follower is left out of the rotation.
	hungAvoidPeriod = 30 * time.Second

	// A probe has minProbeTimeout. The timeout doubles up to maxProbeTimeout while a
	// master answers late, and is back at the minimum after probeTimeoutResetPeriod.
	minProbeTimeout         = time.Second
	maxProbeTimeout         = 16 * time.Second
	probeTimeoutResetPeriod = time.Minute

	// dialTimeout is for the TCP connection, which the other machine's kernel accepts;
	// handshakeTimeout is for the HTTP/2 handshake with the master. A master that
	// thousands dial at the same time takes seconds for it, and minutes if all of them
	// begin again. Behind a proxy, or with dial options of the user's, dialTimeout is
	// for both.
	dialTimeout      = 2 * time.Second
	handshakeTimeout = 20 * time.Second

	// Flow control windows for incoming data; fixed, as at the masters.
	streamWindowBytes = 1 << 20
	connWindowBytes   = 4 << 20
)

// master is one address: its connection, its watch stream, and when it last answered.
// It is a grpc.ClientConnInterface that notes the answers.
type master struct {
	tracker *Tracker
	addr    string
	conn    atomic.Pointer[grpc.ClientConn]
	ctx     context.Context // ends when the address is dropped
	stop    context.CancelFunc
	bulk    bulkConn

	relay           atomic.Pointer[string] // see relayAddr
	reachedDirectly bool                   // as a member, without a tunnel; guarded by Tracker.mu

	reachability                        // who answers there
	acceptedAt   atomic.Int64           // when the last dial was accepted, ns since Tracker.startTime; 0: it was not
	trustFailure atomic.Pointer[string] // why one side does not trust the other; nil: it does

	verificationIndex atomic.Uint32 // selects among the party's verifications
	failedHandshakes  atomic.Uint32 // in a row

	// cluster is the id that the open watch stream has reported: see Tracker.isUsable. Guarded by Tracker.mu.
	cluster   string
	wasMember bool          // it has once reported the known cluster; guarded by Tracker.mu
	rewatch   chan struct{} // ends the pause before the next watch stream

	// firstWatch ends with the first outcome of the watch stream, or after firstWatchTimeout.
	firstWatch       context.Context
	finishFirstWatch context.CancelFunc

	pendingCalls atomic.Int64 // unary calls without an answer
	lastActivity atomic.Int64 // when an answer last arrived, or a call began to wait: ns since Tracker.startTime
	probing      atomic.Bool

	// Only the goroutine that is probing uses these.
	probeTimeout     time.Duration
	lastProbeTimeout time.Time // when a probe last timed out

	// All calls to m are cancelled when it is taken for hung; those meant for the
	// leader also when another master leads. Later calls have new scopes, which begin
	// at once. Guarded by Tracker.mu.
	calls, leaderCalls cancelScope
	avoidUntil         time.Time // it was taken for hung; guarded by Tracker.mu
}

type cancelScope struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
}

func newCancelScope(parent context.Context) (s cancelScope) {
	s.ctx, s.cancel = context.WithCancelCause(parent)
	return s
}

func newMaster(tracker *Tracker, addr string) (*master, error) {
	m := &master{tracker: tracker, addr: addr, rewatch: make(chan struct{}, 1), reachability: reachability{firstTryDone: make(chan struct{})}}
	m.relay.Store(new(tracker.defaultRelay(addr)))
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	m.conn.Store(conn)
	m.ctx, m.stop = context.WithCancel(tracker.ctx)
	m.firstWatch, m.finishFirstWatch = context.WithTimeout(m.ctx, firstWatchTimeout)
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
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return m.tracker.openTunnel(ctx, relay, m.addr) }
	return grpc.NewClient("passthrough:///tunnel", append(opts, grpc.WithContextDialer(dial))...)
}

// usesProxy reports whether gRPC goes through a proxy to an address, as the environment
// may configure it: with a dialer of our own it would not.
func usesProxy(addr string) bool {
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

// dialTarget spares addresses that are literal IPs the resolver.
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

// cancelCalls and cancelLeaderCalls are called with Tracker.mu held.
func (m *master) cancelCalls() {
	m.calls.cancel(errNewLeader)
	m.calls = newCancelScope(m.ctx)
	m.leaderCalls = newCancelScope(m.calls.ctx)
}

func (m *master) cancelLeaderCalls() {
	m.leaderCalls.cancel(errNewLeader)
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
		if status.Code(err) == codes.Unauthenticated { // a push worker makes no other call that would find out
			m.tracker.cfg.Credentials.CloseOutdated(time.Now())
		}
		if Reason(err) == reason.TokenExpired { // the master is up
			m.tracker.cfg.Credentials.RereadJWT()
			m.tracker.markUp(m)
		} else {
			m.tracker.markDown(m, err)
		}
		retryBackoff.Wait(m.ctx, m.rewatch)
	}
}

// Invoke makes one unary call and notes whether it was sent and answered.
func (m *master) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	m.beginCall()
	defer m.pendingCalls.Add(-1)
	var p peer.Peer
	err := m.conn.Load().Invoke(ctx, method, args, reply, append(opts, grpc.Peer(&p))...)
	if err == nil {
		m.recordActivity()
		return nil
	}
	if p.Addr == nil {
		return &unsentError{err}
	}
	if ctx.Err() == nil {
		m.recordActivity()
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
	m.beginCall()
	s, err := conn.NewStream(ctx, desc, method, opts...)
	if err != nil {
		m.pendingCalls.Add(-1)
		return nil, err
	}
	return &trackedStream{ClientStream: s, m: m}, nil
}

type trackedStream struct {
	grpc.ClientStream
	m        *master
	received bool // only the receiver uses it
}

func (s *trackedStream) RecvMsg(msg any) error {
	err := s.ClientStream.RecvMsg(msg)
	if !s.received {
		s.received = true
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

// recordActivity notes that an answer arrived, or that the master owed none until now.
func (m *master) recordActivity() { m.lastActivity.Store(int64(time.Since(m.tracker.startTime))) }

func (m *master) idleTime() time.Duration {
	return time.Since(m.tracker.startTime) - time.Duration(m.lastActivity.Load())
}

// watchdog probes masters that have calls waiting and send nothing.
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
				delay, isFollower := probeDelay, leader != nil && leader != m
				if isFollower {
					delay = followerProbeDelay
				}
				if m.pendingCalls.Load() > 0 && m.idleTime() > delay && m.probing.CompareAndSwap(false, true) {
					t.wg.Go(func() { m.probe(isFollower) })
				}
			}
		}
	}
}

// probe checks whether m answers at all. After a timeout the next probe has twice as
// long: if thousands of clients leave a master because it is overloaded, and then return,
// its load only grows.
func (m *master) probe(isFollower bool) {
	defer m.probing.Store(false)
	start := time.Now()
	if start.Sub(m.lastProbeTimeout) > probeTimeoutResetPeriod {
		m.probeTimeout = minProbeTimeout
	}
	timeout := m.probeTimeout
	if isFollower {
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
		m.probeTimeout, m.lastProbeTimeout = min(2*m.probeTimeout, maxProbeTimeout), time.Now()
		m.recordActivity() // the next round begins now
		m.tracker.markHung(m)
	}
}
