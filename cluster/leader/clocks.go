package leader

import (
	"slices"
	"time"
)

// Clocks are the wall clocks of the voters.
type Clocks struct {
	Others []time.Duration // of the other voters that respond, minus this master's
	Voters int             // how many there are, this master included
}

// majorityTime is the time by a majority of the clocks, relative to this master's. If all of an odd number of
// clocks are known, both bounds are their median.
type majorityTime struct {
	known     bool          // a majority has responded; otherwise both bounds are the earliest clock
	reached   time.Duration // a majority of the clocks is at least here
	notPassed time.Duration // a majority is at most here
	agree     bool          // a majority is within clockTolerance of each other
}

// HasMajority reports whether a majority of the clocks is known.
func (c Clocks) HasMajority() bool { return len(c.Others) >= c.Voters/2 }

func (c Clocks) sorted() []time.Duration {
	all := append([]time.Duration{0}, c.Others...)
	slices.Sort(all)
	return all
}

func (c Clocks) majority() majorityTime {
	all, quorum := c.sorted(), c.Voters/2+1
	if !c.HasMajority() {
		return majorityTime{reached: all[0], notPassed: all[0]}
	}
	m := majorityTime{known: true, reached: all[len(all)-quorum], notPassed: all[quorum-1]}
	for i, latest := range all[quorum-1:] {
		m.agree = m.agree || latest <= all[i]+clockTolerance
	}
	return m
}

// distance returns how far a time is ahead of a majority of the clocks, or behind one; 0 if it is neither.
func (m majorityTime) distance(t time.Duration) time.Duration {
	if !m.known {
		return 0
	}
	return t - min(max(t, m.reached), m.notPassed)
}

// isSkewed reports whether this master's clock is too far from the median of the known clocks.
func (c Clocks) isSkewed() bool {
	all := c.sorted()
	low, high := all[(len(all)-1)/2], all[len(all)/2]
	return (low + (high-low)/2).Abs() > clockTolerance
}
