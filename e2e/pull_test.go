package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// pullWorker is a worker that the test drives step by step. It pulls one task at a time with the
// unary RPCs, as a worker in any language can.
type pullWorker struct {
	t              *testing.T
	id             string
	bootID         string
	queue          string
	pollSeq        uint64
	conns          []*grpc.ClientConn
	heartbeatWG    sync.WaitGroup
	stopHeartbeats context.CancelFunc

	mu         sync.Mutex // guards heldFences
	heldFences []uint64
}

// newPullWorker returns a worker that sends a heartbeat every second while it holds a task, until
// the test finishes.
func newPullWorker(t *testing.T, c *localcluster.Cluster, id, queue string) *pullWorker {
	t.Helper()
	p := &pullWorker{t: t, id: id, bootID: fmt.Sprintf("%s-%d", id, time.Now().UnixNano()), queue: queue}
	for _, addr := range c.Addrs() {
		conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		must(t, err)
		p.conns = append(p.conns, conn)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p.stopHeartbeats = cancel
	p.heartbeatWG.Go(func() { p.heartbeat(ctx) })
	t.Cleanup(func() {
		cancel()
		p.heartbeatWG.Wait()
		for _, conn := range p.conns {
			if err := conn.Close(); err != nil {
				t.Error(err)
			}
		}
	})
	return p
}

// heartbeat keeps the session alive while the worker holds a task.
func (p *pullWorker) heartbeat(ctx context.Context) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		p.mu.Lock()
		req := &taskraftv1.HeartbeatRequest{WorkerId: p.id, BootId: p.bootID, Held: slices.Clone(p.heldFences)}
		p.mu.Unlock()
		if len(req.GetHeld()) == 0 {
			continue
		}
		_ = callLeader(ctx, p.conns, func(ctx context.Context, c taskraftv1.WorkerServiceClient) error {
			_, err := c.Heartbeat(ctx, req)
			return err
		})
	}
}

// callLeader tries call on each master in turn, until the leader responds or ctx is done.
func callLeader(ctx context.Context, conns []*grpc.ClientConn, call func(context.Context, taskraftv1.WorkerServiceClient) error) error {
	var lastErr error
	for ctx.Err() == nil {
		for _, conn := range conns {
			lastErr = call(ctx, taskraftv1.NewWorkerServiceClient(conn))
			retryableCodes := []codes.Code{codes.FailedPrecondition, codes.Unavailable, codes.Aborted}
			if !slices.Contains(retryableCodes, status.Code(lastErr)) {
				return lastErr
			}
		}
		retryTimer := time.NewTimer(20 * time.Millisecond)
		select {
		case <-retryTimer.C:
		case <-ctx.Done():
			retryTimer.Stop()
		}
	}
	return errors.Join(lastErr, context.Cause(ctx))
}

// request polls until it is assigned one task. It returns nil if the master reports that there are
// no more tasks.
func (p *pullWorker) request() *taskraftv1.Assignment {
	p.t.Helper()
	ctx := withTimeout(p.t, time.Minute)
	for {
		p.pollSeq++
		p.mu.Lock()
		req := &taskraftv1.RequestTaskRequest{
			WorkerId: p.id, BootId: p.bootID, Slots: 1, Max: 1, PollSeq: p.pollSeq, Held: slices.Clone(p.heldFences),
			Queues: []*taskraftv1.QueueWeight{{Queue: p.queue}}, Wait: durationpb.New(2 * time.Second),
		}
		p.mu.Unlock()
		var resp *taskraftv1.RequestTaskResponse
		err := callLeader(ctx, p.conns, func(ctx context.Context, c taskraftv1.WorkerServiceClient) (err error) {
			resp, err = c.RequestTask(ctx, req)
			return err
		})
		if err != nil {
			p.t.Fatalf("%s requests a task: %v", p.id, err)
		}
		switch got := resp.GetAssignments(); {
		case len(got) > 1:
			p.t.Fatalf("%s asked for one task and got %d", p.id, len(got))
		case len(got) == 1:
			p.mu.Lock()
			p.heldFences = append(p.heldFences, got[0].GetFence())
			p.mu.Unlock()
			return got[0]
		case resp.GetNoMoreTasks():
			return nil
		}
	}
}

// mustRequest is like request, but fails the test if there is no task.
func (p *pullWorker) mustRequest() *taskraftv1.Assignment {
	p.t.Helper()
	a := p.request()
	if a == nil {
		p.t.Fatalf("%s was told that there are no more tasks", p.id)
	}
	return a
}

// complete reports a result, and returns the outcome.
func (p *pullWorker) complete(a *taskraftv1.Assignment, result string) taskraftv1.Outcome {
	p.t.Helper()
	req := &taskraftv1.CompleteTaskRequest{
		WorkerId: p.id, BootId: p.bootID,
		Completion: &taskraftv1.Completion{Task: a.GetTask(), Fence: a.GetFence(), Result: []byte(result)},
	}
	var resp *taskraftv1.CompleteTaskResponse
	err := callLeader(withTimeout(p.t, time.Minute), p.conns, func(ctx context.Context, c taskraftv1.WorkerServiceClient) (err error) {
		resp, err = c.CompleteTask(ctx, req)
		return err
	})
	if err != nil {
		p.t.Fatalf("%s completes task %d: %v", p.id, a.GetTask(), err)
	}
	p.releaseFence(a)
	return resp.GetOutcome()
}

// fail reports a failure, and returns the outcome.
func (p *pullWorker) fail(a *taskraftv1.Assignment, text string, permanent bool) taskraftv1.Outcome {
	p.t.Helper()
	req := &taskraftv1.FailTaskRequest{
		WorkerId: p.id, BootId: p.bootID,
		Failure: &taskraftv1.Failure{Task: a.GetTask(), Fence: a.GetFence(), Error: text, Permanent: permanent},
	}
	var resp *taskraftv1.FailTaskResponse
	err := callLeader(withTimeout(p.t, time.Minute), p.conns, func(ctx context.Context, c taskraftv1.WorkerServiceClient) (err error) {
		resp, err = c.FailTask(ctx, req)
		return err
	})
	if err != nil {
		p.t.Fatalf("%s fails task %d: %v", p.id, a.GetTask(), err)
	}
	p.releaseFence(a)
	return resp.GetOutcome()
}

// releaseFence removes an assignment's fencing token from heldFences, after its outcome has been
// received.
func (p *pullWorker) releaseFence(a *taskraftv1.Assignment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.heldFences = slices.DeleteFunc(p.heldFences, func(fence uint64) bool { return fence == a.GetFence() })
}

// expectOutcome fails the test if got differs from want.
func expectOutcome(t *testing.T, what string, got, want taskraftv1.Outcome) {
	t.Helper()
	if got != want {
		t.Errorf("%s: answered %v, want %v", what, got, want)
	}
}
