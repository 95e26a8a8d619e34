package tuning

import (
	"context"
	"runtime"
	"testing"
	"time"
)

// GOMAXPROCS drops to 1 while the process is idle, and is restored when the process is busy.
func TestProcessorsFollowTheLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	all := runtime.GOMAXPROCS(0)
	if all == 1 {
		t.Skip("one processor")
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); PaceProcessors(ctx, false) }()
	defer func() {
		cancel()
		<-done
		runtime.SetDefaultGOMAXPROCS()
	}()
	wait := func(want int, work func()) {
		t.Helper()
		for limit := time.Now().Add(time.Minute); runtime.GOMAXPROCS(0) != want; work() {
			if time.Now().After(limit) {
				t.Fatalf("%d processors, want %d", runtime.GOMAXPROCS(0), want)
			}
		}
	}
	ticker := time.NewTicker(cpuPollInterval)
	defer ticker.Stop()
	wait(1, func() { <-ticker.C })
	wait(all, func() {
		for began := time.Now(); time.Since(began) < time.Millisecond; { // spin
		}
	})
}

func TestIdleDetector(t *testing.T) {
	const idle, busy, full = cpuPollInterval / 50, cpuPollInterval / 10, cpuPollInterval
	polls := int(idleDelay / cpuPollInterval)
	var q idleDetector
	for _, step := range []struct {
		times int
		used  time.Duration
		want  bool
	}{
		{polls - 1, idle, false},
		{1, busy, false}, // tolerated, but not counted as idle time
		{1, idle, true},
		{1, busy, true},
		{1, idle, true},
		{1, busy, true}, // each isolated spike is tolerated
		{1, busy, false},
		{polls - 1, idle, false},
		{1, idle, true},
		{1, full, false},
	} {
		for range step.times {
			if got := q.observe(step.used); got != step.want {
				t.Fatalf("after %v of CPU one processor is enough: %t, want %t", step.used, got, step.want)
			}
		}
	}
}

func TestOperatorGOMAXPROCSIsKept(t *testing.T) {
	PaceProcessors(t.Context(), true) // returns immediately
}
