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

// flushTimeout is how long the end of a process waits for its last spans to leave.
const flushTimeout = time.Second

// Service names the service that makes the spans. OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES
// take precedence.
type Service struct{ Name, Instance, Version string }

// Provider is a tracer provider that exports, or, when nil, none.
type Provider struct{ sdk *sdktrace.TracerProvider }

// Start returns a provider when env asks for the export of spans, and nil otherwise, or
// when it cannot be followed, which is logged. The collector need not answer yet. Close
// it after use.
func Start(ctx context.Context, env func(string) string, s Service, log *slog.Logger) *Provider {
	t := targetFromEnv(env, log)
	if t == nil {
		return nil
	}
	otel.SetErrorHandler(newErrorLogger(log))
	exporter, err := newExporter(ctx, t)
	if err != nil {
		log.Warn("no spans are exported", "err", err)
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

// Tracer is the provider for OpenTelemetry's API, a nil interface if there is none.
func (p *Provider) Tracer() trace.TracerProvider {
	if p == nil {
		return nil
	}
	return p.sdk
}

// Close sends what was not sent yet, for at most a second. What fails is logged
// as ever.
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

// errorLogger logs what goes wrong with the export, at most once a minute: work does
// not depend on it.
type errorLogger struct {
	log        *slog.Logger
	lastLogged atomic.Int64 // Unix seconds
}

func newErrorLogger(log *slog.Logger) *errorLogger { return &errorLogger{log: log} }

// Handle implements otel.ErrorHandler.
func (l *errorLogger) Handle(err error) {
	now := time.Now().Unix()
	if last := l.lastLogged.Load(); now-last >= 60 && l.lastLogged.CompareAndSwap(last, now) {
		l.log.Warn("spans are not exported", "err", err)
	}
}
