package localcluster

import (
	"slices"
	"time"
)

// Tally counts completions from the workers' own journals.
type Tally struct {
	fences       map[uint64]map[uint64]int // task → fencing token → number of ACCEPTED responses
	confirmTimes []time.Time               // when each fencing token was first confirmed
	outcomes     map[string]int
}

// NewTally returns an empty tally.
func NewTally() *Tally {
	return &Tally{fences: make(map[uint64]map[uint64]int), outcomes: make(map[string]int)}
}

// Add counts lines of any journal, in any order.
func (t *Tally) Add(lines ...Settled) {
	for _, s := range lines {
		t.outcomes[s.Outcome]++
		if !s.Counts() {
			continue
		}
		fences := t.fences[uint64(s.Task)]
		if fences == nil {
			fences = make(map[uint64]int)
			t.fences[uint64(s.Task)] = fences
		}
		if _, seen := fences[uint64(s.Fence)]; !seen {
			fences[uint64(s.Fence)] = 0
			t.confirmTimes = append(t.confirmTimes, s.Time)
		}
		if s.Outcome == "ACCEPTED" {
			fences[uint64(s.Fence)]++
		}
	}
}

// Completed returns how many different tasks have a recorded completion.
func (t *Tally) Completed() int { return len(t.fences) }

// Has reports whether the task has a recorded completion.
func (t *Tally) Has(task uint64) bool { return t.fences[task] != nil }

// Outcomes returns how often each outcome was confirmed. The caller must not change the map.
func (t *Tally) Outcomes() map[string]int { return t.outcomes }

// Duplicates returns the tasks that violate the invariant that a task finishes at most once (S4).
// Their completion was recorded under two fencing tokens, or was accepted twice under one token.
func (t *Tally) Duplicates() []uint64 {
	var tasks []uint64
	for task, fences := range t.fences {
		twice := len(fences) > 1
		for _, accepted := range fences {
			twice = twice || accepted > 1
		}
		if twice {
			tasks = append(tasks, task)
		}
	}
	slices.Sort(tasks)
	return tasks
}

// Gap returns the longest time between two consecutive completions, among the gaps that overlap the
// period between from and to. A zero time means no limit.
func (t *Tally) Gap(from, to time.Time) time.Duration {
	times := slices.SortedFunc(slices.Values(t.confirmTimes), time.Time.Compare)
	var longest time.Duration
	for i := 1; i < len(times); i++ {
		before, after := times[i-1], times[i]
		if after.Before(from) || (!to.IsZero() && before.After(to)) {
			continue
		}
		longest = max(longest, after.Sub(before))
	}
	return longest
}
