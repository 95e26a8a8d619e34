package worker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Push configures a push worker: the leader dials the worker, instead of the worker dialling the
// leader.
type Push struct {
	// Listener accepts the leader's connections. Run closes it.
	Listener net.Listener
	// Advertise is the address that the masters dial, as host:port. The default is the listener's
	// address.
	Advertise string
}

func (p *Push) addr() string {
	if p.Advertise != "" {
		return p.Advertise
	}
	return p.Listener.Addr().String()
}

// leaderCallWindow is how long after its last call a leader is still expected to call again.
const leaderCallWindow = 5 * time.Second

// pushExecutor implements the TaskExecutor service of a push worker. Its RPCs operate on the same
// attemptTable that a stream drives in other workers.
type pushExecutor struct {
	taskraftv1.UnimplementedTaskExecutorServer
	w           *worker
	goodbyeSent chan struct{} // closed when the goodbye has been returned to the leader
	goodbyeOnce sync.Once

	mu              sync.Mutex
	cluster         string    // id of the cluster that the worker serves
	rejectedCluster string    // id of the last other cluster that called, to log it only once
	term            uint64    // the highest leader term seen from cluster
	lastLeaderCall  time.Time // when a leader last called
	announcedBlobs  bool      // whether the last Describe announced support for blobs
	// reportedState is the state of the slots as the leader knows it. Each Describe RPC resets it.
	reportedState slotState

	outcomeMu sync.Mutex // serializes calls of OnOutcome
}

// servePush registers the worker's address with the cluster, and serves the leader's calls until
// ctx is done, the goodbye has been sent, or an error occurs.
func (w *worker) servePush(ctx context.Context) error {
	e := w.executor
	server := newPushServer(w.creds)
	taskraftv1.RegisterTaskExecutorServer(server, e)
	errs := make(chan error, 3)
	var helpers sync.WaitGroup
	helpers.Go(func() { errs <- server.Serve(w.cfg.Push.Listener) })
	ctx, cancel := context.WithCancel(ctx)
	fail := func(err error) {
		if err != nil && ctx.Err() == nil {
			errs <- err
		}
	}
	helpers.Go(func() {
		cluster, err := w.register(ctx)
		if err != nil {
			fail(err)
			return
		}
		helpers.Go(func() { e.warnWhileUncalled(ctx) })
		if w.creds.HasToken() {
			helpers.Go(func() { fail(w.watchPermissions(ctx, permissionCheckInterval)) })
		}
		fail(w.stayRegistered(ctx, cluster))
	})
	var err error
	select {
	case err = <-errs:
	case <-ctx.Done():
	case <-e.goodbyeSent:
		w.goodbyeSent.Store(true)
	}
	cancel()
	e.stop(server)
	helpers.Wait()
	return err
}

// stop stops the server, but allows up to a second for the responses in flight.
func (e *pushExecutor) stop(server *grpc.Server) {
	timer := time.AfterFunc(time.Second, server.Stop)
	defer timer.Stop()
	server.GracefulStop()
}

// expectsCall reports whether a leader is likely to call soon.
func (e *pushExecutor) expectsCall() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.lastLeaderCall) < leaderCallWindow
}

// checkCaller rejects calls from another cluster or a deposed leader, and calls that are meant for
// another process of this worker. It records the term and time of an accepted call.
func (e *pushExecutor) checkCaller(from *taskraftv1.Caller, bootID string) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if err := e.checkCallerCluster(from.GetClusterId()); err != nil {
		return err
	}
	switch {
	case bootID != e.w.bootID:
		return status.Errorf(codes.FailedPrecondition, "this is process %s, not %s", e.w.bootID, bootID)
	case from.GetTerm() < e.term:
		return status.Errorf(codes.FailedPrecondition, "a leader of term %d has called, this is one of term %d", e.term, from.GetTerm())
	}
	if from.GetTerm() > e.term {
		e.w.log.Info("called by a new leader", "worker", e.w.cfg.ID, "term", from.GetTerm())
	}
	e.term, e.lastLeaderCall = from.GetTerm(), time.Now()
	return nil
}

// Describe returns the worker's attach message, which lists the fences of all attempts whose
// outcomes have not arrived.
func (e *pushExecutor) Describe(_ context.Context, req *taskraftv1.DescribeRequest) (*taskraftv1.DescribeResponse, error) {
	if err := e.checkCaller(req.GetCaller(), e.w.bootID); err != nil {
		return nil, err
	}
	e.mu.Lock()
	e.reportedState = slotState{stuckSlotChanges: e.w.table.slotState().stuckSlotChanges}
	blobs := e.w.canReachMasters()
	e.announcedBlobs = blobs
	e.mu.Unlock()
	attach := e.w.attachMessage(0)
	attach.Blobs = blobs
	e.w.declarer.onSessionOpened() // a push worker does not learn whether its session is new
	return &taskraftv1.DescribeResponse{Worker: attach}, nil
}

// DoTask starts an attempt, unless it is running or has run already, and waits for its report. The
// attempt continues if the call is cancelled.
func (e *pushExecutor) DoTask(ctx context.Context, req *taskraftv1.DoTaskRequest) (*taskraftv1.DoTaskResponse, error) {
	if err := e.checkCaller(req.GetCaller(), req.GetBootId()); err != nil {
		return nil, err
	}
	as := req.GetAssignment()
	if as.GetFence() == 0 {
		return nil, status.Error(codes.InvalidArgument, "assignment: missing")
	}
	if !req.GetJoin() {
		e.w.table.applyMessage(&taskraftv1.MasterMessage{Assignments: []*taskraftv1.Assignment{as}}, nil)
	}
	r, err := e.w.table.awaitReport(ctx, as.GetFence())
	switch {
	case err != nil:
		return nil, err
	case r.complete != nil:
		return &taskraftv1.DoTaskResponse{Report: &taskraftv1.DoTaskResponse_Completion{Completion: r.complete}}, nil
	case r.fail != nil:
		return &taskraftv1.DoTaskResponse{Report: &taskraftv1.DoTaskResponse_Failure{Failure: r.fail}}, nil
	}
	return &taskraftv1.DoTaskResponse{Report: &taskraftv1.DoTaskResponse_Release{Release: r.release}}, nil
}

// awaitReport waits for the report of the attempt with this fence. Its errors are gRPC statuses.
func (t *attemptTable) awaitReport(ctx context.Context, fence uint64) (r report, err error) {
	var a *attempt
	if !t.waitUntil(ctx, func() bool {
		a = t.held[fence]
		if a != nil && a.stage == stageFinished {
			r = a.report
		}
		return a == nil || a.stage == stageFinished
	}) {
		return r, status.FromContextError(ctx.Err()).Err()
	}
	if a == nil {
		return r, status.Errorf(codes.NotFound, "no execution with fence %d", fence)
	}
	return r, nil
}

// StopTask aborts an attempt whose fence has become invalid.
func (e *pushExecutor) StopTask(_ context.Context, req *taskraftv1.StopTaskRequest) (*taskraftv1.StopTaskResponse, error) {
	if err := e.checkCaller(req.GetCaller(), req.GetBootId()); err != nil {
		return nil, err
	}
	e.w.handleAbort(req.GetAbort())
	return &taskraftv1.StopTaskResponse{}, nil
}

// Check applies any outcomes in the request and returns immediately. Without outcomes it is a long
// poll, which returns when the state of the slots changes or the wait has elapsed. If the change is
// one that only Describe can convey, Check returns an error, which makes the leader call Describe
// again.
func (e *pushExecutor) Check(ctx context.Context, req *taskraftv1.CheckRequest) (*taskraftv1.CheckResponse, error) {
	if err := e.checkCaller(req.GetCaller(), req.GetBootId()); err != nil {
		return nil, err
	}
	if outcomes := req.GetOutcomes(); len(outcomes) > 0 {
		e.outcomeMu.Lock()
		defer e.outcomeMu.Unlock()
		e.w.notifyOutcomes(e.w.table.applyMessage(&taskraftv1.MasterMessage{Outcomes: outcomes}, nil))
		return &taskraftv1.CheckResponse{Draining: e.w.table.slotState().unavailable, Goodbye: e.isLeaving()}, nil
	}
	e.mu.Lock()
	reported, blobs := e.reportedState, e.announcedBlobs
	e.mu.Unlock()
	var current slotState
	waitCtx, cancel := context.WithTimeout(ctx, min(req.GetWait().AsDuration(), defaultHeartbeatInterval))
	defer cancel()
	e.w.table.waitUntil(waitCtx, func() bool {
		current = e.w.table.slotStateLocked()
		return current != reported || e.isLeaving()
	})
	switch {
	case ctx.Err() != nil:
		return nil, status.FromContextError(ctx.Err()).Err()
	case e.isLeaving():
		e.goodbyeOnce.Do(func() { close(e.goodbyeSent) })
		return &taskraftv1.CheckResponse{Draining: true, Goodbye: true}, nil
	case blobs != e.w.canReachMasters():
		return nil, status.Error(codes.Aborted, "the worker can now download blobs: attach again")
	case current.stuckSlotChanges != reported.stuckSlotChanges || (!current.unavailable && (reported.unavailable || current.repairedCount != reported.repairedCount)):
		return nil, status.Error(codes.Aborted, "the state of the slots has changed: attach again")
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.reportedState == reported {
		e.reportedState = current
	}
	return &taskraftv1.CheckResponse{Draining: current.unavailable, Running: e.w.runningSteps.heartbeatList()}, nil
}

// isLeaving reports whether the worker is shutting down, and is ready to ask the leader to close
// its session.
func (e *pushExecutor) isLeaving() bool {
	select {
	case <-e.w.sendGoodbye:
		return true
	default:
		return false
	}
}

var errNoListener = errors.New("push: no listener")

// validate checks the configuration of a push worker.
func (p *Push) validate(c *Config) error {
	switch {
	case p.Listener == nil:
		return errNoListener
	case c.ExitWhenDone:
		return errors.New("push: ExitWhenDone is not supported for push workers")
	}
	if _, _, err := net.SplitHostPort(p.addr()); err != nil {
		return fmt.Errorf("push: %w", err)
	}
	return nil
}
