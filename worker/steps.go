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
	return step(ctx, name, nil, do)
}

func step[T any](ctx context.Context, name string, policy *StepPolicy, do func(context.Context) (T, error)) (out T, err error) {
	h, err := historyOf(ctx)
	if err != nil {
		return out, err
	}
	op := h.beginOperation(ctx)
	defer op.end()
	ctx = op.enter(ctx)
	id := stepID{kind: taskraftv1.StepKind_STEP_RUN, name: name}
	done, err := h.take(id)
	if err != nil {
		return out, err
	}
	h.noteNesting(ctx, name)
	defer h.enter(ctx, name)()
	var data []byte
	err = h.try(ctx, name, policy, done != nil, func(ctx context.Context) (err error) {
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
		h.giveBack(id)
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
		h.lastRun = name
		h.mu.Unlock()
		return readStep[T](name, Result{Data: data}, nil)
	}
	h.mu.Lock()
	h.see(done)
	position := h.position[id]
	h.mu.Unlock()
	defer h.awaitTurn(position)
	left, err := sealerOf(ctx).OpenStep(Result{Data: done.GetResult(), ContentType: done.GetContentType()})
	return readStep[T](name, left, err)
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

// begin prepares for a step's function to run. It checks the limits, tells the masters what they
// must know first, and starts the timers and child tasks that would otherwise wait for the step. The
// caller must call end.
func (h *history) begin(ctx context.Context, name string) error {
	if err := h.admitStep(ctx, name); err != nil {
		return err
	}
	if err := h.checkType(ctx, stepID{kind: taskraftv1.StepKind_STEP_RUN, name: name}, claimWait); err != nil {
		return err
	}
	if err := h.applyCancels(ctx, name); err != nil {
		return err
	}
	if err := h.reserve(ctx, name, 1); err != nil {
		return err
	}
	h.mu.Lock()
	h.running++
	unrecorded := h.unrecorded
	h.unrecorded = nil
	h.mu.Unlock()
	for _, failed := range unrecorded {
		if failed != name { // a fallback: both steps may have their effect
			fmt.Fprintf(Output(ctx, Stderr), "step %q failed and runs again in a replay, even after step %q: give it a retry policy\n", failed, name)
		}
	}
	err := h.markStart(ctx, name)
	if err == nil {
		err = h.flush(ctx)
	}
	if err != nil {
		h.end(name, err)
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	put(&h.failedBefore, name, h.failed)
	return nil
}

// end notes that a step's function has returned.
func (h *history) end(name string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.running--
	if h.dropped {
		h.quietSince = time.Now()
	}
	delete(h.permanent, name)
	delete(h.hidden, name)
	if err != nil {
		h.count--
	}
}

// record has the masters record a step, or a failed try of one, and returns its position in the history.
func (h *history) record(ctx context.Context, step *taskraftv1.StepDone) (position int, err error) {
	defer h.beginOperation(ctx).end()
	result := step.GetResult()
	if err := h.storeStep(ctx, step); err != nil {
		return 0, err
	}
	t := TaskOf(ctx)
	step.Task, step.Fence = t.ID, t.Fence
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.kept.hasAttempt() {
		return 0, h.admit(ctx, step.GetName())
	}
	if before, ran := h.failedBefore[step.GetName()]; ran {
		step.ConcurrentFailures = h.failed - before
		delete(h.failedBefore, step.GetName())
		h.describeTry(step)
	}
	if step.GetError() != "" {
		h.failed++
	}
	index := len(h.recorded)
	h.recorded = append(h.recorded, recordedStep(step, result))
	h.size.add(h.recorded[index])
	pending := recorderOf(ctx).enqueue(step)
	h.mu.Unlock()
	err = pending.wait(ctx)
	h.mu.Lock()
	if err != nil {
		h.recorded[index] = nil
		return 0, err
	}
	attemptOf(ctx).progressed.Store(true)
	return len(h.steps) + index, nil
}

// recordedStep returns a step as a replay gets it, apart from its times.
func recordedStep(done *taskraftv1.StepDone, result []byte) *taskraftv1.Step {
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
		result.ContentType = nestedStepType
	}
	left, err := sealerOf(ctx).SealStep(result)
	if err != nil {
		return 0, Permanent(fmt.Errorf("step %q: %w", name, err))
	}
	return h.record(ctx, &taskraftv1.StepDone{Name: name, Result: left.Data, ContentType: left.ContentType})
}

// readStep decodes the result of a recorded step.
func readStep[T any](name string, left Result, err error) (T, error) {
	var out T
	if err == nil && len(left.Data) > 0 {
		err = json.Unmarshal(left.Data, &out)
	}
	if err != nil {
		err = Permanent(fmt.Errorf("read the saved result of step %q: %w", name, err))
	}
	return out, err
}

// despiteSuspension returns a context that ends with ctx, unless the cause is ErrParked. An errgroup
// cancels its context when one branch is suspended, which must not break off the steps of the others.
func despiteSuspension(ctx context.Context) (context.Context, context.CancelFunc) {
	attempt := lifeOf(ctx)
	if ctx == attempt || ctx.Done() == attempt.Done() {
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
	follow := func() {
		expiresItself := hasDeadline && ctx.Err() == context.DeadlineExceeded
		if why := context.Cause(ctx); why != nil && !expiresItself && !isParked(why) {
			cancel(why)
		}
	}
	follow()
	stop, stopAttempt := context.AfterFunc(ctx, follow), context.AfterFunc(attempt, func() {
		if isParked(context.Cause(ctx)) {
			cancel(context.Cause(attempt))
		}
	})
	return out, func() {
		stop()
		stopAttempt()
		cancel(nil)
		expire()
	}
}

type stepKey struct{}

// StepKey returns an idempotency key for the current step, for use with payment APIs and the like.
// It is unique to the step, and the same in every attempt, even after a manual retry. Only [Restart]
// and a retry from a step give new keys. Outside a [Step], it returns a key for the whole task,
// which changes only when a retry changes the payload.
func StepKey(ctx context.Context) string {
	a := attemptOf(ctx)
	if a == nil {
		return ""
	}
	key := strconv.FormatUint(a.task.ID, 10) + "-" + strconv.FormatInt(a.task.SubmitTime.UnixNano(), 36)
	name, ok := ctx.Value(stepKey{}).(string)
	if !ok {
		if a.revision > 0 {
			key += "-p" + strconv.FormatUint(uint64(a.revision), 10)
		}
		return key
	}
	if round := a.steps.Load().round; round > 0 {
		key += "-r" + strconv.FormatUint(uint64(round), 10)
	}
	return key + "/" + name
}
