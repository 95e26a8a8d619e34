package clustersim

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	sdk "github.com/taskraft/taskraft/worker"
)

// sdkRunner runs the processes of a worker with the worker SDK, over gRPC. Their executions and
// outcomes are checked like those of other workers.
type sdkRunner struct {
	*worker
	mu      sync.Mutex
	results map[uint64]string // the result of every started execution, by fencing token
}

// lastReportsTime is how long a worker may go on after its Run has returned, because it still tries
// to deliver the work of its last handlers to a master.
const lastReportsTime = 30 * time.Second

// run runs one process. When processCtx is done, the process is either killed or stopped
// gracefully.
func (r *sdkRunner) run(ctx, processCtx context.Context) {
	cfg := sdk.Config{
		ID: r.name, Slots: r.slots, TTL: sessionTTL, Default: r.handle, OnOutcome: r.recordOutcome, Logger: r.log,
		DialOptions: []grpc.DialOption{grpc.WithStreamInterceptor(r.interceptStream), grpc.WithContextDialer(r.dialer(r.net.startProcess(r.host)))},
	}
	for i := range r.masters {
		cfg.Masters = append(cfg.Masters, apiAddress(i))
	}
	for _, q := range r.queues {
		cfg.Queues = append(cfg.Queues, sdk.Queue{Name: q.Queue, Weight: int(q.Weight)})
	}
	for _, name := range append([]string{tallyQueue}, workflowQueues...) {
		if r.swarm.workflows {
			cfg.Queues = append(cfg.Queues, sdk.Queue{Name: name})
		}
	}
	if current, ok := r.currentRelease(); ok {
		cfg.App, cfg.Schedules = appName, current.forSDK()
	}
	exited := make(chan struct{})
	r.wg.Go(func() {
		defer func() { _ = sleep(context.Background(), lastReportsTime) }()
		defer close(exited)
		err := sdk.Run(processCtx, cfg)
		if code := leaderconn.Reason(err); err != nil && code != reason.WorkerIDInUse && code != reason.BootReplaced {
			r.failf("the SDK gave up for %s: %v", r.name, err)
		}
	})
	select {
	case <-exited:
		return
	case <-processCtx.Done():
	}
	if ctx.Err() == nil && r.rng.IntN(2) == 0 {
		r.reached("SDK: worker killed")
		r.net.endProcess(r.host, false) // its goroutines no longer reach any master
		return
	}
	<-exited
}

// dialer returns the dial function of a process. Some of its connections break after a while, and
// lose the data in flight.
func (r *sdkRunner) dialer(boot int) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := r.net.dial(ctx, r.host, boot, addr)
		if err == nil {
			r.net.breakLater(c.(*conn), r.swarm.callLossRate)
		}
		return c, err
	}
}

// handle is the task handler. It runs for a random time, and usually succeeds.
func (r *sdkRunner) handle(ctx context.Context, t *sdk.Task) (sdk.Result, error) {
	rng := r.newRand(1<<40 + t.Fence)
	result := fmt.Sprint(rng.Uint64())
	// This workflow's handler can stay in memory across attempts. It then finishes with a later
	// fencing token, for which no result is recorded here, so its result must be empty.
	if t.Kind == tallyKind {
		result = ""
	}
	r.mu.Lock()
	if _, twice := r.results[t.Fence]; twice {
		r.failf("%s executes task %d twice under fence %d (S6)", r.name, t.ID, t.Fence)
	}
	r.results[t.Fence] = result
	r.mu.Unlock()
	if t.Kind == tallyKind {
		return sdk.Workflow(func(ctx context.Context, t *sdk.Task) (sdk.Result, error) { return sdk.Result{}, countRequests(ctx, t) })(ctx, t)
	}
	if t.Kind == "workflow" && len(t.Payload) > 0 {
		return sdk.Workflow(func(ctx context.Context, t *sdk.Task) (sdk.Result, error) {
			return sdk.Result{Data: []byte(result)}, fanOut(ctx, t)
		})(ctx, t)
	}
	if err := sleep(ctx, r.attemptDuration(rng, t.Attempt)); err != nil && rng.IntN(4) > 0 { // some handlers ignore cancellation
		r.reached("SDK: execution void")
		return sdk.Result{}, context.Cause(ctx)
	}
	switch n := rng.IntN(100); {
	case n < 10:
		return sdk.Result{}, errors.New("no")
	case n < 14:
		return sdk.Result{}, sdk.Snooze(time.Second)
	case n < 18 && r.mayHold():
		return sdk.Result{}, sdk.HoldQueue(r.randomDuration(rng, maxHoldTime))
	case n < 22 && r.mayHold():
		return sdk.Result{}, sdk.HoldKey(r.randomDuration(rng, maxHoldTime))
	}
	return sdk.Result{Data: []byte(result)}, nil
}

// recordOutcome records a master's response to a report.
func (r *sdkRunner) recordOutcome(s sdk.Settled) {
	r.reached("SDK: " + string(s.Verb) + " answered " + s.Outcome.String())
	if s.Verb != sdk.VerbComplete || s.Outcome != taskraftv1.Outcome_ACCEPTED {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.journal.recordCompletion(s.Task, completion{s.Fence, r.results[s.Fence]})
}

// interceptStream is a gRPC interceptor that records the heartbeats on the SDK's streams.
func (r *sdkRunner) interceptStream(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := open(ctx, d, c, method, opts...)
	if err != nil {
		return nil, err
	}
	return &heartbeatRecorder{ClientStream: s, journal: r.journal, sent: map[uint64]time.Time{}}, nil
}

// heartbeatRecorder records which heartbeats of a session a master has acknowledged (S7).
type heartbeatRecorder struct {
	grpc.ClientStream
	journal *journal
	mu      sync.Mutex
	session uint64
	sent    map[uint64]time.Time // the send times by heartbeat number; 0 is the attach
}

// SendMsg implements grpc.ClientStream.
func (e *heartbeatRecorder) SendMsg(m any) error {
	if w, ok := m.(*taskraftv1.WorkerMessage); ok && (w.Attach != nil || w.Heartbeat != nil) {
		e.mu.Lock()
		e.sent[w.GetHeartbeat().GetSeq()] = time.Now()
		e.mu.Unlock()
	}
	return e.ClientStream.SendMsg(m)
}

// RecvMsg implements grpc.ClientStream.
func (e *heartbeatRecorder) RecvMsg(m any) error {
	if err := e.ClientStream.RecvMsg(m); err != nil {
		return err
	}
	w, ok := m.(*taskraftv1.MasterMessage)
	if !ok || (w.Attached == nil && w.Heartbeat == nil) {
		return nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if w.Attached != nil {
		e.session = w.Attached.Session
	}
	if at, ok := e.sent[w.GetHeartbeat().GetSeq()]; ok {
		e.journal.recordHeartbeat(e.session, at)
	}
	return nil
}
