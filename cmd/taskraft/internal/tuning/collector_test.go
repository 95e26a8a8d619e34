package tuning

import (
	"os"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// ranInChild reruns the test in a child process and returns true. In that child it returns false.
// PaceCollector never stops, so in a shared process it would set the next test's GOGC from this
// test's heap.
func ranInChild(t *testing.T) bool {
	t.Helper()
	const variable = "TUNING_TEST_CHILD"
	if os.Getenv(variable) != "" {
		return false
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
	return true
}

// GOGC is up to fifty times its usual value while the heap gets more address space. It must come
// down after one collection, however busy the machine is.
func TestGarbageIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	if ranInChild(t) {
		return
	}
	PaceCollector()
	var stop atomic.Bool
	var garbage atomic.Pointer[[2048]byte]
	var busy sync.WaitGroup
	for range 2 * runtime.GOMAXPROCS(0) {
		busy.Go(func() {
			for !stop.Load() {
				for began := time.Now(); time.Since(began) < 4*time.Microsecond; { // half a GB/s for each processor
				}
				garbage.Store(new([2048]byte))
			}
		})
	}
	const live = 256 // MiB
	var held [][]byte
	peak := uint64(0)
	growth := time.NewTicker(2 * time.Millisecond)
	defer growth.Stop()
	for range live {
		<-growth.C
		held = append(held, make([]byte, 1<<20))
		peak = max(peak, readMetric("/memory/classes/heap/objects:bytes"))
	}
	stop.Store(true)
	busy.Wait()
	t.Logf("at most %d MiB with %d in use", peak>>20, live)
	if bound := uint64(live<<20 + hugePageStepBytes + 4*maxHeadroomBytes); peak > bound {
		t.Errorf("at most %d MiB with %d in use, want at most %d", peak>>20, live, bound>>20)
	}
	runtime.KeepAlive(held)
}

func TestPercentFallsBeforeAForcedCollectionReturns(t *testing.T) {
	if ranInChild(t) {
		return
	}
	synctest.Test(t, func(t *testing.T) {
		runtime.GC()
		returns := make(chan struct{})
		defer close(returns)
		go growAddressSpace(func() {
			runtime.GC()
			<-returns
		})
		<-time.After(time.Minute)
		if got := GCPercent(); got > maxGCPercent {
			t.Errorf("GOGC is still %d, want at most %d", got, maxGCPercent)
		}
	})
}

func TestGCPercentFor(t *testing.T) {
	for _, tt := range []struct {
		live, scanned uint64 // MiB
		want          int
	}{
		{0, 0, 200},
		{5, 5, 200},
		{96, 96, 200},
		{192, 192, 100},
		{384, 384, 50},
		{768, 768, 25},
		{100 << 10, 100 << 10, 25},
		{80, 10, 100},
		{160, 10, 50},
		{192, 48, 75},
		{640, 10, 12},
		{100 << 10, 20, 10},
	} {
		if got := gcPercentFor(tt.live<<20, tt.scanned<<20); got != tt.want {
			t.Errorf("%d MiB live: %d %%, want %d", tt.live, got, tt.want)
		}
	}
}

// GOGC falls when the live heap is large, and rises again when the heap is freed.
func TestGCPercentFollowsHeapSize(t *testing.T) {
	if ranInChild(t) {
		return
	}
	PaceCollector()
	if got := GCPercent(); got != maxGCPercent {
		t.Errorf("GOGC is %d, want %d", got, maxGCPercent)
	}
	// While the heap gets more address space, GOGC is far higher for one collection.
	await := func(heap string, least, most int) {
		deadline := time.Now().Add(10 * time.Second)
		for got := GCPercent(); got < least || got > most; got = GCPercent() {
			if time.Now().After(deadline) {
				t.Fatalf("with %s GOGC is %d, want %d to %d", heap, got, least, most)
			}
			runtime.GC()
		}
	}
	held := make([]byte, 512<<20)
	await("512 MiB live without pointers", 12, 20)
	runtime.KeepAlive(held)
	await("little live", maxGCPercent, maxGCPercent)
}

// The heap grows far beyond its initial address space. Each step of new address space forces at
// most one collection, which is needed if the next automatic collection did not free the block.
func TestGrowingHeapForcesFewCollections(t *testing.T) {
	if ranInChild(t) {
		return
	}
	PaceCollector()
	const forced, automatic = "/gc/cycles/forced:gc-cycles", "/gc/cycles/automatic:gc-cycles"
	began, ran := readMetric(forced), readMetric(automatic)
	var held [][]byte
	const steps = 4
	for range steps * hugePageStepBytes >> 20 {
		held = append(held, make([]byte, 1<<20))
	}
	runtime.KeepAlive(held)
	if n := readMetric(forced) - began; n > steps+1 {
		t.Errorf("%d collections were forced for %d steps", n, steps)
	}
	if readMetric(automatic) == ran {
		t.Error("nothing was collected")
	}
}
