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
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/grpccodec"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// checkWait is how long a worker may hold a Check while its state does not change.
const checkWait = time.Second

// PushDialer calls push workers over gRPC. It implements leader.PushDialer.
type PushDialer struct {
	cfg Config
}

// NewPushDialer returns a dialer whose workers' reports are checked by the limits
// of cfg.
func NewPushDialer(cfg Config) *PushDialer { return &PushDialer{cfg: cfg} }

// Dial returns a connection that is made when it is first used.
func (d *PushDialer) Dial(addr string) (leader.PushWorker, error) {
	w := &pushWorker{edge: &Server{cfg: d.cfg}, gate: d.cfg.Negotiator}
	conn, err := grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(w.dial),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 3 * time.Second, PermitWithoutStream: true}),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: dialing.Config{BaseDelay: time.Second, Multiplier: 1, MaxDelay: time.Second}, MinConnectTimeout: 2 * time.Second}),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(grpccodec.Proto{}), grpc.MaxCallRecvMsgSize(maxMessage), grpc.MaxCallSendMsgSize(maxAnswer)),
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
	gate    *trust.Negotiator
	edge    *Server // only to convert, and to check reports, by the same rules
	conn    *grpc.ClientConn
	client  taskraftv1.TaskExecutorClient
	refused atomic.Bool // by the host, at the last dial: the port is closed
	shown   atomic.Pointer[trust.Identity]
}

func (w *pushWorker) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := w.gate.DialWorker(ctx, func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	})
	w.refused.Store(errors.Is(err, syscall.ECONNREFUSED))
	if err != nil {
		return nil, err
	}
	who := trust.Identity{}
	if secured, ok := c.(*trust.Conn); ok {
		who = trust.Identity{Token: secured.Identity().Token}
	}
	if !w.shown.CompareAndSwap(nil, &who) && *w.shown.Load() != who {
		c.Close()
		return nil, errOtherToken
	}
	return c, nil
}

// errOtherToken ends the link to a worker: the next one asks again who is there.
var errOtherToken = errors.New("the worker's token has changed")

// fault returns what an error of a call means for the worker.
func (w *pushWorker) fault(err error) error {
	switch status.Code(err) {
	case codes.OK:
		return nil
	case codes.Unavailable:
		if w.refused.Load() {
			return leader.ErrConnRefused
		}
	case codes.NotFound:
		return leader.ErrNoExecution
	case codes.FailedPrecondition:
		return leader.ErrProcessChanged
	}
	return err
}

func caller(from leader.PushCaller) *taskraftv1.Caller {
	return &taskraftv1.Caller{ClusterId: from.ClusterID, Term: from.Term}
}

// Describe asks which worker is there, and what it holds.
func (w *pushWorker) Describe(ctx context.Context, from leader.PushCaller) (leader.Hello, error) {
	resp, err := w.client.Describe(ctx, &taskraftv1.DescribeRequest{Caller: caller(from)})
	if err != nil {
		return leader.Hello{}, w.fault(err)
	}
	h, err := helloOf(resp.GetWorker())
	if who := w.shown.Load(); who != nil {
		h.Token = who.Token
	}
	return h, err
}

// Do has an attempt executed and returns its report.
func (w *pushWorker) Do(ctx context.Context, from leader.PushCaller, boot string, t *fsm.Task, now int64, join bool) (leader.PushReport, error) {
	req := &taskraftv1.DoTaskRequest{
		Caller: caller(from), BootId: boot, Assignment: w.edge.assignments(make([]taskraftv1.Assignment, 1), []*fsm.Task{t}, now)[0], Join: join,
	}
	resp, err := w.client.DoTask(ctx, req)
	if status.Code(err) == codes.ResourceExhausted && proto.Size(req) > maxMessage {
		// Calling again would not help, and an error would disconnect the worker from its other tasks.
		text := "the history is too large for this push worker: upgrade it, or let it accept messages of 16 MiB"
		failed, err := w.edge.failure(&taskraftv1.Failure{Task: t.ID, Fence: t.Fence, Error: text})
		return leader.PushReport{Failed: failed}, err
	}
	if err != nil {
		return leader.PushReport{}, w.fault(err)
	}
	return w.report(from.Level, t, resp)
}

// report converts a worker's report about t. One that breaks a rule is a failure
// for good: another attempt would report the same.
func (w *pushWorker) report(level uint32, t *fsm.Task, resp *taskraftv1.DoTaskResponse) (r leader.PushReport, err error) {
	var end attemptEnd
	switch x := resp.GetReport().(type) {
	case *taskraftv1.DoTaskResponse_Completion:
		r.Done = new(fsmpb.Completion)
		if err = w.edge.completion(func() uint32 { return level }, r.Done, x.Completion); err == nil {
			err = refuseEarlyOptions(level, r.Done.FollowUp)
		}
		if err == nil && level >= feature.TaskMatching {
			setPrograms(r.Done.FollowUp)
		}
	case *taskraftv1.DoTaskResponse_Failure:
		end, err = w.edge.failed(level, t, x.Failure)
	default:
		end, err = w.edge.handedBack(level, t, resp.GetRelease())
	}
	r.Failed, r.Back = end.failed, end.back
	if err == nil {
		err = refuseEarlyReport(level, r)
	}
	if err != nil {
		r.Failed, err = w.edge.failure(&taskraftv1.Failure{
			Error: fsm.Clip("the master refused the report: "+status.Convert(err).Message(), fsm.MaxError), Permanent: true,
		})
	}
	switch { // whatever ids it has, it is about this attempt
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

// Stop asks for the end of an execution.
func (w *pushWorker) Stop(ctx context.Context, from leader.PushCaller, boot string, a leader.Abort) error {
	_, err := w.client.StopTask(ctx, &taskraftv1.StopTaskRequest{Caller: caller(from), BootId: boot, Abort: aborts([]leader.Abort{a})[0]})
	return w.fault(err)
}

// Check sends outcomes, or waits for a change of the worker's state.
func (w *pushWorker) Check(ctx context.Context, from leader.PushCaller, boot string, outcomes []leader.TaskOutcome) (leader.PushState, error) {
	req := &taskraftv1.CheckRequest{Caller: caller(from), BootId: boot, Outcomes: outcomeReplies(make([]taskraftv1.OutcomeReply, len(outcomes)), outcomes)}
	if len(outcomes) == 0 {
		req.Wait = durationpb.New(checkWait)
	}
	resp, err := w.client.Check(ctx, req)
	if err != nil {
		return leader.PushState{}, w.fault(err)
	}
	return leader.PushState{Draining: resp.GetDraining(), Goodbye: resp.GetGoodbye(), Steps: stepReports(resp.GetRunning())}, nil
}

// Close ends the connection; executions at the worker go on.
func (w *pushWorker) Close() error { return w.conn.Close() }
