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

// Memory compares the live heap with the process's memory limit once a second. The state grows only
// through submits, which add tasks and idempotency keys. Above the watermark, new submits are
// therefore rejected, while completions free memory. Without a limit, from GOMEMLIMIT or the
// control group, Memory never acts.
type Memory struct {
	setLow  func(bool) // starts or stops rejecting submits
	log     *slog.Logger
	Measure func() Usage
	runGC   func() // runs the garbage collector, so that freed memory shows in the measurement

	low           atomic.Bool
	nearWatermark atomic.Bool
}

// Usage is the size of the live heap at the last garbage collection, and the process's memory
// limit, in bytes. If no limit is set, Limit exceeds any real amount of memory.
type Usage struct{ Live, Limit uint64 }

const (
	// Submits are rejected when the live heap exceeds memoryWatermarkPercent of the limit, and
	// resume when it falls to memoryResumePercent. The remainder is for garbage, stacks and
	// messages in flight.
	memoryWatermarkPercent = 75
	memoryResumePercent    = 65
	// The thresholds at which the warning is raised and cleared. It is raised two thirds of the way
	// to the watermark, so that an operator has time to react.
	memoryWarningPercent      = 50
	memoryWarningClearPercent = 45

	memoryCheckInterval = time.Second
	// forcedGCInterval is the time between forced garbage collections while memory is low.
	forcedGCInterval = 5 * time.Second
)

// NewMemory returns a Memory that calls setLow whenever it starts or stops rejecting submits.
func NewMemory(setLow func(bool), log *slog.Logger) *Memory {
	return &Memory{setLow: setLow, log: log, Measure: measureMemory, runGC: runtime.GC}
}

// Run monitors the memory until ctx is done.
func (w *Memory) Run(ctx context.Context) {
	lastGC := time.Now()
	for {
		if w.low.Load() && time.Since(lastGC) >= forcedGCInterval {
			w.runGC()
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

// Filling reports whether memory use is approaching the watermark, and submits are still accepted.
func (w *Memory) Filling() bool { return w.nearWatermark.Load() && !w.Low() }

// LowNow measures whether memory is above the watermark.
func (w *Memory) LowNow() bool { return w.Measure().exceeds(memoryWatermarkPercent) }

// check measures the memory once, and updates the warning and the low flag.
func (w *Memory) check() {
	m := w.Measure()
	switch {
	case m.exceeds(memoryWarningPercent):
		w.nearWatermark.Store(true)
	case !m.exceeds(memoryWarningClearPercent):
		w.nearWatermark.Store(false)
	}
	switch {
	case m.exceeds(memoryWatermarkPercent) && !w.low.Load():
		w.log.Warn("memory is low, refusing submits", slog.Uint64("live", m.Live), slog.Uint64("limit", m.Limit))
		w.setLow(true) // reject submits before the alarm reports it
		w.low.Store(true)
	case !m.exceeds(memoryResumePercent) && w.low.Load():
		w.log.Info("memory is no longer low", slog.Uint64("live", m.Live))
		w.setLow(false)
		w.low.Store(false)
	}
}

// exceeds reports whether the live heap is larger than the given percentage of the limit.
func (m Usage) exceeds(percent uint64) bool { return m.Live > m.Limit/100*percent }

func measureMemory() Usage {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(s)
	return Usage{Live: s[0].Value.Uint64(), Limit: s[1].Value.Uint64()}
}
