package tracing

import (
	"context"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

const (
	sampledParent   = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	unsampledParent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00"
)

func TestParseFollowsTheStandard(t *testing.T) {
	for _, tt := range []struct {
		name, parent, state string
		want, wantState     string
	}{
		{"sampled", sampledParent, "", sampledParent, ""},
		{"not sampled", unsampledParent, "", unsampledParent, ""},
		{"with state", sampledParent, "a=1,b=2", sampledParent, "a=1,b=2"},
		{"a later version with more", "cc" + sampledParent[2:] + "-what-the-future-will-be-like", "", sampledParent, ""},
		{"state that cannot be read", sampledParent, "no", sampledParent, ""},
		{"state that is too long", sampledParent, "a=" + strings.Repeat("x", maxStateBytes), sampledParent, ""},
		{"nothing", "", "a=1", "", ""},
		{"version ff", "ff" + sampledParent[2:], "", "", ""},
		{"version 00 with more", sampledParent + "-00", "", "", ""},
		{"capitals", strings.ToUpper(sampledParent), "", "", ""},
		{"no trace", "00-00000000000000000000000000000000-00f067aa0ba902b7-01", "", "", ""},
		{"no span", "00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01", "", "", ""},
		{"too short", sampledParent[:54], "", "", ""},
		{"not hexadecimal", "00-4bf92f3577b34da6a3ce929d0e0e473x-00f067aa0ba902b7-01", "", "", ""},
		{"blanks", " " + sampledParent, "", "", ""},
		{"a text", "hello", "", "", ""},
		{"a null byte", sampledParent[:10] + "\x00" + sampledParent[11:], "", "", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sc := Parse(tt.parent, tt.state)
			if parent, state := Format(sc); parent != tt.want || state != tt.wantState {
				t.Errorf("got %q %q, want %q %q", parent, state, tt.want, tt.wantState)
			}
			packed, packedState := Pack(sc)
			if parent, state := Format(Unpack(packed, packedState)); parent != tt.want || state != tt.wantState {
				t.Errorf("from the log: got %q %q, want %q %q", parent, state, tt.want, tt.wantState)
			}
		})
	}
	for _, n := range []int{0, 24, 26} {
		if Unpack(make([]byte, n), "").IsValid() {
			t.Errorf("%d bytes are a context", n)
		}
	}
}

func TestIDs(t *testing.T) {
	tid, sid := ScheduledTaskIDs(7, "nightly", 1700000000)
	if again, same := ScheduledTaskIDs(7, "nightly", 1700000000); again != tid || same != sid || !tid.IsValid() || !sid.IsValid() {
		t.Error("ids of a fired task are not the same everywhere")
	}
	if other, _ := ScheduledTaskIDs(8, "nightly", 1700000000); other == tid {
		t.Error("two tasks have one trace")
	}
	if first, again := AttemptSpanID(tid, 1), AttemptSpanID(tid, 1); first == AttemptSpanID(tid, 2) || first != again {
		t.Error("an attempt's span is not told by trace and fence")
	}
	ctx := WithIDs(context.Background(), tid, sid)
	if gotT, gotS := (IDGenerator{}).NewIDs(ctx); gotT != tid || gotS != sid || (IDGenerator{}).NewSpanID(ctx, trace.TraceID{}) != sid {
		t.Error("given ids are not taken")
	}
	a, s := IDGenerator{}.NewIDs(context.Background())
	b, _ := IDGenerator{}.NewIDs(context.Background())
	if !a.IsValid() || !s.IsValid() || a == b {
		t.Error("ids are not random")
	}
}

// The test replaces each character of a traceparent in turn, and compares the results with those of
// OpenTelemetry's propagator.
func TestParseAndFormatMatchPropagator(t *testing.T) {
	const good = "00-000000000000000000000000000000a0-0b00000000000000-01"
	for i := range len(good) {
		for _, c := range []string{"", "0", "2", "3", "4", "f", "F", "g", "-", "1-x", "\xff"} {
			for _, state := range []string{"", "a=b,c=d", "a=b,broken"} {
				parent, written := good[:i]+c+good[i+1:], propagation.MapCarrier{}
				ctx := propagation.TraceContext{}.Extract(t.Context(), propagation.MapCarrier{ParentHeader: parent, StateHeader: state})
				propagation.TraceContext{}.Inject(ctx, written)
				got := Parse(parent, state)
				if p, s := Format(got); !got.Equal(trace.SpanContextFromContext(ctx)) || p != written[ParentHeader] || s != written[StateHeader] {
					t.Errorf("%q, %q became %q, %q, want %v", parent, state, p, s, written)
				}
			}
		}
	}
}
