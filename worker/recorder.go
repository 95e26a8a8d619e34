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
	maxRecording      = 4096    // steps in one call, as the masters take them
	maxRecordingBytes = 1 << 20 // of their results; one step may have more
)

// recorder records the steps of all handlers, one call at a time: those that come meanwhile share the
// next one.
type recorder struct {
	w         *worker
	life      context.Context // ends with the worker
	masters   masterCaller
	rehearsal *rehearsal // nil except in a Replay

	level      atomic.Uint32             // the highest feature level that the cluster is known to have
	levelAsked atomic.Pointer[time.Time] // by recentLevel

	mu      sync.Mutex
	waiting []*recording
	sending sync.WaitGroup
	busy    bool
}

// masterCaller makes a call, and retries it until the leader answers.
type masterCaller interface {
	Do(context.Context, leaderconn.Call) error
}

// recording is a step whose handler waits until it is recorded.
type recording struct {
	step *taskraftv1.StepDone
	done chan error
}

type recorderKey struct{}

func recorderOf(ctx context.Context) *recorder { return ctx.Value(recorderKey{}).(*recorder) }

// enqueue has a step recorded after those that were enqueued before. It is sent again until a master answers.
func (r *recorder) enqueue(step *taskraftv1.StepDone) *recording {
	one := &recording{step, make(chan error, 1)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = append(r.waiting, one)
	if !r.busy {
		r.busy = true
		r.sending.Go(r.send)
	}
	return one
}

// wait returns when the step is on the disks of a majority of the masters. What is done counts also for a handler that
// should end soon, or whose own patience with the step is over.
func (one *recording) wait(ctx context.Context) error {
	attempt := lifeOf(ctx)
	select {
	case err := <-one.done:
		return err
	case <-attempt.Done():
		if why := context.Cause(attempt); !errors.Is(why, ErrDraining) {
			return why
		}
		return <-one.done
	}
}

// send records what waits, until nothing does.
func (r *recorder) send() {
	for {
		r.mu.Lock()
		n, size := 0, 0
		for n < len(r.waiting) && n < maxRecording && (n == 0 || size+len(r.waiting[n].step.GetResult()) <= maxRecordingBytes) {
			size += len(r.waiting[n].step.GetResult())
			n++
		}
		batch := r.waiting[:n:n]
		r.waiting = r.waiting[n:]
		if r.busy = n > 0; !r.busy {
			r.waiting = nil
			r.mu.Unlock()
			return
		}
		r.mu.Unlock()
		r.call(batch)
	}
}

func (r *recorder) call(batch []*recording) {
	req := &taskraftv1.RecordStepsRequest{WorkerId: r.w.cfg.ID, BootId: r.w.boot}
	for _, one := range batch {
		req.Steps = append(req.Steps, one.step)
	}
	var resp *taskraftv1.RecordStepsResponse
	err := r.masters.Do(r.life, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		resp, err = taskraftv1.NewWorkerServiceClient(conn).RecordSteps(ctx, req)
		return err
	})
	if status.Code(err) == codes.InvalidArgument && len(batch) > 1 { // one of them is refused, not the others
		for i := range batch {
			r.call(batch[i : i+1])
		}
		return
	}
	if err == nil && len(resp.GetOutcomes()) != len(batch) {
		err = fmt.Errorf("%d answers for %d steps", len(resp.GetOutcomes()), len(batch))
	}
	for i, one := range batch {
		if err != nil {
			one.done <- fmt.Errorf("record step %q: %w", one.step.GetName(), leaderconn.WrapAuthError(err))
			continue
		}
		if one.step.GetPublish() > 0 && resp.GetOutcomes()[i] == taskraftv1.StepOutcome_STEP_FULL {
			one.done <- Permanent(fmt.Errorf("publish %q: a task can have 1,000 values with 32 MiB in total", one.step.GetName()))
			continue
		}
		one.done <- stepError(one.step.GetName(), resp.GetOutcomes()[i])
	}
}

// stepError is what the masters' answer means for a handler.
func stepError(name string, o taskraftv1.StepOutcome) error {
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
