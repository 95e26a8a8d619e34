package clustersim

import (
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// Plan selects the seeds to run. They start at First, and continue for the duration For and for at
// least Least seeds. Jobs seeds run concurrently, and the run stops once Failures seeds have
// failed. If Again is set, every run uses the seed First.
type Plan struct {
	First, Least uint64
	For          time.Duration
	Jobs         int
	Failures     int
	Again        bool
}

// Summary is the combined result of many seeds.
type Summary struct {
	Plan            Plan
	Seeds, Entries  uint64
	Tasks           int
	Simulated, Took time.Duration
	Failures        []Report
	Cover           map[string]uint64
	Missed          []string // the required situations that no seed has reached
}

// A run of minSeedsForCoverage seeds nearly always reaches every situation in mustReach. If it has
// missed one, it continues, and fails only after maxSeedsForCoverage seeds, which are more than
// enough.
const (
	minSeedsForCoverage = 60
	maxSeedsForCoverage = 4 * minSeedsForCoverage
)

// hangWarningDelay is how long a seed may run before a warning is printed. A seed normally takes
// seconds, and one that hangs cannot report that itself.
const hangWarningDelay = time.Minute

// RunSeeds calls runSeed for each seed, until the plan is complete or too many have failed.
func RunSeeds(p Plan, runSeed func(seed uint64) Report) *Summary {
	start := time.Now()
	sum := &Summary{Plan: p, Cover: map[string]uint64{}}
	var mu sync.Mutex
	next := func() (seed uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		done := sum.Seeds >= p.Least && time.Since(start) >= p.For
		if len(sum.Failures) >= p.Failures || (done && (sum.Seeds >= maxSeedsForCoverage || len(sum.missed()) == 0)) {
			return 0, false
		}
		sum.Seeds++
		if p.Again {
			return p.First, true
		}
		return p.First + sum.Seeds - 1, true
	}
	var wg sync.WaitGroup
	for range max(1, p.Jobs) {
		wg.Go(func() {
			for {
				seed, ok := next()
				if !ok {
					return
				}
				slow := time.AfterFunc(hangWarningDelay, func() {
					fmt.Fprintf(os.Stderr, "sim-cluster: seed %d is at it for %v already: does it hang?\n", seed, hangWarningDelay)
				})
				r := runSeed(seed)
				slow.Stop()
				mu.Lock()
				sum.add(r)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	sum.Took = time.Since(start)
	sum.Missed = sum.missed()
	return sum
}

// missed returns the situations that were not reached, once enough seeds have run.
func (s *Summary) missed() (names []string) {
	for _, name := range mustReach {
		if s.Cover[name] == 0 && s.Seeds >= minSeedsForCoverage && !s.Plan.Again {
			names = append(names, name)
		}
	}
	return names
}

// reachedCount returns how many of the required situations the seeds have reached.
func (s *Summary) reachedCount() int {
	count := 0
	for _, name := range mustReach {
		if s.Cover[name] > 0 {
			count++
		}
	}
	return count
}

func (s *Summary) add(r Report) {
	s.Entries += r.Entries
	s.Tasks += r.Tasks
	s.Simulated += r.Simulated
	for name, n := range r.Cover {
		s.Cover[name] += n
	}
	if len(r.Problems) > 0 {
		s.Failures = append(s.Failures, r)
	}
}

// Failed reports whether a seed has failed, or a required situation was never reached.
func (s *Summary) Failed() bool { return len(s.Failures)+len(s.Missed) > 0 }

// Print writes the summary, and the commands that reproduce the failed seeds. If cover is set, it
// includes the coverage counts.
func (s *Summary) Print(w io.Writer, cover bool) {
	if cover {
		for _, name := range slices.Sorted(maps.Keys(s.Cover)) {
			fmt.Fprintf(w, "  %-48s %d\n", name, s.Cover[name])
		}
	}
	fmt.Fprintf(w, "sim-cluster: %d seeds in %.1f s (%.2f seeds/s), %d entries, %d tasks, %.1f simulated hours, %d of %d situations met\n",
		s.Seeds, s.Took.Seconds(), float64(s.Seeds)/s.Took.Seconds(), s.Entries, s.Tasks, s.Simulated.Hours(),
		s.reachedCount(), len(mustReach))
	for _, r := range s.Failures {
		fmt.Fprintf(w, "sim-cluster: FAILED seed %d: %s\n", r.Seed, strings.Join(r.Problems, "; "))
		fmt.Fprintf(w, "sim-cluster:   again: go test ./verify/sim/clustersim -run TestSeeds -v -args -seed %d -times 20\n", r.Seed)
	}
	if s.Plan.Again {
		fmt.Fprintf(w, "sim-cluster: seed %d failed in %d of %d plays\n", s.Plan.First, len(s.Failures), s.Seeds)
	}
	if len(s.Missed) > 0 {
		fmt.Fprintf(w, "sim-cluster: FAILED: never met: %s\n", strings.Join(s.Missed, ", "))
	}
}

// mustReach lists the situations that a run of many seeds must reach.
var mustReach = []string{
	"fault: kill", "fault: power cut", "fault: kill all", "fault: long away", "fault: stop in order", "fault: hand over", "fault: cut off",
	"fault: one-way", "fault: no majority", "fault: one link", "fault: reject", "fault: short reject", "fault: clog", "fault: disk stalls",
	"fault: disk hangs", "fault: all disks hang", "fault: disk fails", "fault: disk full", "fault: disk low", "fault: bit flip",
	"fault: clock jump", "fault: worker kill", "fault: worker freeze", "fault: caller apart", "fault: disk lost", "fault: member removed",
	"leader killed", "leader cut off", "leadership handed over", "fault: hand over to a laggard", "laggard refused as the leader", "master stopped in order", "master ended by its disk",
	"unsynced write lost", "flipped bit refused", "wiped master refused", "lost master replaced", "removed member ended by itself", "member removed and taken in again", "leader removed and taken in again", "disk hung for longer than its deadline", "disk hung for good",
	"table read from a snapshot", "node counted snapshots", "node counted snapshots_installed", "node counted snapshots_spared", "node counted observed_death_failovers",
	"fault: pause", "node counted silent_leader_failovers",
	"entry compared", "session expired", "children deferred", "retried workflow succeeded", "SDK: request answered", "SDK: request repeated",
	"task debounced", "batch committed", "tenant answered KEY_TAKEN", "tenant answered TOKEN_CHANGED",
	"SDK: answer lost", "SDK: submit ok", "SDK: submit maybe", "SDK: redirected to a follower", "SDK: complete answered ACCEPTED", "SDK: execution void", "SDK: worker killed",
	"leader asked that was deposed unawares", "leader written to that was deposed unawares", "unsynced name lost",
	"alarm CLOCK_SKEW", "submit refused, disk low", "outcome unknown", "call lost", "call doubled", "stream broken",
	"fault: bit rot", "fault: all clocks jump", "damaged master rejoined by itself", "node counted damage_repaired",
	"archives complete", "archived task deleted", "archive file torn",
	"completed with a blob", "blob of several chunks read", "upload continued by another leader", "upload answered BLOBS_FULL",
	"schedule fired", "misfire caught up",
	"queue held", "key held", "pause ended by itself", "woken in an idle cluster", "declaration answered ACCEPTED", "declaration answered EXISTING",
	"schedule became dormant", "schedule woke", "schedule ran at its creation", "schedule reached its end",
	"worker attached", "poll got tasks", "poll got what was unheard of", "read of a follower", "completion accepted",
	"report answered STALE_REASSIGNED", "report answered STALE_TIMED_OUT", "report answered ALREADY_TERMINAL", "report answered TASK_CANCELLED",
}
