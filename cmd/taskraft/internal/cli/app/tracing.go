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

// StartTracing starts exporting spans if the environment enables it. Otherwise it returns nil.
func (a *App) StartTracing(ctx context.Context, role, instance string, log *slog.Logger) *otlp.Provider {
	return otlp.Start(ctx, a.Getenv, otlp.Service{Name: "taskraft-" + role, Instance: instance, Version: a.Version}, log)
}

// startClientTracing calls StartTracing for a command that is a client of the masters.
func (a *App) startClientTracing(ctx context.Context) *otlp.Provider {
	return a.StartTracing(ctx, "client", strconv.Itoa(os.Getpid()), a.logger())
}

// withParentTrace adds the trace from TRACEPARENT and TRACESTATE to ctx. A CLI that a task runs
// thereby continues that task's trace.
func (a *App) withParentTrace(ctx context.Context) context.Context {
	sc := tracing.Parse(a.Getenv("TRACEPARENT"), a.Getenv("TRACESTATE"))
	if !sc.IsValid() {
		return ctx
	}
	return trace.ContextWithRemoteSpanContext(ctx, sc)
}
