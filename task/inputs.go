package task

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// Input is a predecessor of the running task, such as a dependency, with its payload and result
// decoded.
type Input[In, Out any] struct {
	ID        uint64
	RequestID string // the request id that names the task, or ""
	State     taskraftv1.TaskState
	Reason    string // why the task is DEAD or CANCELLED, such as "expired" or "replaced"
	Payload   In
	Result    Out
	Err       error // a *worker.CallError if the task did not succeed, or another error if it was deleted
}

// Inputs iterates over those inputs of the running task that have this Definition's kind. See
// worker.Inputs. An input that has been deleted, or that the task is not allowed to read, causes a
// permanent error, because its kind is unknown. The exception is the deleted task of a FollowUp or OnDead
// callback, which lacks only its payload and result. The iteration stops after the first error.
func (d *Definition[In, Out]) Inputs(ctx context.Context) iter.Seq2[Input[In, Out], error] {
	return func(yield func(Input[In, Out], error) bool) {
		for raw, err := range worker.Inputs(ctx) {
			if err == nil && raw.State != 0 && raw.Kind != d.kind {
				continue
			}
			var in Input[In, Out]
			if err == nil {
				in, err = d.decodeInput(ctx, raw)
			}
			if !yield(in, err) || err != nil {
				return
			}
		}
	}
}

// Results returns the results of [Definition.Inputs] in order. If one of the tasks did not succeed,
// its error is returned as a permanent error.
func (d *Definition[In, Out]) Results(ctx context.Context) ([]Out, error) {
	var results []Out
	for in, err := range d.Inputs(ctx) {
		if in.Err != nil {
			err = errors.Join(err, worker.Permanent(in.Err))
		}
		if err != nil {
			return nil, err
		}
		results = append(results, in.Result)
	}
	return results, nil
}

func (d *Definition[In, Out]) decodeInput(ctx context.Context, raw worker.Input) (Input[In, Out], error) {
	in := Input[In, Out]{ID: raw.ID, RequestID: raw.RequestID, State: raw.State, Reason: raw.Reason}
	if raw.Unavailable != "" {
		in.Err = worker.Permanent(fmt.Errorf("input task %d is %s", raw.ID, raw.Unavailable))
		if raw.State == 0 {
			return in, in.Err
		}
		return in, nil
	}
	err := decode(d.codec, raw.ContentType, raw.Payload, &in.Payload)
	// Report the task's own failure, and ignore any error from decoding its payload. An invalid
	// payload may be why the task failed.
	if raw.State != taskraftv1.TaskState_SUCCEEDED {
		cause := raw.Error
		if cause == "" {
			cause = raw.Reason
		}
		in.Err = &worker.CallError{Task: raw.ID, Text: raw.State.String() + ": " + cause}
		return in, nil
	}
	if err = errors.Join(err, decode(d.codec, raw.Result.ContentType, raw.Result.Data, &in.Result)); err != nil {
		return in, worker.Permanent(fmt.Errorf("read input task %d: %w", raw.ID, handlerinfo.Redact(ctx, err)))
	}
	return in, nil
}
