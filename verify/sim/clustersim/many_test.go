package clustersim

import "testing"

// TestRareSituationsGetMoreSeeds: what chance has left out of enough seeds is looked for
// in more, and what never comes fails.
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
		from   uint64 // the first seed that meets it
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
