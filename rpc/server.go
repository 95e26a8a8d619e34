package rpc

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/internal/notify"
	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/inproc"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// LeaderService is the health service that is SERVING only on the leader.
const LeaderService = "taskraft.Leader"

// Limits of the transport.
const (
	// maxRecvBytes limits a received message. A worker's message may carry one large result and 1
	// MiB of other results.
	maxRecvBytes = 4 << 20
	// maxSendBytes limits a sent message to the size that the SDKs accept. Lists and polls stay
	// below the 4 MiB that other clients accept.
	maxSendBytes   = 16 << 20
	maxHeaderBytes = 16 << 10
	// maxStreams limits the concurrent calls on one connection. Further calls wait at the client.
	// Each client goroutine that waits for a task may use one call.
	maxStreams = 10_000

	// The sizes of the HTTP/2 flow control windows for incoming data, per stream and per
	// connection. They are fixed because gRPC's dynamic sizing responds to every message with a
	// ping. With those pings, each heartbeat of an idle worker would wake this process three times
	// instead of once.
	streamWindowBytes = 1 << 20
	connWindowBytes   = 4 << 20

	// keepaliveInterval is how long a connection may be idle before the server pings the client. It
	// matters only for other clients: the Taskraft SDKs ping every 10 s, and workers have a session
	// TTL.
	keepaliveInterval = time.Minute
)

// Config configures a Server.
type Config struct {
	// MaxPayload and MaxResult limit a task's inline payload and result, in bytes. They do not
	// apply to blobs. They may be raised up to fsm.MaxPayload and fsm.MaxResult, and should be the
	// same on every master of a cluster.
	MaxPayload, MaxResult int
	// Negotiator accepts TLS connections and decides whether plaintext is allowed. If it is nil,
	// all connections are plaintext.
	Negotiator *trust.Negotiator
	// Owner is the only user, besides root, whose processes are served in plaintext. If it is nil,
	// all users are served.
	Owner *localuser.Owner
	// SSO connects a node to identity providers. If it is nil, issuers cannot be set and no JWT is
	// accepted.
	SSO func(*cluster.Node) SSO
	// Tracing creates spans. If it is nil, tracing is off.
	Tracing *Tracing
	Logger  *slog.Logger
	// Audit logs rejected callers, changes to the cluster itself, and reads of payloads. If it is
	// nil, Logger is used.
	Audit *slog.Logger
}

// DefaultConfig returns limits of 64 KiB, and the default logger.
func DefaultConfig() Config {
	return Config{MaxPayload: 64 << 10, MaxResult: 64 << 10, Logger: slog.Default()}
}

// Server serves all of taskraft.v1 for one node.
type Server struct {
	taskraftv1.UnimplementedTaskServiceServer
	taskraftv1.UnimplementedWorkerServiceServer
	taskraftv1.UnimplementedQueueServiceServer
	taskraftv1.UnimplementedBatchServiceServer
	taskraftv1.UnimplementedDeadServiceServer
	taskraftv1.UnimplementedScheduleServiceServer
	taskraftv1.UnimplementedEventServiceServer
	taskraftv1.UnimplementedClusterServiceServer
	taskraftv1.UnimplementedTokenServiceServer
	taskraftv1.UnimplementedBlobServiceServer

	node           *cluster.Node
	cfg            Config
	connLimiter    *connLimiter
	requests       requestLimiter
	uploads        requestLimiter // bounds the memory of the uploads in progress
	blockedUploads blockedUploads
	tunnels        tunnelState
	dependentsTurn chan struct{}   // holds a value while a call retries archived dependents
	stopping       context.Context // cancelled when Stop or Close is called
	beginStop      context.CancelFunc
	authenticator  *auth.Authenticator
	sso            SSO // may be nil
	grpc           *grpc.Server
	local          *inproc.Conn
	health         *health.Server
	roster         *notify.Value[rosterAddresses] // the current addresses of the masters
	stopBackground context.CancelFunc
	wg             sync.WaitGroup
}

// NewServer returns a server for node; Serve starts it.
func NewServer(node *cluster.Node, cfg Config) *Server {
	s := &Server{node: node, cfg: cfg, connLimiter: newConnLimiter(cfg.Negotiator, cfg.Owner), health: health.NewServer(), roster: notify.NewValue(rosterAddresses{})}
	s.dependentsTurn = make(chan struct{}, 1)
	s.stopping, s.beginStop = context.WithCancel(context.Background())
	if cfg.SSO != nil && cfg.Negotiator != nil {
		s.sso = cfg.SSO(node)
	}
	s.authenticator = auth.New(auth.Config{
		Negotiator: cfg.Negotiator, Tokens: node.Tokens, Age: node.StateAge, Logger: cfg.Logger, Audit: cfg.Audit,
		IsLeader: func() bool { l, _ := node.Leader(); return l.Self }, Replica: node, JWTs: s.sso, Peers: node, Logouts: node,
	})

	options := []grpc.ServerOption{
		grpc.Creds(s.connLimiter),
		grpc.ForceServerCodecV2(grpccodec.Proto{}),
		//lint:ignore SA1019 Its successor applies to the whole process, which with tasktest is a user's.
		grpc.RPCDecompressor(deferredDecompressor{}),
		grpc.MaxRecvMsgSize(maxRecvBytes),
		grpc.MaxSendMsgSize(maxSendBytes),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.MaxConcurrentStreams(maxStreams),
		grpc.StaticStreamWindowSize(streamWindowBytes),
		grpc.StaticConnWindowSize(connWindowBytes),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: keepaliveInterval, Timeout: 10 * time.Second}),
		grpc.UnaryInterceptor(s.interceptUnary),
		grpc.StreamInterceptor(s.interceptStream),
	}
	if cfg.Negotiator != nil || cfg.Owner != nil {
		options = append(options, grpc.InTapHandle(s.checkHeaders))
	}
	if cfg.Negotiator != nil {
		options = append(options, grpc.ReadBufferSize(tlsReadBufferBytes))
	}
	s.grpc = grpc.NewServer(options...)
	limited := limitedRegistrar{s.grpc, &s.requests}
	s.register(limited)
	s.local = inproc.New(s.interceptUnary, s.interceptStream)
	s.register(s.local)
	healthpb.RegisterHealthServer(limited, s.health)
	reflection.Register(s.grpc)
	mustHavePolicies(s.grpc.GetServiceInfo())

	ctx, cancel := context.WithCancel(context.Background())
	s.stopBackground = cancel
	s.wg.Go(func() { s.reportHealth(ctx) })
	s.wg.Go(func() { s.pollMemberAddresses(ctx) })
	if s.sso != nil {
		s.wg.Go(func() { s.sso.Run(ctx) })
	}
	return s
}

// register registers every service of taskraft.v1.
func (s *Server) register(r grpc.ServiceRegistrar) {
	taskraftv1.RegisterTaskServiceServer(r, s)
	taskraftv1.RegisterWorkerServiceServer(r, s)
	taskraftv1.RegisterQueueServiceServer(r, s)
	taskraftv1.RegisterBatchServiceServer(r, s)
	taskraftv1.RegisterDeadServiceServer(r, s)
	taskraftv1.RegisterScheduleServiceServer(r, s)
	taskraftv1.RegisterEventServiceServer(r, s)
	taskraftv1.RegisterClusterServiceServer(r, s)
	taskraftv1.RegisterTokenServiceServer(r, s)
	taskraftv1.RegisterBlobServiceServer(r, s)
}

// Authenticator returns the server's authenticator, for front ends that serve the same API over
// another protocol.
func (s *Server) Authenticator() *auth.Authenticator { return s.authenticator }

// Local returns an in-process connection to the server, for front ends that serve the same API over
// another protocol. Its calls are cancelled when the server closes.
func (s *Server) Local() *inproc.Conn { return s.local }

// Serve serves gRPC on l until Stop or Close is called.
func (s *Server) Serve(l net.Listener) error {
	s.tunnels.listenAddr.Store(new(l.Addr().String()))
	return s.grpc.Serve(l)
}

// Stop waits for running calls to finish or for ctx to be done, and then closes every connection.
// Stop the node first, because that transfers leadership and notifies open streams.
func (s *Server) Stop(ctx context.Context) {
	s.beginStop()
	s.connLimiter.close()
	done := make(chan struct{})
	go func() {
		s.grpc.GracefulStop()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	s.Close()
	<-done
}

// Close immediately closes the listener and every connection.
func (s *Server) Close() {
	s.beginStop()
	s.connLimiter.close()
	s.stopBackground()
	s.grpc.Stop()
	s.local.Close()
	s.authenticator.Close()
	s.wg.Wait()
}

// reportHealth updates the health status of LeaderService whenever leadership changes, until ctx is
// done.
func (s *Server) reportHealth(ctx context.Context) {
	for {
		lead, changed := s.node.Leader()
		status := healthpb.HealthCheckResponse_NOT_SERVING
		if lead.Self {
			status = healthpb.HealthCheckResponse_SERVING
		}
		s.health.SetServingStatus(LeaderService, status)
		select {
		case <-changed:
		case <-ctx.Done():
			s.health.Shutdown()
			return
		}
	}
}

// interceptUnary wraps every unary call. It recovers panics, and applies the checks that all
// methods share, including authorization.
func (s *Server) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (resp any, err error) {
	defer func() {
		if p := recover(); p != nil {
			resp, err = nil, s.panicError(info.FullMethod, p)
		}
	}()
	releaseConnSlot(ctx)
	if err := s.rejectUntilRestored(info.FullMethod); err != nil {
		return nil, err
	}
	if resp, err = s.authorizeUnary(withCallDigest(ctx, req), req, info, next); err != nil {
		return nil, err
	}
	return resp, withholdBlobs(ctx, resp)
}

// interceptStream is the counterpart of interceptUnary for streams.
func (s *Server) interceptStream(srv any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = s.panicError(info.FullMethod, p)
		}
	}()
	if err := deferredRejection(stream.Context()); err != nil {
		return err
	}
	releaseConnSlot(stream.Context())
	if err := s.rejectUntilRestored(info.FullMethod); err != nil {
		return err
	}
	stream, end := s.requests.wrapStream(stream)
	defer end()
	return s.authorizeStream(srv, withholdingStream{stream}, info, next)
}

// panicError logs a handler's panic under a random id, and returns an error that has only the id.
// No stack trace reaches a caller, and the process keeps running.
func (s *Server) panicError(method string, p any) error {
	var b [6]byte
	rand.Read(b[:])
	id := hex.EncodeToString(b[:])
	s.cfg.Logger.Error("handler panicked", "method", method, "id", id, "err", p, "stack", string(debug.Stack()))
	return statusError(codes.Internal, reason.Internal, "internal error "+id+": see the master's log", map[string]string{"id": id})
}
