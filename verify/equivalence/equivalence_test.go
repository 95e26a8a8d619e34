package equivalence

import (
	"flag"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var seeds = flag.Uint64("seeds", 6, "how many scenarios each comparison plays")

// compareConditions runs each scenario under the conditions a and b, and compares the observations.
// If ignoredPrefix is set, observations that start with it may differ.
func compareConditions(t *testing.T, a, b conditions, ignoredPrefix string) {
	isIgnored := func(observation string) bool {
		return ignoredPrefix != "" && strings.HasPrefix(observation, ignoredPrefix)
	}
	for seed := uint64(1); seed <= *seeds; seed++ {
		s := randomScenario(seed)
		want := slices.DeleteFunc(runScenario(t, s, a), isIgnored)
		got := slices.DeleteFunc(runScenario(t, s, b), isIgnored)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("seed %d differs (-%+v +%+v):\n%s", seed, a, b, diff)
		}
	}
}

// The comparisons would also pass if both runs failed in the same way, so this test checks that the
// scenarios succeed.
func TestScenariosSucceed(t *testing.T) {
	for seed := uint64(1); seed <= *seeds; seed++ {
		s := randomScenario(seed)
		observations := runScenario(t, s, conditions{})
		for name := range s.programs {
			if !slices.Contains(observations, name+" completed: ACCEPTED "+name+" returned") {
				t.Errorf("seed %d: %s has not succeeded", seed, name)
			}
		}
		for _, observation := range observations {
			repeated := strings.Contains(observation, ": happened ") && !strings.HasSuffix(observation, ": happened 1")
			if repeated || strings.HasSuffix(observation, ": ") || strings.HasSuffix(observation, "false") {
				t.Errorf("seed %d: %s", seed, observation)
			}
		}
	}
}

func TestSmallAndLargeValues(t *testing.T) {
	compareConditions(t, conditions{}, conditions{large: true}, "")
}

// Deletions may differ, because a child task from before the upgrade cannot be deleted while its
// parent reads its large result.
func TestNewAndFinalizedCluster(t *testing.T) {
	compareConditions(t, conditions{large: true}, conditions{large: true, finalized: true}, deletionPrefix)
}

func TestUninterruptedAndRestored(t *testing.T) {
	compareConditions(t, conditions{large: true}, conditions{large: true, restored: true}, "")
}

func TestAmpleAndScarceCapacity(t *testing.T) {
	compareConditions(t, conditions{large: true}, conditions{large: true, scarce: true}, "")
}
