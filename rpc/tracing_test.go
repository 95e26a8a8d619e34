package rpc_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	callerTraceparent    = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	otherTraceparent     = "00-aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa-bbbbbbbbbbbbbbbb-01"
	unsampledTraceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00"
)

// tracedMaster is a master with tracing, and the spans that it has exported.
type tracedMaster struct {
	*testMaster
	t        *testing.T
	exported *notifyingExporter
}

// notifyingExporter stores spans in memory, and signals wakeup after each export.
type notifyingExporter struct {
	*tracetest.InMemoryExporter
	wakeup chan struct{}
}

func (e *notifyingExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := e.InMemoryExporter.ExportSpans(ctx, spans)
	select {
	case e.wakeup <- struct{}{}:
	default:
	}
	return err
}

func startTracedMaster(t *testing.T) *tracedMaster {
	t.Helper()
	e := &notifyingExporter{tracetest.NewInMemoryExporter(), make(chan struct{}, 1)}
	p := sdktrace.NewTracerProvider(sdktrace.WithSyncer(e), sdktrace.WithIDGenerator(tracing.IDGenerator{}))
	return &tracedMaster{startMasterWith(t, rpc.NewTracing(p)), t, e}
}

// awaitTrace waits until a trace has at least n spans. It returns them sorted, each as "span:
// parent" followed by its main attributes and its error.
func (o *tracedMaster) awaitTrace(id string, n int) []string {
	o.t.Helper()
	var spans []tracetest.SpanStub
	over := time.After(10 * time.Second)
	for {
		spans = slices.DeleteFunc(o.exported.GetSpans(), func(s tracetest.SpanStub) bool { return s.SpanContext.TraceID().String() != id })
		if len(spans) >= n {
			break
		}
		select {
		case <-o.exported.wakeup:
		case <-over:
			o.t.Fatalf("%d spans of trace %s after 10 s, want %d: %v", len(spans), id, n, spans)
		}
	}
	names := map[trace.SpanID]string{}
	for _, s := range spans {
		names[s.SpanContext.SpanID()] = s.Name
	}
	var out []string
	for _, s := range spans {
		parent := names[s.Parent.SpanID()]
		switch {
		case !s.Parent.SpanID().IsValid():
			parent = "root"
		case parent == "":
			parent = s.Parent.SpanID().String()
		}
		text := []string{strings.TrimPrefix(s.Name, "taskraft.") + ": " + strings.TrimPrefix(parent, "taskraft.")}
		for _, a := range s.Attributes {
			switch a.Key {
			case tracing.CauseKey, tracing.StateKey, tracing.AttemptKey, tracing.StepKey:
				text = append(text, a.Value.String())
			}
		}
		if s.Status.Code == codes.Error {
			text = append(text, "!"+s.Status.Description)
		}
		if s.EndTime.Before(s.StartTime) {
			text = append(text, "ends before it begins")
		}
		out = append(out, strings.Join(text, " "))
	}
	slices.Sort(out)
	return out
}

func (o *tracedMaster) mustComplete(as *taskraftv1.Assignment) {
	o.t.Helper()
	if out := complete(o.t, o.testMaster, "w", as.GetTask(), as.GetFence(), ""); out != taskraftv1.Outcome_ACCEPTED {
		o.t.Fatalf("task %d: %v", as.GetTask(), out)
	}
}

// A task that a caller traces has one trace for its whole life. Each attempt has a span, which is
// the parent of the worker's spans.
func TestSpansOfATask(t *testing.T) {
	o := startTracedMaster(t)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", callerTraceparent, "tracestate", "a=1", "tracestate", "b=2")
	resp, err := o.SubmitTask(ctx, &taskraftv1.SubmitTaskRequest{Task: &spec{
		Queue: "q", Backoff: &taskraftv1.Backoff{Base: durationpb.New(time.Millisecond)},
		OnSuccess: []*spec{{Queue: "after"}, {Queue: "after", Traceparent: otherTraceparent}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	first := pullTask(t, o.testMaster, "w", 1, "q")
	if got, want := tracing.Parse(first.GetTraceparent(), first.GetTracestate()), tracing.Parse(callerTraceparent, "a=1,b=2"); got.TraceID() != want.TraceID() || !got.IsSampled() || first.GetTracestate() != "a=1,b=2" {
		t.Errorf("the worker is told %q %q", first.GetTraceparent(), first.GetTracestate())
	}
	if _, err := o.FailTask(t.Context(), &taskraftv1.FailTaskRequest{WorkerId: "w", BootId: "w-boot", Failure: &taskraftv1.Failure{
		Task: first.GetTask(), Fence: first.GetFence(), Error: "no such host",
	}}); err != nil {
		t.Fatal(err)
	}
	second := pullTask(t, o.testMaster, "w", 2, "q")
	o.mustComplete(second)

	want := []string{
		"accept: 00f067aa0ba902b7",
		"attempt: accept 1 failed SCHEDULED !no such host",
		"attempt: accept 2 completed SUCCEEDED",
		"wait: accept 1",
		"wait: accept 2",
	}
	if diff := cmp.Diff(want, o.awaitTrace("4bf92f3577b34da6a3ce929d0e0e4736", len(want))); diff != "" {
		t.Errorf("spans (-want +got):\n%s", diff)
	}
	for _, as := range []*taskraftv1.Assignment{first, second} {
		told := tracing.Parse(as.GetTraceparent(), "").SpanID()
		if !slices.ContainsFunc(o.exported.GetSpans(), func(s tracetest.SpanStub) bool {
			return s.SpanContext.SpanID() == told && s.Name == tracing.AttemptSpanName
		}) {
			t.Errorf("no attempt has the span %s that its worker was told", told)
		}
	}
	got, err := o.GetTask(t.Context(), &taskraftv1.GetTaskRequest{Id: resp.GetId()})
	if err != nil || tracing.Parse(got.GetTask().GetSpec().GetTraceparent(), "").TraceID().String() != "4bf92f3577b34da6a3ce929d0e0e4736" {
		t.Errorf("the task says %q, %v", got.GetTask().GetSpec().GetTraceparent(), err)
	}
	a := pullTask(t, o.testMaster, "v", 1, "after")
	if b := pullTask(t, o.testMaster, "v", 2, "after", a.GetFence()); !strings.Contains(a.GetTraceparent(), "4bf92f") || !strings.Contains(b.GetTraceparent(), "aaaaaa") {
		t.Errorf("follow-ups go on with %q and %q", a.GetTraceparent(), b.GetTraceparent())
	}
}

// The span of a recorded step is a child of its attempt, and a suspension is not an error.
func TestSpansOfSteps(t *testing.T) {
	o := startTracedMaster(t)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", callerTraceparent)
	task, err := o.SubmitTask(ctx, &taskraftv1.SubmitTaskRequest{Task: &spec{Queue: "q"}})
	if err != nil {
		t.Fatal(err)
	}
	as := pullTask(t, o.testMaster, "w", 1, "q")
	if _, err := o.RecordSteps(t.Context(), &taskraftv1.RecordStepsRequest{WorkerId: "w", BootId: "w-boot", Steps: []*taskraftv1.StepDone{
		{Task: as.GetTask(), Fence: as.GetFence(), Name: "pay"},
	}}); err != nil {
		t.Fatal(err)
	}
	if _, err := o.FailTask(t.Context(), &taskraftv1.FailTaskRequest{WorkerId: "w", BootId: "w-boot", Failure: &taskraftv1.Failure{
		Task: as.GetTask(), Fence: as.GetFence(), Park: &taskraftv1.Park{Kind: taskraftv1.StepKind_STEP_SIGNAL, Name: "approve"},
	}}); err != nil {
		t.Fatal(err)
	}
	if _, err := o.SignalTask(t.Context(), &taskraftv1.SignalTaskRequest{Id: task.GetId(), Name: "approve"}); err != nil {
		t.Fatal(err)
	}
	want := []string{
		"accept: 00f067aa0ba902b7",
		"attempt: accept 1 parked SCHEDULED",
		"step: accept approve",
		"step: attempt pay",
		"wait: accept 1",
	}
	if diff := cmp.Diff(want, o.awaitTrace("4bf92f3577b34da6a3ce929d0e0e4736", len(want))); diff != "" {
		t.Errorf("spans (-want +got):\n%s", diff)
	}
}

// An invalid trace context counts as none. An unsampled context is passed on, and causes no spans.
func TestInvalidAndUnsampledTraceContexts(t *testing.T) {
	o := startTracedMaster(t)
	send := func(parent ...string) *taskraftv1.Assignment {
		t.Helper()
		ctx := t.Context()
		for _, p := range parent {
			ctx = metadata.AppendToOutgoingContext(ctx, "traceparent", p)
		}
		if _, err := o.SubmitTask(ctx, &taskraftv1.SubmitTaskRequest{Task: &spec{Queue: "q"}}); err != nil {
			t.Fatal(err)
		}
		as := pullTask(t, o.testMaster, "w", uint64(time.Now().UnixNano()), "q")
		o.mustComplete(as)
		return as
	}
	for _, bad := range [][]string{nil, {"nonsense"}, {callerTraceparent, otherTraceparent}} {
		as := send(bad...)
		id := tracing.Parse(as.GetTraceparent(), "").TraceID().String()
		want := []string{"accept: root", "attempt: accept 1 completed SUCCEEDED", "wait: accept 1"}
		if diff := cmp.Diff(want, o.awaitTrace(id, len(want))); diff != "" {
			t.Errorf("traceparent %q (-want +got):\n%s", bad, diff)
		}
	}
	before := len(o.exported.GetSpans())
	if as := send(unsampledTraceparent); as.GetTraceparent() != unsampledTraceparent {
		t.Errorf("the worker is told %q, want %q", as.GetTraceparent(), unsampledTraceparent)
	}
	send() // its spans are exported after any of the unsampled submit
	if n := len(o.awaitTrace(tracing.Parse(unsampledTraceparent, "").TraceID().String(), 0)); n != 0 {
		t.Errorf("%d spans of a trace that is not sampled", n)
	}
	if len(o.exported.GetSpans()) == before {
		t.Error("nothing was told")
	}
}

// In a call with many tasks, each task with its own context has its own span, and the others share
// one. Trace contexts do not affect the content that a request id is compared with.
func TestSpansOfMultiTaskSubmit(t *testing.T) {
	o := startTracedMaster(t)
	req := &taskraftv1.SubmitTasksRequest{Tasks: []*spec{{Queue: "q"}, {Queue: "q", Traceparent: otherTraceparent, RequestId: "r"}, {Queue: "q"}}}
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", callerTraceparent)
	if _, err := o.SubmitTasks(ctx, req); err != nil {
		t.Fatal(err)
	}
	o.awaitTrace("4bf92f3577b34da6a3ce929d0e0e4736", 1)
	o.awaitTrace("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa", 1)
	again, err := o.SubmitTask(t.Context(), &taskraftv1.SubmitTaskRequest{Task: &spec{Queue: "q", RequestId: "r"}})
	if err != nil || !again.GetExisting() {
		t.Errorf("the same request id from another trace: %v, %v", again, err)
	}
	batch := func(ctx string) *taskraftv1.SubmitBatchResponse {
		t.Helper()
		stream, err := o.SubmitBatch(metadata.AppendToOutgoingContext(t.Context(), "traceparent", ctx))
		if err != nil {
			t.Fatal(err)
		}
		for i := range 2 {
			m := &taskraftv1.SubmitBatchRequest{Tasks: []*spec{{Queue: "b"}}}
			if i == 0 {
				m.Batch = &taskraftv1.BatchSpec{RequestId: "batch", FollowUp: []*spec{{Queue: "f"}}}
			}
			if err := stream.Send(m); err != nil {
				t.Fatal(err)
			}
		}
		resp, err := stream.CloseAndRecv()
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	batch(callerTraceparent)
	if !batch(otherTraceparent).GetExisting() {
		t.Error("the same batch from another trace is another one")
	}
	for i := range 2 {
		o.mustComplete(pullTask(t, o.testMaster, "w", uint64(i+1), "b"))
	}
	if as := pullTask(t, o.testMaster, "f", 1, "f"); !strings.Contains(as.GetTraceparent(), "4bf92f") {
		t.Errorf("the batch's follow-up goes on with %q", as.GetTraceparent())
	}
}

// Each task of a schedule starts its own trace.
func TestSpansOfASchedule(t *testing.T) {
	o := startTracedMaster(t)
	c := taskraftv1.NewScheduleServiceClient(o.conn)
	if _, err := c.CreateSchedule(t.Context(), newScheduleRequest("s", "@yearly")); err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for i := range 2 {
		if _, err := c.TriggerSchedule(t.Context(), &taskraftv1.TriggerScheduleRequest{Name: "s"}); err != nil {
			t.Fatal(err)
		}
		as := pullTask(t, o.testMaster, "w", uint64(i+1), "q")
		o.mustComplete(as)
		id := tracing.Parse(as.GetTraceparent(), "").TraceID().String()
		want := []string{"attempt: fire 1 completed SUCCEEDED", "fire: root", "wait: fire 1"}
		if diff := cmp.Diff(want, o.awaitTrace(id, len(want))); diff != "" || seen[id] {
			t.Errorf("trace %s (-want +got):\n%s", id, diff)
		}
		seen[id] = true
	}
}

// A master without tracing passes on the trace context of callers.
func TestTraceContextIsForwardedWithoutTracing(t *testing.T) {
	m := startMaster(t)
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", callerTraceparent)
	if _, err := m.SubmitTask(ctx, &taskraftv1.SubmitTaskRequest{Task: &spec{Queue: "q"}}); err != nil {
		t.Fatal(err)
	}
	first := pullTask(t, m, "w", 1, "q")
	if first.GetTraceparent() != callerTraceparent {
		t.Errorf("the worker is told %q, want %q", first.GetTraceparent(), callerTraceparent)
	}
	submit(t, m, &spec{Queue: "q"})
	if as := pullTask(t, m, "w", 2, "q", first.GetFence()); as.GetTraceparent() != "" {
		t.Errorf("the worker of an untraced task is told %q", as.GetTraceparent())
	}
}
