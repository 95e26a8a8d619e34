package client

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/internal/calls/tracing"
)

// joinTrace makes a task without a trace of its own part of the span's.
func (t *Task) joinTrace(span trace.Span) {
	if t.Traceparent == "" {
		t.Traceparent, t.Tracestate = tracing.Format(span.SpanContext())
	}
}

// startSpan begins the span of a submit; nil when there is no tracer. A context that only
// carries a remote trace is passed on as it is.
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

// startCallSpan is span for a call with several tasks: the trace is in its metadata.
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

// endSpan ends a submit's span with its result.
func endSpan(span trace.Span, err error, success ...attribute.KeyValue) {
	if err != nil {
		span.SetStatus(codes.Error, err.Error())
	} else {
		span.SetAttributes(success...)
	}
	span.End()
}
