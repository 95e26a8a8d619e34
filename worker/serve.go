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

// openFor is how long after its last call a leader may be expected to call again.
const openFor = 5 * time.Second

// executor is what a push worker serves: each call is about the same table of
// attempts that streams fill in other workers.
type executor struct {
	taskraftv1.UnimplementedTaskExecutorServer
	w    *worker
	left chan struct{} // closed: the goodbye was sent to the leader
	once sync.Once

	mu       sync.Mutex
	cluster  string    // whose leaders it serves
	rejected string    // the last other cluster that called
	term     uint64    // the latest of that cluster
	heard    time.Time // when a leader last called
	blobs    bool      // as the last Describe has announced
	told     slotState // since the last Describe

	outcomes sync.Mutex // OnOutcome is called once at a time
}

// serve answers the leader's calls until ctx ends or the goodbye was sent. It puts
// the worker's address on the list that the leaders dial.
func (w *worker) serve(ctx context.Context) error {
	x := &executor{w: w, left: make(chan struct{})}
	server := newPushServer(w.party)
	taskraftv1.RegisterTaskExecutorServer(server, x)
	w.reached = x.reached
	ends := make(chan error, 3)
	var helpers sync.WaitGroup
	helpers.Go(func() { ends <- server.Serve(w.cfg.Push.Listener) })
	ctx, cancel := context.WithCancel(ctx)
	fail := func(err error) {
		if err != nil && ctx.Err() == nil {
			ends <- err
		}
	}
	helpers.Go(func() {
		cluster, err := w.register(ctx)
		if err != nil {
			fail(err)
			return
		}
		if w.party.HasToken() {
			helpers.Go(func() { fail(w.watchRights(ctx, askEvery)) })
		}
		fail(w.stayRegistered(ctx, cluster))
	})
	var err error
	select {
	case err = <-ends:
	case <-ctx.Done():
	case <-x.left:
		w.left.Store(true)
	}
	cancel()
	x.stop(server)
	helpers.Wait()
	return err
}

// stop lets the answer to the last call out.
func (x *executor) stop(server *grpc.Server) {
	timer := time.AfterFunc(time.Second, server.Stop)
	defer timer.Stop()
	server.GracefulStop()
}

// reached reports whether a leader is likely to call soon.
func (x *executor) reached() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	return time.Since(x.heard) < openFor
}

// admit refuses calls of a leader that does not lead any more, and calls that are
// meant for another process.
func (x *executor) admit(from *taskraftv1.Caller, boot string) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if err := x.admitCluster(from.GetClusterId()); err != nil {
		return err
	}
	switch {
	case boot != x.w.boot:
		return status.Errorf(codes.FailedPrecondition, "this is process %s, not %s", x.w.boot, boot)
	case from.GetTerm() < x.term:
		return status.Errorf(codes.FailedPrecondition, "a leader of term %d has called, this is one of term %d", x.term, from.GetTerm())
	}
	if from.GetTerm() > x.term {
		x.w.log.Info("called by a new leader", "worker", x.w.cfg.ID, "term", from.GetTerm())
	}
	x.term, x.heard = from.GetTerm(), time.Now()
	return nil
}

// Describe returns which worker this is, with every fence whose outcome was not seen.
func (x *executor) Describe(_ context.Context, req *taskraftv1.DescribeRequest) (*taskraftv1.DescribeResponse, error) {
	if err := x.admit(req.GetCaller(), x.w.boot); err != nil {
		return nil, err
	}
	x.mu.Lock()
	x.told = slotState{stuck: x.w.table.slotState().stuck}
	blobs := x.w.reachesMasters()
	x.blobs = blobs
	x.mu.Unlock()
	attach := x.w.attachMessage(0)
	attach.Blobs = blobs
	return &taskraftv1.DescribeResponse{Worker: attach}, nil
}

// DoTask starts an execution, unless it runs or has run already, and waits for its
// report. The execution does not end with the call.
func (x *executor) DoTask(ctx context.Context, req *taskraftv1.DoTaskRequest) (*taskraftv1.DoTaskResponse, error) {
	if err := x.admit(req.GetCaller(), req.GetBootId()); err != nil {
		return nil, err
	}
	as := req.GetAssignment()
	if as.GetFence() == 0 {
		return nil, status.Error(codes.InvalidArgument, "assignment: missing")
	}
	if !req.GetJoin() {
		x.w.table.take(&taskraftv1.MasterMessage{Assignments: []*taskraftv1.Assignment{as}}, nil)
	}
	r, err := x.w.table.await(ctx, as.GetFence())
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

// await waits for the report of an attempt.
func (t *table) await(ctx context.Context, fence uint64) (r report, err error) {
	var a *attempt
	if !t.wait(ctx, func() bool {
		if a = t.held[fence]; a != nil && a.stage == finished {
			r = a.report
		}
		return a == nil || a.stage == finished
	}) {
		return r, status.FromContextError(ctx.Err()).Err()
	}
	if a == nil {
		return r, status.Errorf(codes.NotFound, "no execution with fence %d", fence)
	}
	return r, nil
}

// StopTask asks an execution to end.
func (x *executor) StopTask(_ context.Context, req *taskraftv1.StopTaskRequest) (*taskraftv1.StopTaskResponse, error) {
	if err := x.admit(req.GetCaller(), req.GetBootId()); err != nil {
		return nil, err
	}
	x.w.aborted(req.GetAbort())
	return &taskraftv1.StopTaskResponse{}, nil
}

// Check takes outcomes in and returns the worker's state: at once, or as soon as it
// changes. What only a Describe can tell ends it with an error: then the leader asks
// again who is there.
func (x *executor) Check(ctx context.Context, req *taskraftv1.CheckRequest) (*taskraftv1.CheckResponse, error) {
	if err := x.admit(req.GetCaller(), req.GetBootId()); err != nil {
		return nil, err
	}
	if outcomes := req.GetOutcomes(); len(outcomes) > 0 {
		x.outcomes.Lock()
		defer x.outcomes.Unlock()
		x.w.settled(x.w.table.take(&taskraftv1.MasterMessage{Outcomes: outcomes}, nil))
		return &taskraftv1.CheckResponse{Draining: x.w.table.slotState().refusing, Goodbye: x.leaving()}, nil
	}
	x.mu.Lock()
	told, blobs := x.told, x.blobs
	x.mu.Unlock()
	var now slotState
	wait, cancel := context.WithTimeout(ctx, min(req.GetWait().AsDuration(), defaultBeat))
	defer cancel()
	x.w.table.wait(wait, func() bool {
		now = x.w.table.state()
		return now != told || x.leaving()
	})
	switch {
	case ctx.Err() != nil:
		return nil, status.FromContextError(ctx.Err()).Err()
	case x.leaving():
		x.once.Do(func() { close(x.left) })
		return &taskraftv1.CheckResponse{Draining: true, Goodbye: true}, nil
	case blobs != x.w.reachesMasters():
		return nil, status.Error(codes.Aborted, "the worker can now download blobs: attach again")
	case now.stuck != told.stuck || !now.refusing && (told.refusing || now.repairs != told.repairs):
		return nil, status.Error(codes.Aborted, "the state of the slots has changed: attach again")
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.told == told {
		x.told = now
	}
	return &taskraftv1.CheckResponse{Draining: now.refusing, Running: x.w.running.report()}, nil
}

// leaving reports whether the worker says goodbye.
func (x *executor) leaving() bool {
	select {
	case <-x.w.leave:
		return true
	default:
		return false
	}
}

// errNoListener is a Push without a Listener.
var errNoListener = errors.New("push: no listener")

// check returns what is wrong with the configuration of a push worker.
func (p *Push) check(c *Config) error {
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
