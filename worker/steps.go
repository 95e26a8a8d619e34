package worker

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Step runs a durable step of a workflow. It records the result of do as JSON, and later attempts
// get that result without running do again. The first attempt also gets the value as it was
// recorded, without unexported fields for example. If the worker crashes before the result is
// recorded, do runs again, so pass [StepKey] as an idempotency key to external systems.
//
// An error from do is not recorded: Step returns it, and the step runs again when the handler next
// calls it. [StepWith] gives a step its own retry policy, and records its failure: use it if the
// handler falls back to another step.
//
// A name can succeed only once in an attempt. A task can record up to 20,000 steps, with 16 MiB for
// each and 64 MiB in total; see [Restart]. Step results count towards the queue's byte limit, and
// are deleted when the task succeeds.
func Step[T any](ctx context.Context, name string, do func(context.Context) (T, error)) (T, error) {
	return runStep(ctx, name, nil, do)
}

func runStep[T any](ctx context.Context, name string, policy *StepPolicy, do func(context.Context) (T, error)) (out T, err error) {
	h, err := ensureHistory(ctx)
	if err != nil {
		return out, err
	}
	op := h.beginOperation(ctx)
	defer op.end()
	ctx = op.innerContext(ctx)
	id := stepID{kind: taskraftv1.StepKind_STEP_RUN, name: name}
	done, err := h.claimAndFind(id)
	if err != nil {
		return out, err
	}
	h.recordNesting(ctx, name)
	defer h.enterSagas(ctx, name)()
	var data []byte
	err = h.runTries(ctx, name, policy, done != nil, func(ctx context.Context) (err error) {
		if out, err = do(ctx); err != nil {
			return err
		}
		if data, err = json.Marshal(out); err != nil {
			return Permanent(&encodeError{name, err})
		}
		return nil
	})
	switch {
	case err != nil:
		h.unclaim(id)
		if policy != nil { // a replay has no value either
			out = *new(T)
		}
		return out, err
	case done == nil:
		position, err := h.recordResult(ctx, name, data)
		if err != nil {
			return out, err
		}
		defer h.awaitTurn(position)
		h.mu.Lock()
		h.lastRecordedName = name
		h.mu.Unlock()
		return decodeStepResult[T](name, Result{Data: data}, nil)
	}
	h.mu.Lock()
	h.observeStep(done)
	position := h.positions[id]
	h.mu.Unlock()
	defer h.awaitTurn(position)
	opened, err := sealerFrom(ctx).OpenStep(Result{Data: done.GetResult(), ContentType: done.GetContentType()})
	return decodeStepResult[T](name, opened, err)
}

// encodeError reports that a step has had its effect, but its result cannot be recorded. That is not
// a failed try, after which a handler might fall back to another step.
type encodeError struct {
	step string
	err  error
}

func (e *encodeError) Error() string {
	return fmt.Sprintf("encode the result of step %q: %v", e.step, e.err)
}

func (e *encodeError) Unwrap() error { return e.err }

// beginStep prepares for a step's function to run. It checks the limits, tells the masters what they
// must know first, and starts the timers and child tasks that would otherwise wait for the step. The
// caller must call end.
func (h *history) beginStep(ctx context.Context, name string) error {
	if err := h.admitStep(ctx, name); err != nil {
		return err
	}
	if err := h.checkStepType(ctx, stepID{kind: taskraftv1.StepKind_STEP_RUN, name: name}, claimTimeout); err != nil {
		return err
	}
	if err := h.applyCancels(ctx, name); err != nil {
		return err
	}
	if err := h.reserveSteps(ctx, name, 1); err != nil {
		return err
	}
	h.mu.Lock()
	h.runningCount++
	unrecorded := h.unrecordedFailures
	h.unrecordedFailures = nil
	h.mu.Unlock()
	for _, failed := range unrecorded {
		if failed != name { // a fallback: both steps may have their effect
			fmt.Fprintf(Output(ctx, Stderr), "step %q failed and runs again in a replay, even after step %q: give it a retry policy\n", failed, name)
		}
	}
	err := h.markStepStart(ctx, name)
	if err == nil {
		err = h.flushWaits(ctx)
	}
	if err != nil {
		h.endStep(name, err)
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	mapPut(&h.failedTriesAtStart, name, h.failedTryCount)
	return nil
}

// endStep notes that a step's function has returned.
func (h *history) endStep(name string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.runningCount--
	if h.dropped {
		h.quietSince = time.Now()
	}
	delete(h.permanentErrors, name)
	delete(h.hiddenErrors, name)
	if err != nil {
		h.stepCount--
	}
}

// recordStep has the masters record a step, or a failed try of one, and returns its position in the history.
func (h *history) recordStep(ctx context.Context, step *taskraftv1.StepDone) (position int, err error) {
	defer h.beginOperation(ctx).end()
	result := step.GetResult()
	if err := h.uploadStepIfLarge(ctx, step); err != nil {
		return 0, err
	}
	t := TaskOf(ctx)
	step.Task, step.Fence = t.ID, t.Fence
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.kept.hasAttempt() {
		return 0, h.admit(ctx, step.GetName())
	}
	if before, ran := h.failedTriesAtStart[step.GetName()]; ran {
		step.ConcurrentFailures = h.failedTryCount - before
		delete(h.failedTriesAtStart, step.GetName())
		h.setElapsed(step)
	}
	if step.GetError() != "" {
		h.failedTryCount++
	}
	index := len(h.recorded)
	h.recorded = append(h.recorded, toHistoryStep(step, result))
	h.size.add(h.recorded[index])
	pending := recorderFrom(ctx).enqueue(step)
	h.mu.Unlock()
	err = pending.wait(ctx)
	h.mu.Lock()
	if err != nil {
		h.recorded[index] = nil
		return 0, err
	}
	attemptFrom(ctx).progressed.Store(true)
	return len(h.steps) + index, nil
}

// toHistoryStep returns a step as a replay gets it, apart from its times.
func toHistoryStep(done *taskraftv1.StepDone, result []byte) *taskraftv1.Step {
	s := &taskraftv1.Step{
		Kind: taskraftv1.StepKind_STEP_RUN, Name: done.GetName(), Index: done.GetIndex(), Error: done.GetError(),
		Result: result, ResultBlob: done.GetResultBlob(), ContentType: done.GetContentType(),
	}
	if done.GetError() != "" {
		s.Kind = taskraftv1.StepKind_STEP_FAILURE
	}
	if done.GetConcurrentFailures() > 0 {
		s.Since = new(timestamppb.Timestamp)
	}
	return s
}

func (h *history) recordResult(ctx context.Context, name string, data []byte) (position int, err error) {
	result := Result{Data: data, ContentType: "application/json"}
	if h.isNested(name) {
		result.ContentType = nestedStepContentType
	}
	sealed, err := sealerFrom(ctx).SealStep(result)
	if err != nil {
		return 0, Permanent(fmt.Errorf("step %q: %w", name, err))
	}
	return h.recordStep(ctx, &taskraftv1.StepDone{Name: name, Result: sealed.Data, ContentType: sealed.ContentType})
}

// decodeStepResult decodes the result of a recorded step.
func decodeStepResult[T any](name string, result Result, err error) (T, error) {
	var out T
	if err == nil && len(result.Data) > 0 {
		err = json.Unmarshal(result.Data, &out)
	}
	if err != nil {
		err = Permanent(fmt.Errorf("read the saved result of step %q: %w", name, err))
	}
	return out, err
}

// withoutParkCancel returns a context that ends with ctx, unless the cause is ErrParked. An errgroup
// cancels its context when one branch is suspended, which must not break off the steps of the others.
func withoutParkCancel(ctx context.Context) (context.Context, context.CancelFunc) {
	handlerCtx := handlerContext(ctx)
	if ctx == handlerCtx || ctx.Done() == handlerCtx.Done() {
		return ctx, func() {}
	}
	out, expire := context.WithoutCancel(ctx), context.CancelFunc(func() {})
	deadline, hasDeadline := ctx.Deadline()
	if hasDeadline {
		var cause error
		if isAttemptDeadline(ctx, deadline) {
			cause = ErrTimedOut
		}
		out, expire = context.WithDeadlineCause(out, deadline, cause)
	}
	out, cancel := context.WithCancelCause(out)
	propagate := func() {
		expiresItself := hasDeadline && ctx.Err() == context.DeadlineExceeded
		if cause := context.Cause(ctx); cause != nil && !expiresItself && !isParked(cause) {
			cancel(cause)
		}
	}
	propagate()
	stop, stopAttempt := context.AfterFunc(ctx, propagate), context.AfterFunc(handlerCtx, func() {
		if isParked(context.Cause(ctx)) {
			cancel(context.Cause(handlerCtx))
		}
	})
	return out, func() {
		stop()
		stopAttempt()
		cancel(nil)
		expire()
	}
}

type stepNameKey struct{}

// StepKey returns an idempotency key for the current step, for use with payment APIs and the like.
// It is unique to the step, and the same in every attempt, even after a manual retry. Only [Restart]
// and a retry from a step give new keys. Outside a [Step], it returns a key for the whole task,
// which changes only when a retry changes the payload.
func StepKey(ctx context.Context) string {
	a := attemptFrom(ctx)
	if a == nil {
		return ""
	}
	key := strconv.FormatUint(a.task.ID, 10) + "-" + strconv.FormatInt(a.task.SubmitTime.UnixNano(), 36)
	name, ok := ctx.Value(stepNameKey{}).(string)
	if !ok {
		if a.revision > 0 {
			key += "-p" + strconv.FormatUint(uint64(a.revision), 10)
		}
		return key
	}
	if round := a.history.Load().round; round > 0 {
		key += "-r" + strconv.FormatUint(uint64(round), 10)
	}
	return key + "/" + name
}
