package leader

import (
	"slices"
	"time"
)

// Clocks holds the offsets of the voters' wall clocks from this master's.
type Clocks struct {
	Others []time.Duration // clock of each other voter that responded, minus this master's
	Voters int             // number of voters, including this master
}

// majorityTime is the range in which a majority of the masters' clocks places the current time. Its
// bounds are offsets from this master's clock. If the number of voters is odd and all have
// responded, both bounds are the median clock.
type majorityTime struct {
	// hasMajority is set if a majority has responded. Otherwise lowerBound and upperBound are both
	// the offset of the earliest known clock.
	hasMajority bool
	// lowerBound is the latest time that a majority of the clocks has reached.
	lowerBound time.Duration
	// upperBound is the earliest time that a majority of the clocks has not passed.
	upperBound  time.Duration
	clocksAgree bool // a majority is within clockTolerance of each other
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
		return majorityTime{lowerBound: all[0], upperBound: all[0]}
	}
	m := majorityTime{hasMajority: true, lowerBound: all[len(all)-quorum], upperBound: all[quorum-1]}
	for i, latest := range all[quorum-1:] {
		m.clocksAgree = m.clocksAgree || latest <= all[i]+clockTolerance
	}
	return m
}

// distance returns how far the offset t is ahead of a majority of the clocks, or a negative
// duration if it is behind a majority. It returns 0 if t is within the bounds, or if the majority
// is unknown.
func (m majorityTime) distance(t time.Duration) time.Duration {
	if !m.hasMajority {
		return 0
	}
	return t - min(max(t, m.lowerBound), m.upperBound)
}

// isSkewed reports whether this master's clock differs from the median of the known clocks by more
// than clockTolerance.
func (c Clocks) isSkewed() bool {
	all := c.sorted()
	low, high := all[(len(all)-1)/2], all[len(all)/2]
	return (low + (high-low)/2).Abs() > clockTolerance
}
