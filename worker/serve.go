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

// leaderCallWindow is how long after its last call a leader may be expected to call again.
const leaderCallWindow = 5 * time.Second

// pushExecutor is what a push worker serves: each call is about the same table of
// attempts that streams fill in other workers.
type pushExecutor struct {
	taskraftv1.UnimplementedTaskExecutorServer
	w           *worker
	goodbyeSent chan struct{} // closed: the goodbye was sent to the leader
	goodbyeOnce sync.Once

	mu              sync.Mutex
	cluster         string    // whose leaders it serves
	rejectedCluster string    // the last other cluster that called
	term            uint64    // the latest of that cluster
	lastCall        time.Time // when a leader last called
	announcedBlobs  bool      // as the last Describe has announced
	reportedState   slotState // since the last Describe

	outcomeMu sync.Mutex // OnOutcome is called once at a time
}

// servePush answers the leader's calls until ctx ends or the goodbye was sent. It puts
// the worker's address on the list that the leaders dial.
func (w *worker) servePush(ctx context.Context) error {
	e := &pushExecutor{w: w, goodbyeSent: make(chan struct{})}
	server := newPushServer(w.creds)
	taskraftv1.RegisterTaskExecutorServer(server, e)
	w.expectsLeaderCall = e.expectsCall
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

// stop lets the answer to the last call out.
func (e *pushExecutor) stop(server *grpc.Server) {
	timer := time.AfterFunc(time.Second, server.Stop)
	defer timer.Stop()
	server.GracefulStop()
}

// expectsCall reports whether a leader is likely to call soon.
func (e *pushExecutor) expectsCall() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.lastCall) < leaderCallWindow
}

// checkCaller refuses calls of a leader that does not lead any more, and calls that are
// meant for another process.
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
	e.term, e.lastCall = from.GetTerm(), time.Now()
	return nil
}

// Describe returns which worker this is, with every fence whose outcome was not seen.
func (e *pushExecutor) Describe(_ context.Context, req *taskraftv1.DescribeRequest) (*taskraftv1.DescribeResponse, error) {
	if err := e.checkCaller(req.GetCaller(), e.w.bootID); err != nil {
		return nil, err
	}
	e.mu.Lock()
	e.reportedState = slotState{stuckChanges: e.w.table.slotState().stuckChanges}
	blobs := e.w.canReachMasters()
	e.announcedBlobs = blobs
	e.mu.Unlock()
	attach := e.w.attachMessage(0)
	attach.Blobs = blobs
	return &taskraftv1.DescribeResponse{Worker: attach}, nil
}

// DoTask starts an execution, unless it runs or has run already, and waits for its
// report. The execution does not end with the call.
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

// awaitReport waits for the report of an attempt.
func (t *attemptTable) awaitReport(ctx context.Context, fence uint64) (r report, err error) {
	var a *attempt
	if !t.waitUntil(ctx, func() bool {
		if a = t.held[fence]; a != nil && a.stage == stageFinished {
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

// StopTask asks an execution to end.
func (e *pushExecutor) StopTask(_ context.Context, req *taskraftv1.StopTaskRequest) (*taskraftv1.StopTaskResponse, error) {
	if err := e.checkCaller(req.GetCaller(), req.GetBootId()); err != nil {
		return nil, err
	}
	e.w.handleAbort(req.GetAbort())
	return &taskraftv1.StopTaskResponse{}, nil
}

// Check takes outcomes in and returns the worker's state: at once, or as soon as it
// changes. What only a Describe can tell ends it with an error: then the leader asks
// again who is there.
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
	case current.stuckChanges != reported.stuckChanges || !current.unavailable && (reported.unavailable || current.repairedCount != reported.repairedCount):
		return nil, status.Error(codes.Aborted, "the state of the slots has changed: attach again")
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.reportedState == reported {
		e.reportedState = current
	}
	return &taskraftv1.CheckResponse{Draining: current.unavailable, Running: e.w.runningSteps.heartbeatList()}, nil
}

// isLeaving reports whether the worker says goodbye.
func (e *pushExecutor) isLeaving() bool {
	select {
	case <-e.w.sendGoodbye:
		return true
	default:
		return false
	}
}

// errNoListener is a Push without a Listener.
var errNoListener = errors.New("push: no listener")

// validate returns what is wrong with the configuration of a push worker.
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
