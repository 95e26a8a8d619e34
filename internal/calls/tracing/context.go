package tracing

import (
	"context"
	"encoding/hex"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// The headers of W3C Trace Context, as HTTP and gRPC metadata have them.
const (
	ParentHeader = "traceparent"
	StateHeader  = "tracestate"
)

// maxStateBytes is the longest tracestate that is carried: what every system must be able
// to carry, by the standard.
const maxStateBytes = 512

// Parse reads a context. As the standard has it, a parent that cannot be read is
// none (the result is not valid then), and a state that cannot be read is dropped.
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

// parentTemplate is the form of nearly every parent. The propagator takes several allocations to read or write one, and a
// task passes it four times.
const parentTemplate = "00-tttttttttttttttttttttttttttttttt-ssssssssssssssss-0f"

// parseParentFast returns a context that is not valid for any other form.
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

// Format is the inverse of Parse; both texts are empty for a context that is not valid.
func Format(sc trace.SpanContext) (parent, state string) {
	if !sc.IsValid() {
		return "", ""
	}
	t, s, p := sc.TraceID(), sc.SpanID(), [len(parentTemplate)]byte([]byte(parentTemplate))
	hex.Encode(p[3:], t[:])
	hex.Encode(p[36:], s[:])
	p[54] = '0' + byte(sc.TraceFlags()&(trace.FlagsSampled|trace.FlagsRandom))
	return string(p[:]), sc.TraceState().String()
}

// packedBytes is the length of a context in the log: trace, span, flags.
const packedBytes = 16 + 8 + 1

// Pack writes a context as the log keeps it; nil for one that is not valid.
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

// Unpack is the inverse. Bytes of another length, from a version that keeps more,
// are no context.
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
