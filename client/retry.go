package client

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/calls/blobcall"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// RetryOptions configures a manual retry.
type RetryOptions struct {
	// Alone retries only the task itself. By default, a retry also brings back the tasks that were
	// cancelled because this task did not succeed, directly or indirectly. They wait for their
	// dependencies again.
	Alone bool
	// Dependents asks for that default explicitly, and overrides Alone.
	Dependents bool
	// AtOnce retries the task without waiting for its dependencies. It also overrides two safety
	// checks: it retries a child task even if the parent workflow has continued without it, and it
	// lets FromStep keep steps that a saga may have undone. RetryDeadWith ignores it.
	AtOnce bool
	// FromStep reruns the workflow step with this name, and everything that the handler did after
	// that step. The steps that are rerun get new idempotency keys (see worker.StepKey).
	// RetryDeadWith rejects it.
	FromStep string
	// FromStart reruns a workflow from its start, as FromStep does from a step. It requires feature
	// level 8, and only RetryWith accepts it.
	FromStart bool
	// KeepSteps lets a workflow keep all its recorded steps although it gets a new Payload. Without
	// KeepSteps, FromStep or FromStart, such a retry fails with STEPS_RECORDED.
	KeepSteps bool
	// Changes sets new options for the retried task. RetryDeadWith rejects it, so use RetryAll
	// instead.
	Changes Changes
	// Payload replaces the task's payload. Only RetryWith accepts it.
	Payload *Payload
}

// Payload is a new payload for a task that is retried.
type Payload struct {
	Data        []byte
	ContentType string // if empty, the task keeps its content type
}

// Retry runs a DEAD or CANCELLED task again, with a fresh set of attempts. The task waits for its
// unfinished dependencies. If a dependency has finished without success, the call fails with
// PARENT_FAILED. The tasks that were cancelled because it failed are retried too. A task that has never started keeps a start time that is still ahead.
func (c *Client) Retry(ctx context.Context, id uint64) (*taskraftv1.Task, error) {
	return c.RetryWith(ctx, id, RetryOptions{})
}

// RetryWith is like [Client.Retry], with options.
func (c *Client) RetryWith(ctx context.Context, id uint64, o RetryOptions) (*taskraftv1.Task, error) {
	const op = "retry task"
	changes, bad := o.Changes.toProto()
	var payload []byte
	var contentType *string
	if p := o.Payload; p != nil {
		payload, bad = append([]byte{}, p.Data...), checkText(bad, "content_type", p.ContentType) // nil would leave the payload unchanged
		if p.ContentType != "" {
			contentType = &p.ContentType
		}
	}
	bad = checkText(bad, "from_step", o.FromStep)
	if o.FromStart && o.KeepSteps {
		bad = append(bad, fieldError("options", "FromStart and KeepSteps exclude each other"))
	}
	if bad != nil {
		return nil, invalidArgument(op, bad...)
	}
	if o.FromStart {
		ctx = withRequiredLevel(ctx, feature.ChosenSteps)
	}
	var keepSteps *bool
	if o.FromStart || o.KeepSteps {
		keepSteps = &o.KeepSteps
	}
	newSpec := &taskraftv1.TaskSpec{Payload: payload}
	if len(payload) > blobcall.AlwaysInlineBytes { // the upload needs the name of the task's queue
		old, err := read(ctx, c, op, readOptions{}, func(ctx context.Context, conn grpc.ClientConnInterface) (*taskraftv1.GetTaskResponse, error) {
			return taskraftv1.NewTaskServiceClient(conn).GetTask(ctx, &taskraftv1.GetTaskRequest{Id: id, Consistency: taskraftv1.Consistency_LINEARIZABLE})
		})
		if err != nil {
			return nil, err
		}
		spec := old.GetTask().GetSpec()
		newSpec.Queue = cmp.Or(o.Changes.Queue, spec.GetQueue())
		newSpec.ContentType = cmp.Or(o.Payload.ContentType, spec.GetContentType())
	}
	large, err := c.extractLargePayloads(ctx, op, "payload", newSpec)
	if err != nil {
		return nil, err
	}
	resp, err := mutateWithBlobs(ctx, c, op, large, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.RetryTaskResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).RetryTask(ctx, &taskraftv1.RetryTaskRequest{
			Id: id, Dependents: new(o.Dependents || !o.Alone), AtOnce: o.AtOnce, FromStep: o.FromStep, KeepSteps: keepSteps, Call: call,
			Changes: changes, Payload: newSpec.GetPayload(), PayloadBlob: newSpec.GetPayloadBlob(), ContentType: contentType,
		})
	})
	c.reportWarnings(resp.GetWarnings())
	return resp.GetTask(), err
}

// RetryAll retries the tasks that match a filter, in the order of their ids. It retries DEAD tasks,
// unless the filter names the state CANCELLED. It skips the tasks that cannot be retried, that have
// expired, or whose unique key a later task has had. It returns an id
// for [Client.Sweep], and the number of matching tasks.
//
// Only the options Alone, Dependents and Changes are allowed.
func (c *Client) RetryAll(ctx context.Context, filter string, o RetryOptions) (sweep, count uint64, err error) {
	return c.retryAll(ctx, "retry tasks", filter, o, false)
}

// CountRetry returns how many tasks RetryAll would match.
func (c *Client) CountRetry(ctx context.Context, filter string, o RetryOptions) (count uint64, err error) {
	_, count, err = c.retryAll(ctx, "count tasks", filter, o, true)
	return count, err
}

func (c *Client) retryAll(ctx context.Context, op, filter string, o RetryOptions, validateOnly bool) (sweep, count uint64, err error) {
	changes, bad := o.Changes.toProto()
	if o.AtOnce || o.FromStep != "" || o.FromStart || o.KeepSteps || o.Payload != nil {
		bad = append(bad, fieldError("options", "AtOnce, FromStep, FromStart, KeepSteps and Payload are for a single task"))
	}
	bad = checkText(bad, "filter", filter)
	if bad != nil {
		return 0, 0, invalidArgument(op, bad...)
	}
	resp, err := mutate(ctx, c, op, func(ctx context.Context, conn grpc.ClientConnInterface, call *taskraftv1.Call) (*taskraftv1.RetryTasksResponse, error) {
		return taskraftv1.NewTaskServiceClient(conn).RetryTasks(ctx, &taskraftv1.RetryTasksRequest{
			Filter: filter, Changes: changes, Dependents: new(o.Dependents || !o.Alone), ValidateOnly: validateOnly, Call: call,
		})
	})
	c.reportWarnings(resp.GetWarnings())
	return resp.GetSweep(), resp.GetCount(), err
}
