package rpc

import (
	"context"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Tracing makes a master's spans. A nil one makes none: the trace context of a submit
// is passed on to workers as it is.
type Tracing struct{ tracer trace.Tracer }

// NewTracing returns a Tracing whose spans the provider takes. The provider's ids
// must come from tracing.IDGenerator: other masters derive the same ones.
func NewTracing(p trace.TracerProvider) *Tracing { return &Tracing{p.Tracer(tracing.Scope)} }

// traceContext is the trace context of a task, as the log has it.
type traceContext struct {
	parent []byte
	state  string
}

func packContext(sc trace.SpanContext) traceContext {
	parent, state := tracing.Pack(sc)
	return traceContext{parent, state}
}

// submitTrace is the spans and trace contexts of one submit.
type submitTrace struct {
	tracer trace.Tracer      // nil: no spans of our own
	from   trace.SpanContext // the call's
	asked  bool
	shared traceContext // once asked: of tasks without a context of their own
	spans  []acceptSpan
}

// acceptSpan is the span of the item'th task, of all of them if that is negative.
type acceptSpan struct {
	trace.Span
	item int
}

// accept begins the trace of a submit. Only the leader makes spans: another master
// sends the caller away.
func (s *Server) accept(ctx context.Context) submitTrace {
	a := submitTrace{from: remoteTrace(ctx)}
	if t := s.cfg.Tracing; t != nil {
		if l, _ := s.node.Leader(); l.Self {
			a.tracer = t.tracer
		}
	}
	return a
}

// remoteTrace is the trace context of the call's metadata.
func remoteTrace(ctx context.Context) trace.SpanContext {
	parent := metadata.ValueFromIncomingContext(ctx, tracing.ParentHeader)
	if len(parent) != 1 { // several count as none, by the standard
		return trace.SpanContext{}
	}
	return tracing.Parse(parent[0], strings.Join(metadata.ValueFromIncomingContext(ctx, tracing.StateHeader), ","))
}

// stamp sets the trace contexts of a call's tasks, after the digests of their contents
// were taken: trace context is not part of a task's identity.
func (a *submitTrace) stamp(in []*taskraftv1.TaskSpec, out []*fsmpb.TaskSpec) {
	for i, spec := range out {
		var at traceContext
		if own := ownTrace(in[i]); own.IsValid() {
			at = a.begin(own, i)
		} else {
			at = a.common(len(out))
		}
		spec.Traceparent, spec.Tracestate = at.parent, at.state
		follow(in[i].GetOnSuccess(), spec.GetOnSuccess(), at)
		follow(in[i].GetOnDead(), spec.GetOnDead(), at)
	}
}

// common is the trace context of tasks without one of their own.
func (a *submitTrace) common(tasks int) traceContext {
	if !a.asked {
		item := -1
		if tasks == 1 {
			item = 0
		}
		a.asked, a.shared = true, a.begin(a.from, item)
	}
	return a.shared
}

// begin begins our span below a context, or a trace if that is not valid.
func (a *submitTrace) begin(below trace.SpanContext, item int) traceContext {
	if a.tracer == nil {
		return packContext(below)
	}
	_, span := a.tracer.Start(trace.ContextWithRemoteSpanContext(context.Background(), below), tracing.AcceptSpan,
		trace.WithSpanKind(trace.SpanKindServer))
	if !span.SpanContext().IsSampled() {
		return packContext(below)
	}
	a.spans = append(a.spans, acceptSpan{span, item})
	return packContext(span.SpanContext())
}

// end ends the spans with the submit's result.
func (a *submitTrace) end(res fsm.Result, err error) {
	for _, s := range a.spans {
		switch {
		case err != nil:
			s.SetStatus(codes.Error, err.Error())
		case s.item >= 0 && s.item < len(res.IDs):
			s.SetAttributes(tracing.Uint64Attribute(tracing.TaskKey, res.IDs[s.item]))
		default:
			s.SetAttributes(tracing.TasksKey.Int(max(len(res.IDs), int(res.Count))))
		}
		if res.Batch != 0 {
			s.SetAttributes(tracing.Uint64Attribute(tracing.BatchKey, res.Batch))
		}
		s.End()
	}
}

// ownTrace is the trace context that a task itself has.
func ownTrace(in *taskraftv1.TaskSpec) trace.SpanContext {
	return tracing.Parse(in.GetTraceparent(), in.GetTracestate())
}

// follow sets the trace contexts of follow-ups: their own, or else that of the task
// that they follow.
func follow(in []*taskraftv1.TaskSpec, out []*fsmpb.TaskSpec, after traceContext) {
	for i, spec := range out {
		at := after
		if own := ownTrace(in[i]); own.IsValid() {
			at = packContext(own)
		}
		spec.Traceparent, spec.Tracestate = at.parent, at.state
	}
}

// origin is the context that a task's spans are children of. What a schedule
// submitted begins a trace of its own, if this master makes spans.
func (t *Tracing) origin(task *fsm.Task) trace.SpanContext {
	switch x := task.Extras; {
	case x == nil:
	case x.Trace != nil:
		return tracing.Unpack(x.Trace.Parent, x.Trace.State)
	case x.Schedule != "" && t != nil:
		return t.fire(task).SpanContext()
	}
	return trace.SpanContext{}
}

// fire begins the first span of a task of a schedule, always with the same ids. One
// that is not ended is never exported.
func (t *Tracing) fire(task *fsm.Task) trace.Span {
	id, span := tracing.ScheduledTaskIDs(task.ID, task.Extras.Schedule, task.SubmittedAt)
	_, s := t.tracer.Start(tracing.WithIDs(context.Background(), id, span), tracing.FireSpan,
		trace.WithTimestamp(time.Unix(0, task.SubmittedAt)), trace.WithAttributes(taskAttributes(task)...))
	return s
}

// attempt is the context of a running task's attempt, for its worker.
func (t *Tracing) attempt(task *fsm.Task) (parent, state string) {
	at := t.origin(task)
	if t != nil && at.IsSampled() {
		at = at.WithSpanID(tracing.AttemptSpanID(at.TraceID(), task.Fence))
	}
	return tracing.Format(at)
}

func taskAttributes(task *fsm.Task) []attribute.KeyValue {
	all := []attribute.KeyValue{
		tracing.Uint64Attribute(tracing.TaskKey, task.ID), tracing.QueueKey.String(task.Queue),
	}
	if task.Kind != "" {
		all = append(all, tracing.KindKey.String(task.Kind))
	}
	x := task.Extras
	if x.Batch != 0 {
		all = append(all, tracing.Uint64Attribute(tracing.BatchKey, x.Batch))
	}
	if x.Follows != 0 {
		all = append(all, tracing.Uint64Attribute(tracing.FollowsKey, x.Follows))
	}
	if x.Schedule != "" {
		all = append(all, tracing.ScheduleKey.String(x.Schedule))
	}
	if x.FireTime != 0 {
		all = append(all, tracing.FireTimeKey.String(time.Unix(0, x.FireTime).UTC().Format(time.RFC3339)))
	}
	return all
}
