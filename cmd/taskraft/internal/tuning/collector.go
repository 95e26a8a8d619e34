package tuning

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// maxGCPercent lets a small heap grow further before it is collected than Go's 100:
	// most of a master's garbage is younger than one entry.
	maxGCPercent = 200
	// A larger heap may grow by minHeadroomBytes to maxHeadroomBytes. Packed tasks are never garbage and have no
	// pointers: in proportion to them, the collector would let a master take three times their
	// memory. What a collection costs depends on the part with pointers, so the room does, too.
	minHeadroomBytes = 80 << 20
	maxHeadroomBytes = 192 << 20
	// minScannedPercent bounds what collecting may cost where a large heap has pointers throughout, and
	// minGCPercent where it has few.
	minScannedPercent = 25
	minGCPercent      = 10
	// hugePageStepBytes is how much address space the heap gets at a time for huge pages
	// (reserveHugePages). Under a memory limit of less than minLimitForHugePages it gets none: there
	// collecting early matters more.
	hugePageStepBytes    = 256 << 20
	minLimitForHugePages = 4 * hugePageStepBytes
	// gcPollInterval is how often growAddressSpace looks whether its block is gone.
	gcPollInterval = 2 * time.Millisecond

	gcCyclesMetric = "/gc/cycles/total:gc-cycles"
)

// gcPercentFor is the GOGC for a heap of which live bytes were no garbage, and scanned had pointers.
func gcPercentFor(live, scanned uint64) int {
	headroom := max(min(3*scanned, maxHeadroomBytes), minHeadroomBytes, scanned/100*minScannedPercent)
	return int(min(max(headroom*100/max(live, 1), minGCPercent), maxGCPercent))
}

// currentTargetGCPercent is gcPercentFor after the last collection. The runtime counts what was allocated since as
// scanned, too.
func currentTargetGCPercent() int {
	live := readMetric("/gc/heap/live:bytes")
	return gcPercentFor(live, min(readMetric("/gc/scan/heap:bytes"), live)+readMetric("/gc/scan/stack:bytes"))
}

// PaceCollector sets GOGC now and after every collection, for the next one, and
// sees that the heap has address space for what it may grow by.
func PaceCollector() {
	debug.SetGCPercent(maxGCPercent)
	if needsAddressSpace(0) {
		reserveHugePages()
		runtime.GC() // gives the block back
	}
	paceAfterNextGC()
}

// growAddressSpace gets the heap more address space, and leaves behind the GOGC for what is in use.
//
// The block counts as allocated until a collection gives it back. It must not take the
// heap past its goal: the first goroutine that allocates there has to do all that is
// left of a collection, half a second with ten thousand workers. So GOGC allows for it, which may
// be fifty times as much as usual, and only until the next collection ends: the one
// after that would come when all memory is full of garbage. collect is runtime.GC, which in a busy
// process returns seconds after its collection has ended, so lowering GOGC must not wait for it.
func growAddressSpace(collect func()) {
	cycles, live := readMetric(gcCyclesMetric), readMetric("/gc/heap/live:bytes")
	scanned := live + readMetric("/gc/scan/stack:bytes") + readMetric("/gc/scan/globals:bytes")
	debug.SetGCPercent(currentTargetGCPercent() + int(hugePageStepBytes*100/max(scanned, 1)))
	block := reserveHugePages()
	poll := time.NewTicker(gcPollInterval)
	defer poll.Stop()
	overdue := time.AfterFunc(time.Second, collect) // little is allocated
	for readMetric(gcCyclesMetric) == cycles {
		<-poll.C
	}
	overdue.Stop()
	debug.SetGCPercent(currentTargetGCPercent())
	if block.Value() != nil { // that collection had begun before
		collect()
		debug.SetGCPercent(currentTargetGCPercent())
	}
}

// needsAddressSpace reports whether the heap may need more address space than it has before
// the collection after the one that begins at goal bytes.
func needsAddressSpace(goal uint64) bool {
	var mapped uint64
	for _, class := range []string{"objects", "unused", "free", "released"} {
		mapped += readMetric("/memory/classes/heap/" + class + ":bytes")
	}
	limit := uint64(debug.SetMemoryLimit(-1))
	return supportsHugePages && mapped < goal+maxHeadroomBytes && limit >= max(minLimitForHugePages, goal+hugePageStepBytes)
}

// paceAfterNextGC waits for the next collection, by an object that it finds to be garbage.
func paceAfterNextGC() {
	object := new([16]byte) // its own block: tiny objects share one
	runtime.AddCleanup(object, func(struct{}) {
		live := readMetric("/gc/heap/live:bytes")
		percent := currentTargetGCPercent()
		if needsAddressSpace(live + live*uint64(percent)/100) {
			go func() {
				growAddressSpace(runtime.GC)
				paceAfterNextGC()
			}()
			return
		}
		debug.SetGCPercent(percent)
		paceAfterNextGC()
	}, struct{}{})
}

// GCPercent is the GOGC in effect, -1 when it is off.
func GCPercent() int { return int(int64(readMetric("/gc/gogc:percent"))) }

// readMetric is one of the runtime's, 0 if it has none of that name.
func readMetric(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return sample[0].Value.Uint64()
}
