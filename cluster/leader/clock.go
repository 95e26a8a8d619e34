package leader

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/internal/clock/suspended"
)

const (
	// maxClockDistance is how far an elected leader's wall clock may be from the majority's
	// before the majority's replaces it.
	maxClockDistance = 10 * time.Second
	// clockTolerance is how far clocks may be apart and still agree. Beyond it operators are alerted.
	clockTolerance = 2 * time.Second
	// clockAdjustInterval is how often the leader looks at the other masters' clocks.
	clockAdjustInterval = time.Second

	// A step cannot be undone. One of more than largeStepThreshold that no sleep or downtime explains is probably a
	// faulty time server, so the majority must agree on it for largeStepDelay.
	largeStepThreshold = 7 * 24 * time.Hour
	largeStepDelay     = 10 * time.Minute

	// A correction is at most 1/share of the elapsed time: 1 % as a rule. A clock that is ahead of an
	// agreeing majority runs at half speed. If that would take long, during which timeouts and
	// rate limits would be doubled and halved, it loses only a tenth.
	normalSlewDivisor   = 100
	aheadSlewDivisor    = 2
	farAheadSlewDivisor = 10
	farAheadThreshold   = 10 * time.Minute
)

// timeSource is where time comes from; tests bring their own.
type timeSource struct {
	wall  func() int64         // Unix nanoseconds; may step
	mono  func() time.Duration // since some start; never steps
	slept func() time.Duration // since some start; mono leaves it out
}

func systemTimeSource() timeSource {
	start := time.Now()
	return timeSource{
		wall:  func() int64 { return time.Now().UnixNano() },
		mono:  func() time.Duration { return time.Since(start) },
		slept: suspended.Total,
	}
}

// origin returns the wall time at which the monotonic clock was 0. It changes when the wall clock jumps.
func (s timeSource) origin() int64 { return s.wall() - int64(s.mono()) }

// clusterClock is the table's clock while this master leads. Within a term it is base + monotonic elapsed,
// corrected towards the wall clocks of a majority. It never goes back, so no single clock may move it forward.
type clusterClock struct {
	src           timeSource
	skipped       atomic.Int64 // what SkipTime has added to src.wall
	checkedOrigin atomic.Int64 // src.origin() when the clock was last compared with the majority's

	mu          sync.Mutex
	base        int64         // the clock's value at
	baseMono    time.Duration // this monotonic time
	slew        int64         // correction still to make since then
	slewDivisor int64         // it is at most 1/share of the elapsed time
	lastStamp   int64         // newest stamp given out

	behindBy    time.Duration // how far the majority has been ahead; 0: it is not
	behindSince time.Duration // monotonic

	// These explain a step. Both count from the last step, or from the start of the term.
	downtime        time.Duration // before the term, if it began without a majority of the clocks
	sleptAtLastStep time.Duration // src.slept() at that time
}

func newClusterClock(src timeSource) *clusterClock {
	c := &clusterClock{src: src, slewDivisor: normalSlewDivisor}
	c.src.wall = func() int64 { return src.wall() + c.skipped.Load() }
	return c
}

// beginTerm sets the base at the start of a term: a time that a majority of the clocks has reached, but
// never one before the table's now. If too few clocks are known, the table's time continues.
func (c *clusterClock) beginTerm(stateNow int64, clocks Clocks) {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall := c.src.wall()
	c.downtime = 0
	c.sleptAtLastStep = c.src.slept()
	switch m := clocks.majority(); {
	case !m.known && stateNow > 0:
		c.downtime = max(time.Duration(wall-stateNow), 0)
		wall = stateNow
	case m.reached.Abs() > maxClockDistance:
		wall += int64(m.reached)
	}
	c.base, c.baseMono, c.slew, c.behindBy = max(stateNow, wall, 1), c.src.mono(), 0, 0
	c.lastStamp = max(c.lastStamp, stateNow)
	c.checkedOrigin.Store(c.src.origin() - int64(c.downtime))
}

// mayBeBehind reports whether this master's wall clock has jumped ahead, and the others have not been asked since.
func (c *clusterClock) mayBeBehind() bool {
	return time.Duration(c.src.origin()-c.checkedOrigin.Load()) > clockTolerance
}

// advanceTo moves the clock up to the table's now. Only once the term's first entry has
// been applied does the table contain all stamps of earlier terms.
func (c *clusterClock) advanceTo(stateNow int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if mono := c.src.mono(); c.valueAt(mono) < stateNow {
		c.base, c.baseMono, c.slew = stateNow, mono, 0
	}
	c.lastStamp = max(c.lastStamp, stateNow)
}

// adjust slews the clock towards the majority's, and returns the step that is due instead, if there is one.
// It is called regularly; without it the clock continues at the monotonic rate.
func (c *clusterClock) adjust(clocks Clocks) (step time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono, m := c.src.mono(), clocks.majority()
	now := c.valueAt(mono)
	ahead := m.distance(time.Duration(now - c.src.wall()))
	c.base, c.baseMono, c.slew, c.slewDivisor = now, mono, -int64(ahead), normalSlewDivisor
	switch {
	case m.agree && ahead > farAheadThreshold:
		c.slewDivisor = farAheadSlewDivisor
	case m.agree && ahead > clockTolerance:
		c.slewDivisor = aheadSlewDivisor
	case m.agree && ahead < -clockTolerance:
		return c.confirmStep(-ahead, mono)
	}
	c.behindBy = 0
	return 0
}

// confirmStep returns behind, or 0 for a large step on which the majority has not agreed for long enough.
func (c *clusterClock) confirmStep(behind, mono time.Duration) time.Duration {
	if c.behindBy == 0 || (behind-c.behindBy).Abs() > clockTolerance {
		c.behindSince = mono
	}
	c.behindBy = behind
	explained := c.downtime + c.src.slept() - c.sleptAtLastStep
	if behind-explained > largeStepThreshold && mono-c.behindSince < largeStepDelay {
		return 0
	}
	return behind
}

// step moves the clock forward.
func (c *clusterClock) step(by time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := c.src.mono()
	c.base, c.baseMono, c.slew, c.behindBy = c.valueAt(mono)+int64(by), mono, 0, 0
	c.downtime = 0
	c.sleptAtLastStep = c.src.slept()
}

func (c *clusterClock) valueAt(mono time.Duration) int64 {
	elapsed := int64(mono - c.baseMono)
	maxSlew := elapsed / c.slewDivisor
	return c.base + elapsed + min(max(c.slew, -maxSlew), maxSlew)
}

// Now is the table's time, for timers; entries carry a stamp.
func (c *clusterClock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.valueAt(c.src.mono()), c.lastStamp)
}

// nextStamp returns the time of the next entry, later than every stamp before: it
// also names the entry within its term.
func (c *clusterClock) nextStamp() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastStamp = max(c.valueAt(c.src.mono()), c.lastStamp+1)
	return c.lastStamp
}

// offset returns how far the clock is ahead of the majority's; it is negative if the clock is behind.
func (c *clusterClock) offset(clocks Clocks) time.Duration {
	return clocks.majority().distance(time.Duration(c.Now() - c.src.wall()))
}
