package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var errReplyInStep = Permanent(errors.New("a Workflow cannot answer, reject or validate a request inside a step: do so after the step"))

// Request is a signal whose sender waits for an answer of type Out. See client.Client.Ask.
type Request[In, Out any] struct {
	Signal[In]
	step *taskraftv1.Step
}

// NextRequest is like [NextSignal], for a signal that the handler answers. A request that cannot be
// decoded is rejected and skipped. If the task finishes or restarts without answering a request,
// its sender gets an error.
func NextRequest[In, Out any](ctx context.Context, name string, timeout time.Duration) *Future[Request[In, Out]] {
	return Then(nextSignalStep[In](ctx, name, timeout, true), func(ctx context.Context, done *taskraftv1.Step) (Request[In, Out], error) {
		signal, err := readSignal[In](ctx, done)
		return Request[In, Out]{Signal: signal, step: done}, err
	})
}

// Answer sends value, encoded as JSON, to the sender of the request. Only the first answer or
// rejection counts, so repeating the call in a replay has no effect. The handler must return any
// error.
//
// A replay must not answer a request that was rejected, or the reverse. That makes the task DEAD
// unless another worker can run it. Use [Request.Validate] for rules that can change.
func (r Request[In, Out]) Answer(ctx context.Context, value Out) error {
	return reply(ctx, r.step, requestAnswered, func(answer *taskraftv1.StepDone) error {
		if err := encodeValue(ctx, answer, value); err != nil {
			return Permanent(fmt.Errorf("answer %q: %w", r.step.GetName(), err))
		}
		return nil
	})
}

// Reject is like [Request.Answer], but the sender gets an error with this reason. The reason is not encrypted.
// It fails after a timeout or a shutdown has stopped the handler, because the next attempt continues with the request.
func (r Request[In, Out]) Reject(ctx context.Context, reason string) error {
	return rejectRequest(ctx, r.step, reason)
}

// awaitsAnswer reports whether signal is a request that has not been answered yet.
func awaitsAnswer(signal *taskraftv1.Step) bool {
	return signal.GetRequestId() != "" && !signal.GetAnswered()
}

func rejectRequest(ctx context.Context, signal *taskraftv1.Step, reason string) error {
	return reply(ctx, signal, requestRejected, func(answer *taskraftv1.StepDone) error {
		answer.Error = cmp.Or(truncateUTF8(reason, maxErrorBytes), "rejected")
		return nil
	})
}

// reply records the answer that fill builds. If the request already has an answer, reply only
// compares the outcomes.
func reply(ctx context.Context, request *taskraftv1.Step, outcome taskraftv1.RequestOutcome, fill func(*taskraftv1.StepDone) error) error {
	wf, err := ensureRun(ctx)
	if err != nil && !awaitsAnswer(request) { // a repeated reply needs no handler's context
		return nil
	}
	if err != nil {
		return err
	}
	b, err := wf.replyingBranch(ctx)
	if err != nil {
		return err
	}
	wf.mu.Lock()
	delete(wf.inHand, requestID(request))
	wf.mu.Unlock()
	if !awaitsAnswer(request) {
		return b.exitUnlessRepeatable(wf.checkReply(ctx, request, outcome))
	}
	if b.isInUndoneSaga(ctx) {
		return nil
	}
	b.blockIfWindingDown(ctx)
	b.exitIfRejectionIsOwed()
	answer := &taskraftv1.StepDone{Name: request.GetName(), Answers: request.GetRequestId()}
	if err := fill(answer); err != nil {
		return err
	}
	return b.keepTurn(ctx, func(ctx context.Context) error {
		if cause := interruption(ctx); cause != nil && outcome == requestRejected {
			return cause
		}
		inStep := ctx.Value(stepNameKey{}) != nil // a replay skips such a reply
		answer.Binding = !inStep
		return wf.recordPublished(ctx, answer)
	})
}

// interruption returns the reason why the attempt has been stopped, if a later attempt will continue
// its work. A rejection would then be wrong, because that attempt may carry out the request.
func interruption(ctx context.Context) error {
	cause := context.Cause(handlerContext(ctx))
	if errors.Is(cause, ErrTimedOut) || errors.Is(cause, ErrDraining) || errors.Is(cause, ErrLost) {
		return cause
	}
	return nil
}

// replyingBranch is callingBranch for a reply or a verdict. A Workflow cannot make those inside a
// step, because a replay would skip them and so could not repeat a rejection.
func (wf *workflowRun) replyingBranch(ctx context.Context) (*branch, error) {
	wf.mu.Lock()
	inStep := wf.isScheduled() && ctx.Value(stepNameKey{}) != nil
	if inStep {
		wf.scheduler.stop(errReplyInStep)
	}
	wf.mu.Unlock()
	if inStep {
		return nil, errReplyInStep
	}
	return wf.callingBranch(ctx)
}
