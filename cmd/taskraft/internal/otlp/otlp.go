package otlp

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/taskraft/taskraft/internal/calls/tracing"
)

// flushTimeout is how long an exiting process waits for its last spans to be exported.
const flushTimeout = time.Second

// Service identifies the service that creates the spans. OTEL_SERVICE_NAME and
// OTEL_RESOURCE_ATTRIBUTES take precedence.
type Service struct{ Name, Instance, Version string }

// Provider is a tracer provider that exports spans. A nil *Provider is valid, and exports nothing.
type Provider struct{ sdk *sdktrace.TracerProvider }

// Start returns a Provider if the environment enables the export of spans. It returns nil
// otherwise, and also if the configuration is invalid, which it logs. The collector need not be
// reachable yet. The caller must close the Provider.
func Start(ctx context.Context, env func(string) string, s Service, log *slog.Logger) *Provider {
	t := targetFromEnv(env, log)
	if t == nil {
		return nil
	}
	otel.SetErrorHandler(newErrorLogger(log))
	exporter, err := newExporter(ctx, t)
	if err != nil {
		log.Warn("failed to create span exporter, so tracing is disabled", "err", err)
		return nil
	}
	res, err := resource.New(ctx,
		resource.WithTelemetrySDK(),
		resource.WithAttributes(
			attribute.String("service.name", s.Name), attribute.String("service.instance.id", s.Instance),
			attribute.String("service.version", s.Version),
		),
		resource.WithFromEnv(),
	)
	if err != nil {
		log.Warn("part of OTEL_RESOURCE_ATTRIBUTES is ignored", "err", err)
	}
	return &Provider{sdktrace.NewTracerProvider(
		sdktrace.WithBatcher(exporter), sdktrace.WithResource(res), sdktrace.WithIDGenerator(tracing.IDGenerator{}),
	)}
}

func newExporter(ctx context.Context, t *exportTarget) (sdktrace.SpanExporter, error) {
	if t.protocol == protocolGRPC {
		return otlptracegrpc.New(ctx, otlptracegrpc.WithEndpointURL(t.url))
	}
	encoding := otlptracehttp.EncodingProtobuf
	if t.protocol == protocolHTTPJSON {
		encoding = otlptracehttp.EncodingJSON
	}
	return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(t.url), otlptracehttp.WithEncoding(encoding))
}

// Tracer returns the provider for OpenTelemetry's API, or a nil interface if p is nil.
func (p *Provider) Tracer() trace.TracerProvider {
	if p == nil {
		return nil
	}
	return p.sdk
}

// Close flushes the remaining spans, for at most flushTimeout. A failure is logged like any other
// export error.
func (p *Provider) Close() {
	if p == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := p.sdk.Shutdown(ctx); err != nil {
		otel.Handle(err)
	}
}

// errorLogger logs export errors at most once a minute, because no work depends on the export.
type errorLogger struct {
	log        *slog.Logger
	lastLogged atomic.Int64 // Unix seconds
}

func newErrorLogger(log *slog.Logger) *errorLogger { return &errorLogger{log: log} }

// Handle implements otel.ErrorHandler.
func (l *errorLogger) Handle(err error) {
	now := time.Now().Unix()
	if last := l.lastLogged.Load(); now-last >= 60 && l.lastLogged.CompareAndSwap(last, now) {
		l.log.Warn("failed to export spans", "err", err)
	}
}
