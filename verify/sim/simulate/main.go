// Command simulate runs seeds of the simulator for a given time, or runs one seed with a trace of
// its entries.
//
//	go run ./verify/sim/simulate -for 1m
//	go run ./verify/sim/simulate -seed 17 -trace
package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/taskraft/taskraft/verify/sim"
)

func main() {
	duration := flag.Duration("for", time.Minute, "play seeds for this long")
	minSeeds := flag.Uint64("seeds", 0, "play at least this many seeds, however long that takes")
	first := flag.Uint64("first", uint64(time.Now().UnixNano()), "the first seed; the others follow it")
	seed := flag.Uint64("seed", 0, "play this seed alone")
	trace := flag.Bool("trace", false, "with -seed: print every entry")
	cover := flag.Bool("cover", false, "print how often everything was reached")
	stopAtFirstFailure := flag.Bool("first-failure", false, "stop at the first seed that fails, not at the fifth")
	jobs := flag.Int("jobs", runtime.GOMAXPROCS(0), "seeds that are played at once")
	flag.Parse()
	debug.SetGCPercent(1000) // the heaps are small, and by default collecting them takes a fifth of the time
	var hasSeed bool
	flag.Visit(func(f *flag.Flag) { hasSeed = hasSeed || f.Name == "seed" })
	if hasSeed {
		os.Exit(runSeed(*seed, *trace))
	}
	plan := sim.Plan{First: *first, For: *duration, Least: *minSeeds, Jobs: *jobs, Failures: 5}
	if *stopAtFirstFailure {
		plan.Failures = 1
	}
	sum := sim.RunSeeds(plan)
	sum.Print(os.Stdout, *cover)
	if sum.Failed() {
		os.Exit(1)
	}
}

func runSeed(seed uint64, trace bool) int {
	var w io.Writer
	if trace {
		w = os.Stdout
	}
	r := sim.Run(seed, w)
	fmt.Printf("seed %d: %d entries, %.0f simulated seconds\n", seed, r.Entries, time.Duration(r.Simulated).Seconds())
	if r.Err != nil {
		fmt.Println("FAILED:", r.Err)
		return 1
	}
	return 0
}
