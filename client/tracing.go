package client

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/internal/calls/tracing"
)

// joinTrace adds t to the trace of span, unless t already has a trace.
func (t *Task) joinTrace(span trace.Span) {
	if t.Traceparent == "" {
		t.Traceparent, t.Tracestate = tracing.Format(span.SpanContext())
	}
}

// startSpan starts the span of a submit. It returns a nil span if there is no tracer provider and
// ctx has no span. If ctx carries only a remote span context, that is passed on unchanged.
func (c *Client) startSpan(ctx context.Context) (context.Context, trace.Span) {
	provider := c.tracerProvider
	if provider == nil {
		caller := trace.SpanFromContext(ctx)
		if !caller.SpanContext().IsValid() {
			return ctx, nil
		}
		provider = caller.TracerProvider()
	}
	return provider.Tracer(tracing.Scope).Start(ctx, tracing.SubmitSpan, trace.WithSpanKind(trace.SpanKindProducer))
}

// startCallSpan is like startSpan, for a call with several tasks. It puts the trace context into
// the call's gRPC metadata.
func (c *Client) startCallSpan(ctx context.Context) (context.Context, trace.Span) {
	ctx, span := c.startSpan(ctx)
	if span == nil {
		return ctx, nil
	}
	parent, state := tracing.Format(span.SpanContext())
	if parent != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, tracing.ParentHeader, parent)
	}
	if state != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, tracing.StateHeader, state)
	}
	return ctx, span
}

// endSpan ends a submit's span. It records err if that is not nil, and otherwise the attributes in
// success.
func endSpan(span trace.Span, err error, success ...attribute.KeyValue) {
	if err != nil {
		span.SetStatus(codes.Error, err.Error())
	} else {
		span.SetAttributes(success...)
	}
	span.End()
}
