package tuning

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// maxGCPercent is the GOGC for a small heap. It exceeds Go's default of 100, because most of a
	// master's garbage lives no longer than one log entry.
	maxGCPercent = 200
	// minHeadroomBytes and maxHeadroomBytes bound the headroom of a larger heap, which is how much
	// it may grow between collections. The headroom depends on the part of the heap that has
	// pointers, because that part determines the cost of a collection. Tasks are stored in
	// long-lived blocks without pointers, and headroom in proportion to those would let a master
	// use three times their memory.
	minHeadroomBytes = 80 << 20
	maxHeadroomBytes = 192 << 20
	// minScannedPercent and minGCPercent set minimums for the growth of the heap between
	// collections, to bound the cost of collecting a large heap. The heap may grow by at least
	// minScannedPercent of its bytes with pointers, and by at least minGCPercent of all its live
	// bytes. Both can exceed maxHeadroomBytes.
	minScannedPercent = 25
	minGCPercent      = 10
	// hugePageStepBytes is how much address space reserveHugePages adds to the heap at a time. None
	// is added if the memory limit is below minLimitForHugePages, because timely garbage collection
	// then matters more than huge pages.
	hugePageStepBytes    = 256 << 20
	minLimitForHugePages = 4 * hugePageStepBytes
	// gcPollInterval is how often growAddressSpace checks whether a collection has finished.
	gcPollInterval = 2 * time.Millisecond

	gcCyclesMetric = "/gc/cycles/total:gc-cycles"
)

// gcPercentFor returns the GOGC for a heap with live bytes in use, of which scanned bytes contain
// pointers.
func gcPercentFor(live, scanned uint64) int {
	headroom := max(min(3*scanned, maxHeadroomBytes), minHeadroomBytes, scanned/100*minScannedPercent)
	return int(min(max(headroom*100/max(live, 1), minGCPercent), maxGCPercent))
}

// currentTargetGCPercent applies gcPercentFor to the heap as of the last collection. It caps the
// scanned heap at the live bytes, because the runtime also counts later allocations as scannable.
func currentTargetGCPercent() int {
	live := readMetric("/gc/heap/live:bytes")
	return gcPercentFor(live, min(readMetric("/gc/scan/heap:bytes"), live)+readMetric("/gc/scan/stack:bytes"))
}

// PaceCollector sets GOGC immediately, and adjusts it after every collection from then on. It also
// reserves address space with huge pages for the heap to grow into.
func PaceCollector() {
	debug.SetGCPercent(maxGCPercent)
	if needsAddressSpace(0) {
		reserveHugePages()
		runtime.GC() // frees the block, whose addresses the heap keeps
	}
	paceAfterNextGC()
}

// growAddressSpace reserves more address space for the heap, and then sets GOGC for the memory that
// is really in use.
//
// The reserved block counts as allocated until a collection frees it. It must not push the heap
// past its goal, because the first goroutine that allocates then has to do all the remaining work
// of a collection, which takes half a second with ten thousand workers. So GOGC is raised to allow
// for the block, possibly to fifty times its usual value. It must be lowered as soon as the next
// collection ends, or the following collection would start only when memory is full of garbage.
//
// collect is runtime.GC. In a busy process that function returns seconds after its collection has
// ended, so lowering GOGC must not wait for it.
func growAddressSpace(collect func()) {
	cycles := readMetric(gcCyclesMetric)
	live := readMetric("/gc/heap/live:bytes")
	scanned := live + readMetric("/gc/scan/stack:bytes") + readMetric("/gc/scan/globals:bytes")
	debug.SetGCPercent(currentTargetGCPercent() + int(hugePageStepBytes*100/max(scanned, 1)))
	block := reserveHugePages()
	poll := time.NewTicker(gcPollInterval)
	defer poll.Stop()
	overdue := time.AfterFunc(time.Second, collect) // force a collection if too little is allocated to trigger one
	for readMetric(gcCyclesMetric) == cycles {
		<-poll.C
	}
	overdue.Stop()
	debug.SetGCPercent(currentTargetGCPercent())
	// The block was not freed, because the collection that just ended had started before the block
	// was allocated. Run another one.
	if block.Value() != nil {
		collect()
		debug.SetGCPercent(currentTargetGCPercent())
	}
}

// needsAddressSpace reports whether the heap should get more address space. goal is the heap size
// at which the next collection starts, and the heap must be able to grow until the collection after
// that. The result is false without huge page support, or if the memory limit is too low.
func needsAddressSpace(goal uint64) bool {
	var mapped uint64
	for _, class := range []string{"objects", "unused", "free", "released"} {
		mapped += readMetric("/memory/classes/heap/" + class + ":bytes")
	}
	limit := uint64(debug.SetMemoryLimit(-1))
	return supportsHugePages && mapped < goal+maxHeadroomBytes && limit >= max(minLimitForHugePages, goal+hugePageStepBytes)
}

// paceAfterNextGC arranges for GOGC to be adjusted after the next collection, and then rearms
// itself. It detects the collection through the cleanup of an unreachable object.
func paceAfterNextGC() {
	object := new([16]byte) // large enough to avoid the tiny allocator, whose objects share a block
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

// GCPercent returns the current GOGC, or -1 if collection is off.
func GCPercent() int { return int(int64(readMetric("/gc/gogc:percent"))) }

// readMetric returns the value of a runtime metric, or 0 if there is no integer metric with that
// name.
func readMetric(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return sample[0].Value.Uint64()
}
