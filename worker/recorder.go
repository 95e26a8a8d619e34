package worker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxRecordBatchSteps = 4096    // steps in one call, as the masters take them
	maxRecordBatchBytes = 1 << 20 // of their results; one step may have more
)

// stepRecorder records the steps of all handlers, one call at a time: those that come meanwhile share the
// next one.
type stepRecorder struct {
	w         *worker
	workerCtx context.Context // ends with the worker
	masters   masterCaller
	replay    *replayEnv // nil except in a Replay

	level          atomic.Uint32             // the highest feature level that the cluster is known to have
	levelFetchTime atomic.Pointer[time.Time] // by recentLevel

	mu      sync.Mutex
	queue   []*pendingStep
	sending sync.WaitGroup
	busy    bool
}

// masterCaller makes a call, and retries it until the leader answers.
type masterCaller interface {
	Do(context.Context, leaderconn.Call) error
}

// pendingStep is a step whose handler waits until it is recorded.
type pendingStep struct {
	step *taskraftv1.StepDone
	done chan error
}

type recorderKey struct{}

func recorderFrom(ctx context.Context) *stepRecorder { return ctx.Value(recorderKey{}).(*stepRecorder) }

// enqueue has a step recorded after those that were enqueued before. It is sent again until a master answers.
func (r *stepRecorder) enqueue(step *taskraftv1.StepDone) *pendingStep {
	p := &pendingStep{step, make(chan error, 1)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queue = append(r.queue, p)
	if !r.busy {
		r.busy = true
		r.sending.Go(r.sendLoop)
	}
	return p
}

// wait returns when the step is on the disks of a majority of the masters. What is done counts also for a handler that
// should end soon, or whose own patience with the step is over.
func (p *pendingStep) wait(ctx context.Context) error {
	handlerCtx := handlerContext(ctx)
	select {
	case err := <-p.done:
		return err
	case <-handlerCtx.Done():
		if cause := context.Cause(handlerCtx); !errors.Is(cause, ErrDraining) {
			return cause
		}
		return <-p.done
	}
}

// sendLoop records what waits, until nothing does.
func (r *stepRecorder) sendLoop() {
	for {
		r.mu.Lock()
		n, size := 0, 0
		for n < len(r.queue) && n < maxRecordBatchSteps && (n == 0 || size+len(r.queue[n].step.GetResult()) <= maxRecordBatchBytes) {
			size += len(r.queue[n].step.GetResult())
			n++
		}
		batch := r.queue[:n:n]
		r.queue = r.queue[n:]
		if r.busy = n > 0; !r.busy {
			r.queue = nil
			r.mu.Unlock()
			return
		}
		r.mu.Unlock()
		r.sendBatch(batch)
	}
}

func (r *stepRecorder) sendBatch(batch []*pendingStep) {
	req := &taskraftv1.RecordStepsRequest{WorkerId: r.w.cfg.ID, BootId: r.w.bootID}
	for _, p := range batch {
		req.Steps = append(req.Steps, p.step)
	}
	var resp *taskraftv1.RecordStepsResponse
	err := r.masters.Do(r.workerCtx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewWorkerServiceClient(conn).RecordSteps(ctx, req)
		return err
	})
	if status.Code(err) == codes.InvalidArgument && len(batch) > 1 { // one of them is refused, not the others
		for i := range batch {
			r.sendBatch(batch[i : i+1])
		}
		return
	}
	if err == nil && len(resp.GetOutcomes()) != len(batch) {
		err = fmt.Errorf("%d answers for %d steps", len(resp.GetOutcomes()), len(batch))
	}
	for i, p := range batch {
		if err != nil {
			p.done <- fmt.Errorf("record step %q: %w", p.step.GetName(), leaderconn.WrapAuthError(err))
			continue
		}
		if p.step.GetPublish() > 0 && resp.GetOutcomes()[i] == taskraftv1.StepOutcome_STEP_FULL {
			p.done <- Permanent(fmt.Errorf("publish %q: a task can have 1,000 values with 32 MiB in total", p.step.GetName()))
			continue
		}
		p.done <- stepOutcomeError(p.step.GetName(), resp.GetOutcomes()[i])
	}
}

// stepOutcomeError is what the masters' answer means for a handler.
func stepOutcomeError(name string, o taskraftv1.StepOutcome) error {
	switch o {
	case taskraftv1.StepOutcome_STEP_RECORDED:
		return nil
	case taskraftv1.StepOutcome_STEP_VOID:
		return fmt.Errorf("record a step: %w", ErrLost)
	case taskraftv1.StepOutcome_STEP_NO_BLOB:
		return errors.New("record a step: it refers to a blob that this attempt has not uploaded")
	case taskraftv1.StepOutcome_STEP_FULL:
		return Permanent(errors.New("the task has reached its limit on the number or size of steps"))
	}
	return Permanent(fmt.Errorf("step %q is already recorded with a different result", name))
}
