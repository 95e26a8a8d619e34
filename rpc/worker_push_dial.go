package rpc

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	dialing "google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// checkPollTimeout is the long-poll timeout of the Check RPC, by which the leader polls a push
// worker. The worker may delay its response for this long if its state does not change.
const checkPollTimeout = time.Second

// PushDialer calls push workers over gRPC. It implements leader.PushDialer.
type PushDialer struct {
	cfg Config
}

// NewPushDialer returns a dialer that validates its workers' reports against the limits in cfg.
func NewPushDialer(cfg Config) *PushDialer { return &PushDialer{cfg: cfg} }

// Dial returns a client for the worker at addr. It connects on first use.
func (d *PushDialer) Dial(addr string) (leader.PushWorker, error) {
	w := &pushWorker{converter: &Server{cfg: d.cfg}, negotiator: d.cfg.Negotiator}
	conn, err := grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(w.dial),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second, PermitWithoutStream: true}),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: dialing.Config{BaseDelay: time.Second, Multiplier: 1, MaxDelay: time.Second}, MinConnectTimeout: 2 * time.Second}),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(grpccodec.Proto{}), grpc.MaxCallRecvMsgSize(maxRecvBytes), grpc.MaxCallSendMsgSize(maxSendBytes)),
		grpc.WithDisableServiceConfig(),
	)
	if err != nil {
		return nil, err
	}
	w.conn, w.client = conn, taskraftv1.NewTaskExecutorClient(conn)
	return w, nil
}

// pushWorker is the connection to one worker.
type pushWorker struct {
	negotiator *trust.Negotiator
	// converter is a Server that has no cluster.Node and serves no calls. It provides Server's
	// methods for converting messages and validating reports, so that a push worker is subject to
	// the same rules as a worker that calls the master.
	converter *Server
	conn      *grpc.ClientConn
	client    taskraftv1.TaskExecutorClient
	lastDial  atomic.Pointer[dialResult] // nil until a dial has finished
	identity  atomic.Pointer[trust.Identity]
}

func (w *pushWorker) dial(ctx context.Context, addr string) (net.Conn, error) {
	var result dialResult
	c, err := w.negotiator.DialWorker(ctx, func(ctx context.Context) (net.Conn, error) {
		raw, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		result.connectErr = err
		return raw, err
	})
	if result.connectErr == nil {
		result.handshakeErr = err
	}
	w.lastDial.Store(&result)
	if err != nil {
		return nil, err
	}
	identity := trust.Identity{}
	if secured, ok := c.(*trust.Conn); ok {
		identity = trust.Identity{Token: secured.Identity().Token}
	}
	if !w.identity.CompareAndSwap(nil, &identity) && *w.identity.Load() != identity {
		c.Close()
		return nil, errWorkerTokenChanged
	}
	return c, nil
}

// errWorkerTokenChanged fails a reconnect if the worker presents a different token than on the
// first connection. The leader's next PushDialer.Dial of the address identifies the worker anew.
var errWorkerTokenChanged = errors.New("the worker's token has changed")

// translateError maps the error of a call to the leader package's errors for push workers.
func (w *pushWorker) translateError(err error) error {
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.Unavailable:
		if dial := w.lastDial.Load(); dial != nil && errors.Is(dial.connectErr, syscall.ECONNREFUSED) {
			return leader.ErrConnRefused
		}
	case codes.NotFound:
		return leader.ErrNoExecution
	case codes.FailedPrecondition:
		return leader.ErrProcessChanged
	}
	return err
}

func toAPICaller(from leader.PushCaller) *taskraftv1.Caller {
	return &taskraftv1.Caller{ClusterId: from.ClusterID, Term: from.Term}
}

// Describe returns the worker's identity and the attempts that it holds.
func (w *pushWorker) Describe(ctx context.Context, from leader.PushCaller) (leader.Hello, error) {
	resp, err := w.client.Describe(ctx, &taskraftv1.DescribeRequest{Caller: toAPICaller(from)})
	if err != nil {
		return leader.Hello{}, w.explainDescribeError(err)
	}
	h, err := parseAttach(resp.GetWorker())
	if identity := w.identity.Load(); identity != nil {
		h.Token = identity.Token
	}
	return h, err
}

// Do runs an attempt on the worker and returns its report.
func (w *pushWorker) Do(ctx context.Context, from leader.PushCaller, boot string, t *fsm.Task, now int64, join bool) (leader.PushReport, error) {
	req := &taskraftv1.DoTaskRequest{
		Caller: toAPICaller(from), BootId: boot, Assignment: w.converter.toAssignments(make([]taskraftv1.Assignment, 1), []*fsm.Task{t}, now)[0], Join: join,
	}
	resp, err := w.client.DoTask(ctx, req)
	if status.Code(err) == codes.ResourceExhausted && proto.Size(req) > maxRecvBytes {
		// The assignment is too large for the worker, so fail the attempt. Repeating DoTask would
		// not help, and returning an error would disconnect the worker from its other tasks.
		text := "the history is too large for this push worker: upgrade it, or let it accept messages of 16 MiB"
		failed, err := w.converter.parseFailure(&taskraftv1.Failure{Task: t.ID, Fence: t.Fence, Error: text})
		return leader.PushReport{Failed: failed}, err
	}
	if err != nil {
		return leader.PushReport{}, w.translateError(err)
	}
	return w.parseReport(from.Level, t, resp)
}

// parseReport converts a worker's report about t. An invalid report becomes a permanent failure,
// because another attempt would report the same.
func (w *pushWorker) parseReport(level uint32, t *fsm.Task, resp *taskraftv1.DoTaskResponse) (r leader.PushReport, err error) {
	switch x := resp.GetReport().(type) {
	case *taskraftv1.DoTaskResponse_Completion:
		r.Done = new(fsmpb.Completion)
		err = w.converter.parseCompletion(r.Done, x.Completion)
		setCommandPrograms(r.Done.FollowUp)
	case *taskraftv1.DoTaskResponse_Failure:
		r.Failed, err = w.converter.parseFailureOrSuspension(x.Failure)
	default:
		r.Back = parseRelease(t, resp.GetRelease())
	}
	if err == nil {
		err = checkPushReportLevel(level, r)
	}
	if err != nil {
		r.Failed, err = w.converter.parseFailure(&taskraftv1.Failure{
			Error: fsm.Clip("the master refused the report: "+status.Convert(err).Message(), fsm.MaxError), Permanent: true,
		})
	}
	// Set the task id and fencing token of the attempt that was sent, whatever the worker put into
	// its report.
	switch {
	case r.Failed != nil:
		r.Done = nil
		r.Failed.Task, r.Failed.Fence = t.ID, t.Fence
	case r.Done != nil:
		r.Done.Task, r.Done.Fence = t.ID, t.Fence
	case r.Back != nil:
		r.Back.Task, r.Back.Fence = t.ID, t.Fence
	}
	return r, err
}

// Stop asks the worker to stop an attempt.
func (w *pushWorker) Stop(ctx context.Context, from leader.PushCaller, boot string, a leader.Abort) error {
	_, err := w.client.StopTask(ctx, &taskraftv1.StopTaskRequest{Caller: toAPICaller(from), BootId: boot, Abort: toAPIAborts([]leader.Abort{a})[0]})
	return w.translateError(err)
}

// Check sends outcomes to the worker and returns its state. Without outcomes, it waits up to
// checkPollTimeout for that state to change.
func (w *pushWorker) Check(ctx context.Context, from leader.PushCaller, boot string, outcomes []leader.TaskOutcome) (leader.PushState, error) {
	req := &taskraftv1.CheckRequest{Caller: toAPICaller(from), BootId: boot, Outcomes: toOutcomeReplies(make([]taskraftv1.OutcomeReply, len(outcomes)), outcomes)}
	if len(outcomes) == 0 {
		req.Wait = durationpb.New(checkPollTimeout)
	}
	resp, err := w.client.Check(ctx, req)
	if err != nil {
		return leader.PushState{}, w.translateError(err)
	}
	return leader.PushState{Draining: resp.GetDraining(), Goodbye: resp.GetGoodbye(), Steps: parseRunningSteps(resp.GetRunning())}, nil
}

// Close closes the connection. Attempts on the worker keep running.
func (w *pushWorker) Close() error { return w.conn.Close() }
