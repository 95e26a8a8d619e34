package tracing

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"math/rand/v2"

	"go.opentelemetry.io/otel/trace"
)

// AttemptSpanID derives the id of an attempt's span. Every master derives the same id.
func AttemptSpanID(t trace.TraceID, fence uint64) (id trace.SpanID) {
	sum := deriveID("attempt", t[:], fence)
	copy(id[:], sum[:])
	return id
}

// ScheduledTaskIDs derives the trace id and the first span id of a task that a schedule has
// submitted. Every master derives the same ids.
func ScheduledTaskIDs(task uint64, schedule string, submittedAt int64) (t trace.TraceID, id trace.SpanID) {
	sum := deriveID("fired", []byte(schedule), task, uint64(submittedAt))
	copy(t[:], sum[:])
	copy(id[:], sum[len(t):])
	return t, id
}

func deriveID(domain string, data []byte, numbers ...uint64) [sha256.Size]byte {
	b := append([]byte("taskraft "+domain+"\x00"), data...)
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return sha256.Sum256(b)
}

// IDGenerator implements the IDGenerator interface of OpenTelemetry's SDK. It returns the ids that
// [WithIDs] has set, or else random ids.
type IDGenerator struct{}

type presetIDsKey struct{}

type presetIDs struct {
	trace trace.TraceID
	span  trace.SpanID
}

// WithIDs returns a context in which the next span is started with the given ids. The trace id is
// used only if ctx has no span.
func WithIDs(ctx context.Context, t trace.TraceID, s trace.SpanID) context.Context {
	return context.WithValue(ctx, presetIDsKey{}, presetIDs{t, s})
}

// NewIDs returns the ids of a trace's first span.
func (IDGenerator) NewIDs(ctx context.Context) (t trace.TraceID, s trace.SpanID) {
	if preset, ok := ctx.Value(presetIDsKey{}).(presetIDs); ok {
		return preset.trace, preset.span
	}
	for !t.IsValid() {
		binary.NativeEndian.PutUint64(t[:8], rand.Uint64())
		binary.NativeEndian.PutUint64(t[8:], rand.Uint64())
	}
	return t, RandomSpanID()
}

// NewSpanID returns the id of a span in an existing trace.
func (IDGenerator) NewSpanID(ctx context.Context, _ trace.TraceID) trace.SpanID {
	if preset, ok := ctx.Value(presetIDsKey{}).(presetIDs); ok {
		return preset.span
	}
	return RandomSpanID()
}

// RandomSpanID returns a random, valid span id.
func RandomSpanID() (s trace.SpanID) {
	for !s.IsValid() {
		binary.NativeEndian.PutUint64(s[:], rand.Uint64())
	}
	return s
}
