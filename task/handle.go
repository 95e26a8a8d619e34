package task

import (
	"context"
	"fmt"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/worker"
)

// Route pairs a handler with its task kind.
type Route struct {
	Kind    string
	Handler worker.Handler
}

// Handle creates the handler for a Definition from a typed function. An error from h is treated
// like the error of any handler, and the task then has no result. A handler with steps or waits
// needs [Workflow] instead.
func Handle[In, Out any](d *Definition[In, Out], h func(ctx context.Context, in In) (Out, error)) Route {
	handlerinfo.RegisterQueue(d.kind, d.defaultQueue)
	handlerinfo.RegisterLimit(d.kind, d.limit)
	handler := func(ctx context.Context, t *worker.Task) (worker.Result, error) {
		var in In
		if err := decode(d.codec, t.ContentType, t.Payload, &in); err != nil {
			return worker.Result{}, worker.Permanent(fmt.Errorf("read the payload of a task of kind %s: %w", d.kind, handlerinfo.Redact(ctx, err)))
		}
		out, err := h(ctx, in)
		if err != nil {
			return worker.Result{}, err
		}
		data, err := d.codec.Marshal(out)
		if err != nil {
			return worker.Result{}, worker.Permanent(fmt.Errorf("encode the result of a task of kind %s: %w", d.kind, handlerinfo.Redact(ctx, err)))
		}
		return worker.Result{Data: data, ContentType: d.codec.ContentType()}, nil
	}
	if d.isRetryable != nil {
		handler = worker.RetryIf(d.isRetryable)(handler)
	}
	return Route{Kind: d.kind, Handler: handler}
}

// Workflow is like [Handle], for a handler with steps and waits. See worker.Workflow.
func Workflow[In, Out any](d *Definition[In, Out], h func(ctx context.Context, in In) (Out, error)) Route {
	route := Handle(d, h)
	route.Handler = worker.Workflow(route.Handler)
	return route
}

// Handlers collects routes into the map for worker.Config. It panics if a kind appears twice.
func Handlers(routes ...Route) map[string]worker.Handler {
	handlers := make(map[string]worker.Handler, len(routes))
	for _, r := range routes {
		if handlers[r.Kind] != nil {
			panic("task: two handlers for kind " + r.Kind)
		}
		handlers[r.Kind] = r.Handler
	}
	return handlers
}
