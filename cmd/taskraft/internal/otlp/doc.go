// Package otlp exports the spans of masters, workers and clients to an OpenTelemetry collector, if
// the standard OTEL_ environment variables configure one.
package otlp
