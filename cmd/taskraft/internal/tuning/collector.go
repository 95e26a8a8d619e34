package tuning

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// gcPercent lets a small heap grow further before it is collected than Go's 100:
	// most of a master's garbage is younger than one entry.
	gcPercent = 200
	// A larger heap may grow by leastRoom to garbageRoom. Packed tasks are never garbage and have no
	// pointers: in proportion to them, the collector would let a master take three times their
	// memory. What a collection costs depends on the part with pointers, so the room does, too.
	leastRoom   = 80 << 20
	garbageRoom = 192 << 20
	// leastPercent bounds what collecting may cost where a large heap has pointers throughout, and
	// leastOfAll where it has few.
	leastPercent = 25
	leastOfAll   = 10
	// hugeStep is how much address space the heap gets at a time for huge pages
	// (layOut). Under a memory limit of less than hugeLimit it gets none: there
	// collecting early matters more.
	hugeStep  = 256 << 20
	hugeLimit = 4 * hugeStep
	// roomPoll is how often makeRoom looks whether its block is gone.
	roomPoll = 2 * time.Millisecond

	gcCycles = "/gc/cycles/total:gc-cycles"
)

// percentFor is the GOGC for a heap of which live bytes were no garbage, and scanned had pointers.
func percentFor(live, scanned uint64) int {
	room := max(min(3*scanned, garbageRoom), leastRoom, scanned/100*leastPercent)
	return int(min(max(room*100/max(live, 1), leastOfAll), gcPercent))
}

// percentNow is percentFor after the last collection. The runtime counts what was allocated since as
// scanned, too.
func percentNow() int {
	live := metric("/gc/heap/live:bytes")
	return percentFor(live, min(metric("/gc/scan/heap:bytes"), live)+metric("/gc/scan/stack:bytes"))
}

// PaceCollector sets GOGC now and after every collection, for the next one, and
// sees that the heap has address space for what it may grow by.
func PaceCollector() {
	debug.SetGCPercent(gcPercent)
	if outgrown(0) {
		layOut()
		runtime.GC() // gives the block back
	}
	repace()
}

// makeRoom gets the heap more address space, and leaves behind the GOGC for what is in use.
//
// The block counts as allocated until a collection gives it back. It must not take the
// heap past its goal: the first goroutine that allocates there has to do all that is
// left of a collection, half a second with ten thousand workers. So GOGC allows for it, which may
// be fifty times as much as usual, and only until the next collection ends: the one
// after that would come when all memory is full of garbage. collect is runtime.GC, which in a busy
// process returns seconds after its collection has ended, so lowering GOGC must not wait for it.
func makeRoom(collect func()) {
	collected, live := metric(gcCycles), metric("/gc/heap/live:bytes")
	scanned := live + metric("/gc/scan/stack:bytes") + metric("/gc/scan/globals:bytes")
	debug.SetGCPercent(percentNow() + int(hugeStep*100/max(scanned, 1)))
	block := layOut()
	poll := time.NewTicker(roomPoll)
	defer poll.Stop()
	overdue := time.AfterFunc(time.Second, collect) // little is allocated
	for metric(gcCycles) == collected {
		<-poll.C
	}
	overdue.Stop()
	debug.SetGCPercent(percentNow())
	if block.Value() != nil { // that collection had begun before
		collect()
		debug.SetGCPercent(percentNow())
	}
}

// outgrown reports whether the heap may need more address space than it has before
// the collection after the one that begins at goal bytes.
func outgrown(goal uint64) bool {
	var mapped uint64
	for _, class := range []string{"objects", "unused", "free", "released"} {
		mapped += metric("/memory/classes/heap/" + class + ":bytes")
	}
	limit := uint64(debug.SetMemoryLimit(-1))
	return laysOut && mapped < goal+garbageRoom && limit >= max(hugeLimit, goal+hugeStep)
}

// repace waits for the next collection, by an object that it finds to be garbage.
func repace() {
	object := new([16]byte) // its own block: tiny objects share one
	runtime.AddCleanup(object, func(struct{}) {
		live := metric("/gc/heap/live:bytes")
		percent := percentNow()
		if outgrown(live + live*uint64(percent)/100) {
			go func() {
				makeRoom(runtime.GC)
				repace()
			}()
			return
		}
		debug.SetGCPercent(percent)
		repace()
	}, struct{}{})
}

// GCPercent is the GOGC in effect, -1 when it is off.
func GCPercent() int { return int(int64(metric("/gc/gogc:percent"))) }

// metric is one of the runtime's, 0 if it has none of that name.
func metric(name string) uint64 {
	sample := []metrics.Sample{{Name: name}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return sample[0].Value.Uint64()
}
