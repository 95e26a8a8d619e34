package rpc

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/calls/tracing"
)

// TraceEvent emits the spans that end with a change to a traced task. It is meant for
// cluster.Config.TraceEvents. The event has all the data for a span, so a leader can emit a span
// that started under another leader.
func (t *Tracing) TraceEvent(s leader.TraceEvent) {
	from := t.parentContext(s.Task)
	if !from.IsSampled() {
		return
	}
	switch s.Kind {
	case fsm.TaskSubmitted:
		if s.Task.Extras.Trace == nil {
			t.startFireSpan(s.Task).End(withUnixNano(s.Task.SubmittedAt))
		}
	case fsm.TaskAssigned:
		// An event with a cause starts no new attempt: it only returns an attempt to the worker
		// that had lost its session.
		if s.Cause == fsm.CauseNone {
			t.emitWaitSpan(from, s.Task)
		}
	case fsm.StepRecorded:
		t.emitStepSpan(from, s.Task)
	default:
		if e := finishedAttempt(s); e != nil {
			t.emitAttemptSpan(from, s, e)
		}
	}
}

func withUnixNano(ns int64) trace.SpanEventOption { return trace.WithTimestamp(time.Unix(0, ns)) }

// emitWaitSpan emits a span from the submit, or from the end of the previous attempt, to the
// assignment.
func (t *Tracing) emitWaitSpan(from trace.SpanContext, task *fsm.Task) {
	since := task.SubmittedAt
	if n := len(task.Ended); n > 0 && task.Attempts > 1 {
		since = task.Ended[n-1].At
	} else if task.Generation > 1 {
		since = task.EligibleAt
	}
	attrs := append(taskAttributes(task), tracing.AttemptKey.Int(int(task.Attempts)))
	_, span := t.tracer.Start(contextWithParent(from), tracing.WaitSpan, withUnixNano(since), trace.WithAttributes(attrs...))
	if task.EligibleAt > since {
		span.AddEvent("eligible", withUnixNano(task.EligibleAt))
	}
	span.End(withUnixNano(task.StartedAt))
}

// emitStepSpan emits a zero-length span at the time when a task's newest step was recorded. The
// span's parent is the attempt that ran the step. A step that records the outcome of a timer,
// signal or child task belongs to no attempt, so its parent is the argument from.
func (t *Tracing) emitStepSpan(from trace.SpanContext, task *fsm.Task) {
	done := task.Steps().Done
	step := &done[len(done)-1]
	parent := from
	if step.Fence != 0 {
		parent = from.WithSpanID(tracing.AttemptSpanID(from.TraceID(), step.Fence))
	}
	attrs := append(taskAttributes(task), tracing.StepKey.String(step.Name))
	_, span := t.tracer.Start(contextWithParent(parent), tracing.StepSpan, withUnixNano(step.At), trace.WithAttributes(attrs...))
	span.End(withUnixNano(step.At))
}

func contextWithParent(sc trace.SpanContext) context.Context {
	return trace.ContextWithRemoteSpanContext(context.Background(), sc)
}

// finishedAttempt returns the attempt that the event has finished for good, which makes its fencing
// token invalid. It returns nil if there is none.
//
// An attempt whose worker has lost its session does not count as finished while that worker may
// still complete it. It is returned for the later event that completes or invalidates it.
func finishedAttempt(s leader.TraceEvent) *fsm.EndedAttempt {
	n := len(s.Task.Ended)
	if s.Fence == 0 || n == 0 || s.Task.Ended[n-1].Fence != s.Fence {
		return nil
	}
	e := &s.Task.Ended[n-1]
	lost := s.Task.Redeemable && s.Task.Fence == s.Fence
	switch s.Kind {
	case fsm.AttemptVoid:
		if lost {
			return e
		}
	case fsm.TaskReady, fsm.TaskScheduled, fsm.TaskFinished:
		// If the causes differ, the attempt finished in an earlier event.
		if !lost && e.Cause == s.Cause {
			return e
		}
	}
	return nil
}

// emitAttemptSpan emits the span of an attempt, from its assignment until it finished.
func (t *Tracing) emitAttemptSpan(from trace.SpanContext, s leader.TraceEvent, e *fsm.EndedAttempt) {
	attrs := append(taskAttributes(s.Task),
		tracing.AttemptKey.Int(int(s.Task.Attempts)), tracing.Uint64Attribute(tracing.FenceKey, e.Fence), tracing.WorkerKey.String(e.Worker),
		tracing.CauseKey.String(causeNames[e.Cause]))
	if s.Kind != fsm.AttemptVoid {
		attrs = append(attrs, tracing.StateKey.String(s.Task.State.String()))
	}
	ctx := tracing.WithIDs(contextWithParent(from), from.TraceID(), tracing.AttemptSpanID(from.TraceID(), e.Fence))
	_, span := t.tracer.Start(ctx, tracing.AttemptSpanName, withUnixNano(e.StartedAt), trace.WithAttributes(attrs...))
	switch e.Cause {
	case fsm.CauseCompleted, fsm.CauseSnoozed, fsm.CauseParked, fsm.CauseReleased, fsm.CauseCancelled:
	default:
		span.SetStatus(codes.Error, failureDescription(e))
	}
	span.End(withUnixNano(e.At))
}

// failureDescription returns the error of an unsuccessful attempt, or else its cause.
func failureDescription(e *fsm.EndedAttempt) string {
	if e.Error != "" {
		return e.Error
	}
	return causeNames[e.Cause]
}
