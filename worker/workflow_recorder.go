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
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	maxRecordBatchSteps = 4096    // the masters' limit for one request
	maxRecordBatchBytes = 1 << 20 // total size of the results; a single step may exceed it
)

// stepRecorder sends the steps of all handlers to the masters, with one request in flight at a
// time. Steps that arrive during a request are batched into the next one. Handlers also reach the
// worker and the masters through it.
type stepRecorder struct {
	w         *worker
	workerCtx context.Context // cancelled when the worker stops
	graceCtx  context.Context // cancelled when a shutdown has waited for the handlers for StopGrace
	masters   masterCaller
	replay    *replayEnv // nil except in a Replay

	level                 atomic.Uint32             // the highest feature level that the cluster is known to have
	featureLevelFetchTime atomic.Pointer[time.Time] // when hadFeatureLevel last asked the masters for the feature level

	mu      sync.Mutex
	queue   []*pendingStep
	sending sync.WaitGroup
	busy    bool
}

// masterCaller makes an RPC, and retries it until the leader responds.
type masterCaller interface {
	Do(context.Context, leaderconn.Call) error
}

// pendingStep is a step that is queued or being sent. done receives the result of recording it.
type pendingStep struct {
	step *taskraftv1.StepDone
	done chan error
}

type stepRecorderKey struct{}

func recorderFrom(ctx context.Context) *stepRecorder {
	return ctx.Value(stepRecorderKey{}).(*stepRecorder)
}

// deliveryContext returns the context for a call that delivers a handler's finished work. The call is
// retried until a master responds, but after a shutdown's grace only for minOutcomeTimeout. Otherwise a
// worker without a master would never stop. The caller must cancel the context.
func (r *stepRecorder) deliveryContext() (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(r.workerCtx)
	stop := context.AfterFunc(r.graceCtx, func() {
		_ = sleep.For(ctx, minOutcomeTimeout)
		cancel(ErrDraining)
	})
	return ctx, func(cause error) {
		stop()
		cancel(cause)
	}
}

// enqueue queues a step, which is recorded after all steps that were queued before it.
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

// wait blocks until the step is on the disks of a quorum, or until the attempt becomes invalid.
// Completed work must be recorded before the attempt's report ends it, so that a retry does not repeat
// that work and a saga can undo it. wait therefore ignores every stop but the loss of the attempt, and
// any deadline or cancellation that the handler has added to ctx.
func (p *pendingStep) wait(ctx context.Context) error {
	handlerCtx := handlerContext(ctx)
	select {
	case err := <-p.done:
		return err
	case <-handlerCtx.Done():
		if cause := context.Cause(handlerCtx); !errors.Is(cause, ErrDraining) && !errors.Is(cause, ErrCancelled) && !errors.Is(cause, ErrTimedOut) {
			return cause
		}
		return <-p.done
	}
}

// sendLoop sends batches of queued steps until the queue is empty.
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
		r.busy = n > 0
		if !r.busy {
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
	ctx, cancel := r.deliveryContext()
	defer cancel(nil)
	err := r.masters.Do(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewWorkerServiceClient(conn).RecordSteps(ctx, req)
		return err
	})
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if status.Code(err) == codes.InvalidArgument && len(batch) > 1 { // retry individually, so that only the invalid step fails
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

// stepOutcomeError converts the masters' outcome for a step into the error that the handler gets.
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
