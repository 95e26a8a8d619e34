package pressure

import (
	"context"
	"log/slog"
	"runtime"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// Memory looks once a second at how much of the process's memory limit live
// objects fill. The table only grows by what is submitted, tasks and their idempotency keys: above the watermark new
// submits are refused, while completions make room. Without a limit (GOMEMLIMIT, or
// that of the control group) it never acts.
type Memory struct {
	setLow  func(bool) // new submits
	log     *slog.Logger
	Measure func() Usage
	collect func() // so that what was freed is seen

	low     atomic.Bool
	filling atomic.Bool
}

// Usage is what the last collection found alive, and the limit of the process, which
// without one is beyond all memory.
type Usage struct{ Live, Limit uint64 }

const (
	// The percentages of the limit that live objects may fill: up to the first one
	// submits are accepted, and again once they fill less than the second. The rest is
	// for garbage, stacks and messages under way.
	memoryWatermarkPercent = 75
	memoryResumePercent    = 65
	// The same for the warning, which leaves an operator a third of the way to the watermark.
	memoryWarningPercent      = 50
	memoryWarningClearPercent = 45

	memoryCheckInterval = time.Second
	// forcedGCInterval is the pause between collections while memory is low.
	forcedGCInterval = 5 * time.Second
)

// NewMemory returns a Memory that calls refuse when it crosses the watermark.
func NewMemory(setLow func(bool), log *slog.Logger) *Memory {
	return &Memory{setLow: setLow, log: log, Measure: measureMemory, collect: runtime.GC}
}

// Run watches until ctx ends.
func (w *Memory) Run(ctx context.Context) {
	lastGC := time.Now()
	for {
		if w.low.Load() && time.Since(lastGC) >= forcedGCInterval {
			w.collect()
			lastGC = time.Now()
		}
		w.check()
		if !await.Sleep(ctx, aligned.Next(memoryCheckInterval)) {
			return
		}
	}
}

// Low reports whether submits are rejected for lack of memory.
func (w *Memory) Low() bool { return w.low.Load() }

// Filling reports whether memory is on its way to the watermark, and submits are still accepted.
func (w *Memory) Filling() bool { return w.filling.Load() && !w.Low() }

// LowNow measures whether memory is above the watermark.
func (w *Memory) LowNow() bool { return w.Measure().exceeds(memoryWatermarkPercent) }

// check measures once.
func (w *Memory) check() {
	m := w.Measure()
	switch {
	case m.exceeds(memoryWarningPercent):
		w.filling.Store(true)
	case !m.exceeds(memoryWarningClearPercent):
		w.filling.Store(false)
	}
	switch {
	case m.exceeds(memoryWatermarkPercent) && !w.low.Load():
		w.log.Warn("memory is low, refusing submits", slog.Uint64("live", m.Live), slog.Uint64("limit", m.Limit))
		w.setLow(true) // before the alarm says so
		w.low.Store(true)
	case !m.exceeds(memoryResumePercent) && w.low.Load():
		w.log.Info("memory has room again", slog.Uint64("live", m.Live))
		w.setLow(false)
		w.low.Store(false)
	}
}

// exceeds reports whether live objects fill more than that percentage of the limit.
func (m Usage) exceeds(percent uint64) bool { return m.Live > m.Limit/100*percent }

func measureMemory() Usage {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(s)
	return Usage{Live: s[0].Value.Uint64(), Limit: s[1].Value.Uint64()}
}
