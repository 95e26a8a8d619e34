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
	tracer      trace.Tracer      // nil: no spans of our own
	callContext trace.SpanContext // the call's
	hasShared   bool
	shared      traceContext // once asked: of tasks without a context of their own
	spans       []acceptSpan
}

// acceptSpan is the span of the item'th task, of all of them if that is negative.
type acceptSpan struct {
	trace.Span
	item int
}

// startSubmitTrace begins the trace of a submit. Only the leader makes spans: another master
// sends the caller away.
func (s *Server) startSubmitTrace(ctx context.Context) submitTrace {
	st := submitTrace{callContext: incomingSpanContext(ctx)}
	if t := s.cfg.Tracing; t != nil {
		if l, _ := s.node.Leader(); l.Self {
			st.tracer = t.tracer
		}
	}
	return st
}

// incomingSpanContext is the trace context of the call's metadata.
func incomingSpanContext(ctx context.Context) trace.SpanContext {
	parent := metadata.ValueFromIncomingContext(ctx, tracing.ParentHeader)
	if len(parent) != 1 { // several count as none, by the standard
		return trace.SpanContext{}
	}
	return tracing.Parse(parent[0], strings.Join(metadata.ValueFromIncomingContext(ctx, tracing.StateHeader), ","))
}

// setContexts sets the trace contexts of a call's tasks, after the digests of their contents
// were taken: trace context is not part of a task's identity.
func (st *submitTrace) setContexts(in []*taskraftv1.TaskSpec, out []*fsmpb.TaskSpec) {
	for i, spec := range out {
		var at traceContext
		if own := specSpanContext(in[i]); own.IsValid() {
			at = st.startSpan(own, i)
		} else {
			at = st.sharedContext(len(out))
		}
		spec.Traceparent, spec.Tracestate = at.parent, at.state
		setFollowUpContexts(in[i].GetOnSuccess(), spec.GetOnSuccess(), at)
		setFollowUpContexts(in[i].GetOnDead(), spec.GetOnDead(), at)
	}
}

// sharedContext is the trace context of tasks without one of their own.
func (st *submitTrace) sharedContext(tasks int) traceContext {
	if !st.hasShared {
		item := -1
		if tasks == 1 {
			item = 0
		}
		st.hasShared, st.shared = true, st.startSpan(st.callContext, item)
	}
	return st.shared
}

// startSpan begins our span below a context, or a trace if that is not valid.
func (st *submitTrace) startSpan(parent trace.SpanContext, item int) traceContext {
	if st.tracer == nil {
		return packContext(parent)
	}
	_, span := st.tracer.Start(trace.ContextWithRemoteSpanContext(context.Background(), parent), tracing.AcceptSpan,
		trace.WithSpanKind(trace.SpanKindServer))
	if !span.SpanContext().IsSampled() {
		return packContext(parent)
	}
	st.spans = append(st.spans, acceptSpan{span, item})
	return packContext(span.SpanContext())
}

// end ends the spans with the submit's result.
func (st *submitTrace) end(res fsm.Result, err error) {
	for _, s := range st.spans {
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

// specSpanContext is the trace context that a task itself has.
func specSpanContext(in *taskraftv1.TaskSpec) trace.SpanContext {
	return tracing.Parse(in.GetTraceparent(), in.GetTracestate())
}

// setFollowUpContexts sets the trace contexts of follow-ups: their own, or else that of the task
// that they follow.
func setFollowUpContexts(in []*taskraftv1.TaskSpec, out []*fsmpb.TaskSpec, inherited traceContext) {
	for i, spec := range out {
		at := inherited
		if own := specSpanContext(in[i]); own.IsValid() {
			at = packContext(own)
		}
		spec.Traceparent, spec.Tracestate = at.parent, at.state
	}
}

// parentContext is the context that a task's spans are children of. What a schedule
// submitted begins a trace of its own, if this master makes spans.
func (t *Tracing) parentContext(task *fsm.Task) trace.SpanContext {
	switch x := task.Extras; {
	case x == nil:
	case x.Trace != nil:
		return tracing.Unpack(x.Trace.Parent, x.Trace.State)
	case x.Schedule != "" && t != nil:
		return t.startFireSpan(task).SpanContext()
	}
	return trace.SpanContext{}
}

// startFireSpan begins the first span of a task of a schedule, always with the same ids. One
// that is not ended is never exported.
func (t *Tracing) startFireSpan(task *fsm.Task) trace.Span {
	id, span := tracing.ScheduledTaskIDs(task.ID, task.Extras.Schedule, task.SubmittedAt)
	_, s := t.tracer.Start(tracing.WithIDs(context.Background(), id, span), tracing.FireSpan,
		trace.WithTimestamp(time.Unix(0, task.SubmittedAt)), trace.WithAttributes(taskAttributes(task)...))
	return s
}

// attemptContext is the context of a running task's attempt, for its worker.
func (t *Tracing) attemptContext(task *fsm.Task) (parent, state string) {
	at := t.parentContext(task)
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
