package tracing

import (
	"context"
	"encoding/hex"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// The names of the W3C Trace Context headers, in HTTP and in gRPC metadata.
const (
	ParentHeader = "traceparent"
	StateHeader  = "tracestate"
)

// maxStateBytes is the length of the longest tracestate that is propagated. The standard requires
// every system to support this length.
const maxStateBytes = 512

// Parse parses the traceparent and tracestate headers. As the standard specifies, a malformed
// parent yields an invalid context, and a malformed state is dropped.
func Parse(parent, state string) trace.SpanContext {
	if parent == "" {
		return trace.SpanContext{}
	}
	if len(state) > maxStateBytes {
		state = ""
	}
	if sc := parseParentFast(parent); sc.IsValid() {
		ts, _ := trace.ParseTraceState(state) // empty after an error
		return sc.WithTraceState(ts)
	}
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{ParentHeader: parent, StateHeader: state})
	return trace.SpanContextFromContext(ctx)
}

// parentTemplate is the format of nearly every traceparent. It has a fast path, because
// OpenTelemetry's propagator allocates several times to read or write a header, and each task needs
// that four times.
const parentTemplate = "00-tttttttttttttttttttttttttttttttt-ssssssssssssssss-0f"

// parseParentFast parses a traceparent in the format of parentTemplate. It returns an invalid
// context for any other format.
func parseParentFast(p string) trace.SpanContext {
	if len(p) != len(parentTemplate) || p[:3] != "00-" || p[35] != '-' || p[52:54] != "-0" || p[54] < '0' || p[54] > '3' {
		return trace.SpanContext{}
	}
	t, traceErr := trace.TraceIDFromHex(p[3:35])
	s, spanErr := trace.SpanIDFromHex(p[36:52])
	if traceErr != nil || spanErr != nil {
		return trace.SpanContext{}
	}
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: t, SpanID: s, TraceFlags: trace.TraceFlags(p[54] - '0'), Remote: true})
}

// Format is the inverse of Parse. It returns empty strings for an invalid context.
func Format(sc trace.SpanContext) (parent, state string) {
	if !sc.IsValid() {
		return "", ""
	}
	t := sc.TraceID()
	s := sc.SpanID()
	p := [len(parentTemplate)]byte([]byte(parentTemplate))
	hex.Encode(p[3:], t[:])
	hex.Encode(p[36:], s[:])
	p[54] = '0' + byte(sc.TraceFlags()&(trace.FlagsSampled|trace.FlagsRandom))
	return string(p[:]), sc.TraceState().String()
}

// packedBytes is the size of a span context in the log: trace id, span id and flags.
const packedBytes = 16 + 8 + 1

// Pack encodes a span context for the log. It returns nil for an invalid context.
func Pack(sc trace.SpanContext) (parent []byte, state string) {
	if !sc.IsValid() {
		return nil, ""
	}
	t, s := sc.TraceID(), sc.SpanID()
	parent = make([]byte, 0, packedBytes)
	parent = append(parent, t[:]...)
	parent = append(parent, s[:]...)
	return append(parent, byte(sc.TraceFlags())), sc.TraceState().String()
}

// Unpack is the inverse of Pack. It returns an invalid context if parent is not packedBytes long,
// for example because a later version has packed more fields into it.
func Unpack(parent []byte, state string) trace.SpanContext {
	if len(parent) != packedBytes {
		return trace.SpanContext{}
	}
	c := trace.SpanContextConfig{
		TraceID: trace.TraceID(parent[:16]), SpanID: trace.SpanID(parent[16:24]), TraceFlags: trace.TraceFlags(parent[24]), Remote: true,
	}
	if ts, err := trace.ParseTraceState(state); err == nil {
		c.TraceState = ts
	}
	return trace.NewSpanContext(c)
}
