package clustersim

import (
	"fmt"
	"strings"
	"testing"
)

// If a run has missed a situation by chance, it continues with more seeds. It fails if the
// situation is never reached.
func TestRareSituationsGetMoreSeeds(t *testing.T) {
	reachingFrom := func(from uint64) func(uint64) Report {
		return func(seed uint64) Report {
			r := Report{Seed: seed, Cover: map[string]uint64{}}
			for _, name := range mustReach[1:] {
				r.Cover[name] = 1
			}
			if seed >= from {
				r.Cover[mustReach[0]] = 1
			}
			return r
		}
	}
	for _, tt := range []struct {
		name   string
		least  uint64
		from   uint64 // the first seed that reaches the situation
		seeds  uint64
		failed bool
	}{
		{"at once", minSeedsForCoverage, 1, minSeedsForCoverage, false},
		{"late", minSeedsForCoverage, 100, 100, false},
		{"never", minSeedsForCoverage, 1 << 30, maxSeedsForCoverage, true},
		{"too few to tell", minSeedsForCoverage - 1, 1 << 30, minSeedsForCoverage - 1, false},
	} {
		sum := RunSeeds(Plan{First: 1, Least: tt.least, Jobs: 1, Failures: 1}, reachingFrom(tt.from))
		if sum.Seeds != tt.seeds || sum.Failed() != tt.failed {
			t.Errorf("%s: %d seeds, failed %t; want %d, %t", tt.name, sum.Seeds, sum.Failed(), tt.seeds, tt.failed)
		}
	}
}

// A run that is too short to require every situation still reports how many it has reached.
func TestShortRunCountsOnlyReachedSituations(t *testing.T) {
	sum := RunSeeds(Plan{First: 1, Least: 2, Jobs: 1, Failures: 1}, func(seed uint64) Report {
		return Report{Seed: seed, Cover: map[string]uint64{mustReach[seed]: 1, "not required": 1}}
	})
	var out strings.Builder
	sum.Print(&out, false)
	want := fmt.Sprintf(" 2 of %d situations met", len(mustReach))
	if !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want %q in it", out.String(), want)
	}
}
