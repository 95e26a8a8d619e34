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

// Tracing creates a master's spans. A nil *Tracing creates none, and the trace context of a submit
// is then passed to workers unchanged.
type Tracing struct{ tracer trace.Tracer }

// NewTracing returns a Tracing that creates its spans with p. The provider's ids must come from
// tracing.IDGenerator, so that other masters derive the same ids.
func NewTracing(p trace.TracerProvider) *Tracing { return &Tracing{p.Tracer(tracing.Scope)} }

// traceContext is a task's trace context, in the form that the log stores.
type traceContext struct {
	traceparent []byte
	tracestate  string
}

func toLogTraceContext(sc trace.SpanContext) traceContext {
	parent, state := tracing.Pack(sc)
	return traceContext{parent, state}
}

// submitTraceState holds the spans and trace contexts of one submit.
type submitTraceState struct {
	tracer trace.Tracer // nil if this master creates no spans
	// callContext is the trace context that the client sent in the call's gRPC metadata.
	callContext      trace.SpanContext
	hasSharedContext bool
	// shared is the trace context for the tasks that have none of their own. It is valid only if
	// hasSharedContext is set.
	shared traceContext
	spans  []acceptSpan
}

// acceptSpan is the span for accepting the submit's task at taskIndex, or all its tasks if
// taskIndex is negative.
type acceptSpan struct {
	trace.Span
	taskIndex int
}

// startSubmitTrace starts tracing a submit. Only the leader creates spans, because any other master
// redirects the caller.
func (s *Server) startSubmitTrace(ctx context.Context) submitTraceState {
	st := submitTraceState{callContext: incomingSpanContext(ctx)}
	if t := s.cfg.Tracing; t != nil {
		if l, _ := s.node.Leader(); l.Self {
			st.tracer = t.tracer
		}
	}
	return st
}

// incomingSpanContext returns the trace context from the call's metadata.
func incomingSpanContext(ctx context.Context) trace.SpanContext {
	parent := metadata.ValueFromIncomingContext(ctx, tracing.ParentHeader)
	if len(parent) != 1 { // the W3C standard treats several headers as none
		return trace.SpanContext{}
	}
	return tracing.Parse(parent[0], strings.Join(metadata.ValueFromIncomingContext(ctx, tracing.StateHeader), ","))
}

// setContexts sets the trace contexts of a call's tasks and of their callbacks. Call it after
// computing the content digests, because a trace context is not part of a task's identity.
func (st *submitTraceState) setContexts(in []*taskraftv1.TaskSpec, out []*fsmpb.TaskSpec) {
	for i, spec := range out {
		var at traceContext
		if own := specSpanContext(in[i]); own.IsValid() {
			at = st.startSpan(own, i)
		} else {
			at = st.sharedContext(len(out))
		}
		spec.Traceparent, spec.Tracestate = at.traceparent, at.tracestate
		setFollowUpContexts(in[i].GetOnSuccess(), spec.GetOnSuccess(), at)
		setFollowUpContexts(in[i].GetOnDead(), spec.GetOnDead(), at)
		setFollowUpContexts(in[i].GetFollowUp(), spec.GetFollowUp(), at)
	}
}

// sharedContext returns the trace context for tasks that have none of their own. When it is first
// called, it starts one span that all such tasks share. tasks is the number of tasks in the submit.
func (st *submitTraceState) sharedContext(tasks int) traceContext {
	if !st.hasSharedContext {
		item := -1
		if tasks == 1 {
			item = 0
		}
		st.hasSharedContext, st.shared = true, st.startSpan(st.callContext, item)
	}
	return st.shared
}

// startSpan starts the span that covers the master's acceptance of the task at index item, or of
// all tasks if item is negative. The span is a child of parent, or the root of a new trace if
// parent is not valid. startSpan returns the trace context to store with the task, which is parent
// itself if no span is recorded.
func (st *submitTraceState) startSpan(parent trace.SpanContext, item int) traceContext {
	if st.tracer == nil {
		return toLogTraceContext(parent)
	}
	_, span := st.tracer.Start(trace.ContextWithRemoteSpanContext(context.Background(), parent), tracing.AcceptSpan,
		trace.WithSpanKind(trace.SpanKindServer))
	if !span.SpanContext().IsSampled() {
		return toLogTraceContext(parent)
	}
	st.spans = append(st.spans, acceptSpan{span, item})
	return toLogTraceContext(span.SpanContext())
}

// end ends the spans with the submit's result.
func (st *submitTraceState) end(res fsm.Result, err error) {
	for _, s := range st.spans {
		switch {
		case err != nil:
			s.SetStatus(codes.Error, err.Error())
		case s.taskIndex >= 0 && s.taskIndex < len(res.IDs):
			s.SetAttributes(tracing.Uint64Attribute(tracing.TaskKey, res.IDs[s.taskIndex]))
		default:
			s.SetAttributes(tracing.TasksKey.Int(max(len(res.IDs), int(res.Count))))
		}
		if res.Batch != 0 {
			s.SetAttributes(tracing.Uint64Attribute(tracing.BatchKey, res.Batch))
		}
		s.End()
	}
}

// specSpanContext returns the trace context that a spec itself carries.
func specSpanContext(in *taskraftv1.TaskSpec) trace.SpanContext {
	return tracing.Parse(in.GetTraceparent(), in.GetTracestate())
}

// setFollowUpContexts sets the trace context of each follow-up to its own, or else to inherited,
// the context of the task that it follows.
func setFollowUpContexts(in []*taskraftv1.TaskSpec, out []*fsmpb.TaskSpec, inherited traceContext) {
	for i, spec := range out {
		at := inherited
		if own := specSpanContext(in[i]); own.IsValid() {
			at = toLogTraceContext(own)
		}
		spec.Traceparent, spec.Tracestate = at.traceparent, at.tracestate
	}
}

// parentContext returns the context that is the parent of a task's spans. A task that a schedule
// submitted starts its own trace, if this master creates spans.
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

// startFireSpan starts the root span of a task that a schedule submitted. The span's ids are
// deterministic. A span is exported only when it is ended, so a caller may start it just to get its
// context.
func (t *Tracing) startFireSpan(task *fsm.Task) trace.Span {
	id, span := tracing.ScheduledTaskIDs(task.ID, task.Extras.Schedule, task.SubmittedAt)
	_, s := t.tracer.Start(tracing.WithIDs(context.Background(), id, span), tracing.FireSpan,
		trace.WithTimestamp(time.Unix(0, task.SubmittedAt)), trace.WithAttributes(taskAttributes(task)...))
	return s
}

// attemptContext returns the trace context of a task's running attempt, for its worker.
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
