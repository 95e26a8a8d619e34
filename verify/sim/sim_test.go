package sim

import (
	"strconv"
	"strings"
	"testing"
)

// TestSeeds runs a few seeds, one of them with a large batch. "make seeds" runs a thousand.
func TestSeeds(t *testing.T) {
	for _, seed := range []uint64{1, 2, 3, largeSeedInterval / 2} {
		if r := Run(seed, nil); r.Err != nil {
			t.Errorf("seed %d after %d entries: %v", seed, r.Entries, r.Err)
		}
	}
}

// TestRegressionSeeds runs seeds that have exposed differences between the model and the state
// machine.
func TestRegressionSeeds(t *testing.T) {
	const foundAtLevel = 5
	for scenario, seed := range map[string]uint64{
		"an empty batch has no first task":                              2467010165,
		"a retry in a batch whose results are released":                 2275321140,
		"a poll beside the grandchildren of a cancelled parent":         669127350,
		"a tick that forgets thousands of workers":                      700002250,
		"a retry that extends the deadlines of many targets":            700007050,
		"an assignment that finds expired tasks with follow-ups":        700008150,
		"a task that dies again during a bulk retry":                    700008550,
		"dependents that a cancelled batch has not reached":             700009150,
		"dependents that become ready during a bulk cancellation":       700011450,
		"targets that expire while their broadcast is retried":          700012650,
		"an assignment whose budget goes into cancellations":            700015350,
		"a large batch that is cancelled when it is nearly finished":    700029750,
		"a delayed task whose last parent finishes":                     700035550,
		"a batch that gets its records while an older one is cancelled": 700055350,
		"a schedule that replaces its task in a full entry":             700051850,
		"a reserved session with a queue whose keys take turns":         310075869,
		"a second failed parent that is evicted within the submit":      1573222955,
		"dependents that fill an entry after a limited tick":            1798696288817526650,
		"a retry from a signal that is older than a restart":            1736729376,
		"a deleted queue whose records keep each other":                 1798712462603277346,
		"a timer of a kept handler in an entry that leaves work":        251967681,
	} {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			if r := runAtLevel(foundAtLevel, seed, nil); r.Err != nil {
				t.Errorf("%s: after %d entries: %v", scenario, r.Entries, r.Err)
			}
		})
	}
}

// TestRegressionSeedsAtLevel6 is TestRegressionSeeds for the seeds that were found at level 6.
func TestRegressionSeedsAtLevel6(t *testing.T) {
	for scenario, seed := range map[string]uint64{
		"a large task in a queue that lacks room":     3226029482,
		"a restart whose payload gets a content type": 3226029902,
		"the same in a task that is retried":          3226030026,
		"a poll that cancels tasks of many pools":     3226030550,
	} {
		if r := runAtLevel(6, seed, nil); r.Err != nil {
			t.Errorf("%s: after %d entries: %v", scenario, r.Entries, r.Err)
		}
	}
}

// TestRegressionSeedsAtLevel7 is TestRegressionSeeds for the seeds that were found at level 7.
func TestRegressionSeedsAtLevel7(t *testing.T) {
	for scenario, seed := range map[string]uint64{
		"a backoff that ends without an event":                2369320016,
		"a retry that gives two child tasks the same payload": 203203554,
	} {
		if r := runAtLevel(7, seed, nil); r.Err != nil {
			t.Errorf("%s: after %d entries: %v", scenario, r.Entries, r.Err)
		}
	}
}

// TestRegressionSeedsAtLevel8 is TestRegressionSeeds for the seeds that were found at level 8.
func TestRegressionSeedsAtLevel8(t *testing.T) {
	for scenario, seed := range map[string]uint64{
		"an attach that revives a released attempt":        15468457,
		"a reserved workflow that also waits for capacity": 15468621,
	} {
		if r := runAtLevel(8, seed, nil); r.Err != nil {
			t.Errorf("%s: after %d entries: %v", scenario, r.Entries, r.Err)
		}
	}
}

// A seed produces the same run every time, entry by entry.
func TestSeedIsDeterministic(t *testing.T) {
	var first, second strings.Builder
	Run(3, &first)
	Run(3, &second)
	if first.String() != second.String() {
		t.Error("one seed made two different runs")
	}
}

func BenchmarkSeeds(b *testing.B) {
	for seed := uint64(0); b.Loop(); seed++ {
		Run(seed, nil)
	}
}
