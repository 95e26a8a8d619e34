package worker

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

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
// error, including [ErrParked]. Answer requires feature level 6.
func (r Request[In, Out]) Answer(ctx context.Context, value Out) error {
	if !awaitsAnswer(r.step) {
		return nil
	}
	answer := new(taskraftv1.StepDone)
	if err := encodeValue(ctx, answer, value); err != nil {
		return Permanent(fmt.Errorf("answer %q: %w", r.step.GetName(), err))
	}
	return recordAnswer(ctx, r.step, answer)
}

// Reject is like [Request.Answer], but the sender gets an error with this reason. The reason is not encrypted.
func (r Request[In, Out]) Reject(ctx context.Context, reason string) error {
	return rejectRequest(ctx, r.step, reason)
}

// awaitsAnswer reports whether signal is a request that has not been answered yet.
func awaitsAnswer(signal *taskraftv1.Step) bool {
	return signal.GetRequestId() != "" && !signal.GetAnswered()
}

func rejectRequest(ctx context.Context, signal *taskraftv1.Step, reason string) error {
	if !awaitsAnswer(signal) {
		return nil
	}
	return recordAnswer(ctx, signal, &taskraftv1.StepDone{Error: cmp.Or(truncateUTF8(reason, maxErrorBytes), "rejected")})
}

func recordAnswer(ctx context.Context, signal *taskraftv1.Step, answer *taskraftv1.StepDone) error {
	h, err := ensureHistory(ctx)
	if err != nil {
		return err
	}
	answer.Name, answer.Answers = signal.GetName(), signal.GetRequestId()
	return h.recordPublished(ctx, answer)
}
