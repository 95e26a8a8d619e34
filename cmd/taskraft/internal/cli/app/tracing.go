package app

import (
	"context"
	"log/slog"
	"os"
	"strconv"

	"go.opentelemetry.io/otel/trace"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/otlp"
	"github.com/taskraft/taskraft/internal/calls/tracing"
)

// StartTracing starts the export of spans, if the environment asks for it; nil: not.
func (a *App) StartTracing(ctx context.Context, role, instance string, log *slog.Logger) *otlp.Provider {
	return otlp.Start(ctx, a.Getenv, otlp.Service{Name: "taskraft-" + role, Instance: instance, Version: a.Version}, log)
}

// startClientTracing is tracing for a command that makes calls.
func (a *App) startClientTracing(ctx context.Context) *otlp.Provider {
	return a.StartTracing(ctx, "client", strconv.Itoa(os.Getpid()), a.logger())
}

// withParentTrace is ctx with the trace that this process was started in: a program
// that a task runs, and submits from, goes on with the task's.
func (a *App) withParentTrace(ctx context.Context) context.Context {
	sc := tracing.Parse(a.Getenv("TRACEPARENT"), a.Getenv("TRACESTATE"))
	if !sc.IsValid() {
		return ctx
	}
	return trace.ContextWithRemoteSpanContext(ctx, sc)
}
