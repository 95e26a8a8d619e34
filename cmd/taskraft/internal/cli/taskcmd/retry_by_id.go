package taskcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// retryByID retries the tasks that a command names, each at most once. The retry of one task can bring
// back others, which may even run and fail again before the command reaches their ids.
type retryByID struct {
	app     *app.App
	options client.RetryOptions
	payload *payloadFlags
	related taskRelations
	// newestWithKey maps a task to the newest named task with its unique key, if that is another task.
	newestWithKey map[uint64]uint64
}

// retryEach retries tasks by id, and prints them.
func retryEach(ctx context.Context, a *app.App, ids []uint64, o client.RetryOptions, payload *payloadFlags) error {
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		related, err := readRelations(ctx, a, c, ids)
		if err != nil { // without their generations, tasks could be retried twice
			return err
		}
		r := &retryByID{app: a, options: o, payload: payload, related: related}
		r.sort(ids)
		return taskChange{call: r.retry, action: r.action(), findDone: r.findRetried, explain: r.explain}.runWith(ctx, a, c, ids, r.related)
	})
}

// sort puts parents before their dependents, which they bring back. It puts the tasks of a unique key
// behind the newest one, because only the first gets the key, and the others have outdated payloads.
func (r *retryByID) sort(ids []uint64) {
	type scopedKey struct{ queue, kind, key string }
	newest := make(map[scopedKey]uint64)
	r.newestWithKey = make(map[uint64]uint64)
	slices.Sort(ids)
	for _, id := range slices.Backward(ids) {
		if links := r.related[id]; links != nil && links.uniqueKey != "" {
			key := scopedKey{links.queue, links.kind, links.uniqueKey}
			if newest[key] == 0 {
				newest[key] = id
			} else {
				r.newestWithKey[id] = newest[key]
			}
		}
	}
	place := func(id uint64) uint64 { return cmp.Or(r.newestWithKey[id], id) }
	slices.SortFunc(ids, func(x, y uint64) int { return cmp.Or(cmp.Compare(place(x), place(y)), cmp.Compare(y, x)) })
}

// action returns the taskChange.action. A new payload needs no check, because it is for a single task.
func (r *retryByID) action() client.Action {
	o := r.options
	action := client.Action{Changes: o.Changes, Alone: o.Alone}
	if !o.AtOnce && o.FromStep == "" && !o.FromStart && !o.KeepSteps {
		action.Kind = taskraftv1.TaskAction_ACTION_RETRY
	}
	return action
}

func (r *retryByID) retry(ctx context.Context, c *client.Client, id uint64) (t *taskraftv1.Task, err error) {
	o := r.options // calls run concurrently
	if o.Payload, err = buildRetryPayload(ctx, r.app, c, id, r.payload); err != nil {
		return nil, err
	}
	callCtx, cancel := r.app.TransferContext(ctx, len(cmp.Or(o.Payload, new(client.Payload)).Data))
	defer cancel()
	t, err = c.RetryWith(callCtx, id, o)
	// The masters bring back a large number of dependents in the background.
	if exit.HasReason(err, reason.NotTerminal) {
		if done, doneErr := r.findRetried(ctx, c, id); done != nil {
			return done, doneErr
		}
	}
	return t, err
}

// findRetried implements taskChange.findDone. It gives the command's changes to a task that has come back.
func (r *retryByID) findRetried(ctx context.Context, c *client.Client, id uint64) (*taskraftv1.Task, error) {
	// A task that waits behind a unique key can also come back with one of its child tasks.
	if !r.related.hasParents(id) && r.newestWithKey[id] == 0 {
		return nil, nil
	}
	ctx, cancel := r.app.CallContext(ctx)
	defer cancel()
	t, err := c.Get(ctx, id, client.WithLinearizable())
	if err != nil || t.GetGeneration() <= r.related[id].generation {
		return nil, err
	}
	update := r.options.Changes
	update.KeepStart = false // an update keeps the start time anyway
	if update == (client.Changes{}) {
		return t, nil
	}
	updated, err := c.Update(ctx, id, update)
	switch {
	case !exit.HasReason(err, reason.NotChangeable):
		return cmp.Or(updated, t), err
	case update == client.Changes{RunNow: true}: // the task has started already
		return t, nil
	}
	return t, exit.With(exit.Conflict, fmt.Sprintf("taskraft task get %d", id), "it was retried together with a related task, but the changes came too late: %w", err)
}

func (r *retryByID) explain(id uint64, t *taskraftv1.Task) {
	if t.GetId() != id {
		r.app.Info("task %d is archived: task %d is a copy of it", id, t.GetId())
	}
	if t.GetCompensating() {
		r.app.Info("task %d was cancelled, so it only finishes its compensations: to run it again after those, retry it with --from-start", id)
	}
}
