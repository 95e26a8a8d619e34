package pressure

import (
	"log/slog"
	"testing"
)

// Submits are rejected above the watermark, and resume only well below it.
func TestMemoryWatermark(t *testing.T) {
	var m Usage
	refuses := false
	w := NewMemory(func(on bool) { refuses = on }, slog.New(slog.DiscardHandler))
	w.Measure = func() Usage { return m }
	for i, step := range []struct {
		live uint64
		low  bool
	}{{700, false}, {750, false}, {760, true}, {700, true}, {651, true}, {650, false}, {760, true}, {0, false}} {
		m = Usage{Live: step.live, Limit: 1000}
		w.check()
		if w.low.Load() != step.low || refuses != step.low {
			t.Errorf("step %d, %d of 1000 alive: low %v, submits refused %v", i, step.live, w.low.Load(), refuses)
		}
	}
}

// The warning is raised well before submits are rejected, and does not flap.
func TestMemoryWarning(t *testing.T) {
	w := NewMemory(func(bool) {}, slog.New(slog.DiscardHandler))
	for i, step := range []struct {
		live    uint64
		filling bool
	}{{500, false}, {510, true}, {750, true}, {760, false}, {650, true}, {460, true}, {450, false}, {490, false}} {
		w.Measure = func() Usage { return Usage{Live: step.live, Limit: 1000} }
		w.check()
		if w.Filling() != step.filling {
			t.Errorf("step %d, %d of 1000 alive: filling %v", i, step.live, w.Filling())
		}
	}
}

// The real measurement returns a nonzero limit that the live heap does not exceed.
func TestMeasuredMemory(t *testing.T) {
	if m := measureMemory(); m.Limit == 0 || m.exceeds(100) {
		t.Errorf("%+v", m)
	}
}
