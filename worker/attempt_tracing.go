package worker

import (
	"context"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// withTrace returns ctx with the remote span context of the assignment, and reports whether the
// assignment has a valid one.
func withTrace(ctx context.Context, as *taskraftv1.Assignment) (context.Context, bool) {
	sc := tracing.Parse(as.GetTraceparent(), as.GetTracestate())
	if !sc.IsValid() {
		return ctx, false
	}
	return trace.ContextWithRemoteSpanContext(ctx, sc), true
}

// executeTraced runs one attempt in a span.
func (w *worker) executeTraced(ctx context.Context, a *attempt) report {
	t := &a.task
	ctx, span := w.tracer.Start(ctx, tracing.RunSpan, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(
		tracing.Uint64Attribute(tracing.TaskKey, t.ID), tracing.QueueKey.String(t.Queue),
		tracing.AttemptKey.Int(t.Attempt), tracing.Uint64Attribute(tracing.FenceKey, t.Fence), tracing.WorkerKey.String(t.Worker),
	))
	if t.Kind != "" {
		span.SetAttributes(tracing.KindKey.String(t.Kind))
	}
	defer span.End() // also runs after runtime.Goexit
	r := w.handle(ctx, a)
	span.SetAttributes(tracing.ReportKey.String(string(r.verb())))
	if r.fail != nil {
		span.SetStatus(codes.Error, r.fail.GetError())
	}
	return r
}

// propagateTrace returns specs with the trace context of ctx added to each follow-up that has none
// of its own.
func propagateTrace(ctx context.Context, specs []*taskraftv1.TaskSpec) []*taskraftv1.TaskSpec {
	if len(specs) == 0 { // avoid a lookup in ctx, which would materialize the taskContext
		return specs
	}
	parent, state := tracing.Format(trace.SpanContextFromContext(ctx))
	if parent == "" {
		return specs
	}
	out := make([]*taskraftv1.TaskSpec, len(specs))
	for i, spec := range specs {
		if spec.GetTraceparent() == "" {
			spec = proto.CloneOf(spec)
			spec.Traceparent, spec.Tracestate = parent, state
		}
		out[i] = spec
	}
	return out
}
