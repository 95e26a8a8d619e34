package client_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/tasktest"
	"github.com/taskraft/taskraft/worker"
)

// traceRecorder records the span context that each handler finds in its context.
type traceRecorder struct {
	mu     sync.Mutex
	traces map[uint64]trace.SpanContext
}

func (r *traceRecorder) handle(ctx context.Context, t *worker.Task) (worker.Result, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.traces[t.ID] = trace.SpanContextFromContext(ctx)
	if t.Kind == "parent" {
		return worker.Result{FollowUp: []*taskraftv1.TaskSpec{{}}}, nil
	}
	return worker.Result{}, nil
}

// spanContext returns the span context that a task's handler has found. Other handlers may still be
// running.
func (r *traceRecorder) spanContext(id uint64) trace.SpanContext {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.traces[id]
}

// However a task is submitted, its handler joins the submitter's trace, below a submit span and a
// run span. A submit without a tracer gives the task no trace.
func TestHandlerJoinsSubmittersTrace(t *testing.T) {
	exported := tracetest.NewInMemoryExporter()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exported))
	m := tasktest.Start(t)
	s := &traceRecorder{traces: map[uint64]trace.SpanContext{}}
	m.Work(worker.Config{Default: s.handle, TracerProvider: provider})
	c := m.Client()
	wait := func(t *testing.T, id uint64) {
		t.Helper()
		if _, err := c.Wait(testContext(t), id); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		name   string
		submit func(ctx context.Context) (uint64, error)
	}{
		{"alone", func(ctx context.Context) (uint64, error) {
			r, err := c.Submit(ctx, client.Task{})
			return r.ID, err
		}},
		{"many", func(ctx context.Context) (uint64, error) {
			r, err := c.SubmitMany(ctx, make([]client.Task, 3))
			return r[2].ID, err
		}},
		{"a batch", func(ctx context.Context) (uint64, error) {
			r, err := c.SubmitBatch(ctx, client.Batch{Tasks: make([]client.Task, 1500)})
			return r.First + 1499, err
		}},
		{"a handle", func(ctx context.Context) (uint64, error) {
			h := c.SubmitAsync(ctx, client.Task{})
			<-h.Accepted()
			r, _ := h.Receipt()
			return r.ID, nil
		}},
		{"a handler's follow-up", func(ctx context.Context) (uint64, error) {
			r, err := c.Submit(ctx, client.Task{Kind: "parent"})
			if err == nil {
				_, err = c.Wait(ctx, r.ID)
			}
			return r.ID + 1, err
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ctx, span := provider.Tracer("test").Start(testContext(t), "caller")
			id, err := tt.submit(ctx)
			if err != nil {
				t.Fatal(err)
			}
			span.End()
			wait(t, id)
			if got := s.spanContext(id); got.TraceID() != span.SpanContext().TraceID() || !got.IsSampled() {
				t.Errorf("the handler of task %d is in trace %s, want %s", id, got.TraceID(), span.SpanContext().TraceID())
			}
			if ancestors := spanAncestry(exported.GetSpans(), s.spanContext(id).SpanID()); !slices.Contains(ancestors, "caller") || ancestors[0] != "taskraft.run" || !slices.Contains(ancestors, "taskraft.submit") {
				t.Errorf("the handler ran below %v", ancestors)
			}
		})
	}
	t.Run("nobody", func(t *testing.T) {
		r, err := c.Submit(testContext(t), client.Task{})
		if err != nil {
			t.Fatal(err)
		}
		wait(t, r.ID)
		if got := spanAncestry(exported.GetSpans(), s.spanContext(r.ID).SpanID()); !slices.Equal(got, []string{"taskraft.run"}) {
			t.Errorf("the handler ran below %v, want its run alone", got)
		}
		if rec, err := c.Get(testContext(t), r.ID); err != nil || rec.GetSpec().GetTraceparent() != "" {
			t.Errorf("the task has the trace %q, %v", rec.GetSpec().GetTraceparent(), err)
		}
	})
}

// spanAncestry returns the names of a span and its ancestors, up to the root.
func spanAncestry(spans tracetest.SpanStubs, id trace.SpanID) (names []string) {
	for id.IsValid() {
		i := slices.IndexFunc(spans, func(s tracetest.SpanStub) bool { return s.SpanContext.SpanID() == id })
		if i < 0 {
			return append(names, "?")
		}
		names = append(names, spans[i].Name)
		id = spans[i].Parent.SpanID()
	}
	return names
}

// A client with its own TracerProvider starts traces. A client without one passes on the remote
// trace that its context carries.
func TestOnlyClientWithProviderStartsTraces(t *testing.T) {
	m := tasktest.Start(t)
	exported := tracetest.NewInMemoryExporter()
	own, err := client.New(client.Config{Masters: m.Addrs(), TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithSyncer(exported))})
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	r, err := own.Submit(testContext(t), client.Task{})
	if err != nil {
		t.Fatal(err)
	}
	_, rejectedErr := own.Submit(testContext(t), client.Task{Queue: "BAD"})
	var spans []string
	for _, s := range exported.GetSpans() {
		spans = append(spans, fmt.Sprintf("%s %s %v", s.Name, s.Status.Code, s.Parent.IsValid()))
	}
	if diff := cmp.Diff([]string{"taskraft.submit Unset false", "taskraft.submit Error false"}, spans); diff != "" || rejectedErr == nil {
		t.Errorf("spans (-want +got):\n%s%v", diff, rejectedErr)
	}
	sent, err := own.Get(testContext(t), r.ID)
	if err != nil || sent.GetSpec().GetTraceparent() == "" {
		t.Errorf("the task has no trace: %v", err)
	}

	const named = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	sc := trace.NewSpanContext(trace.SpanContextConfig{
		TraceID: trace.TraceID{0x4b, 0xf9, 0x2f, 0x35, 0x77, 0xb3, 0x4d, 0xa6, 0xa3, 0xce, 0x92, 0x9d, 0x0e, 0x0e, 0x47, 0x36},
		SpanID:  trace.SpanID{0, 0xf0, 0x67, 0xaa, 0x0b, 0xa9, 0x02, 0xb7}, TraceFlags: trace.FlagsSampled, Remote: true,
	})
	r, err = m.Client().Submit(trace.ContextWithRemoteSpanContext(testContext(t), sc), client.Task{})
	if err != nil {
		t.Fatal(err)
	}
	if rec, err := m.Client().Get(testContext(t), r.ID); err != nil || rec.GetSpec().GetTraceparent() != named {
		t.Errorf("got %q %v, want %q", rec.GetSpec().GetTraceparent(), err, named)
	}
}
