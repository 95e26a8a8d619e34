package leader

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/internal/clock/suspended"
)

const (
	// maxClockDistance is how far a new leader's wall clock may be from the majority's time before
	// the term starts from the majority's time instead.
	maxClockDistance = 10 * time.Second
	// clockTolerance is the largest difference at which clocks still count as agreeing. A larger
	// difference alerts the operator.
	clockTolerance = 2 * time.Second
	// clockAdjustInterval is how often the leader compares its clock with those of the other
	// masters.
	clockAdjustInterval = time.Second

	// Cluster time can jump (step) forward to match the masters' clocks, but the jump cannot be
	// undone. If it exceeds largeStepThreshold, not counting the time that the machine was
	// suspended or the cluster was down, a faulty time server is the likely cause. The majority
	// must then agree on the new time for largeStepDelay first.
	largeStepThreshold = 7 * 24 * time.Hour
	largeStepDelay     = 10 * time.Minute

	// Slewing corrects the clock gradually, by running it faster or slower. The speed changes by at
	// most 1/divisor, which is normally 1%.
	//
	// If the clock is ahead of a majority of clocks that agree with each other, it runs at half
	// speed. Half speed doubles timeouts and halves rate limits. A clock that is ahead by more than
	// farAheadThreshold therefore slows down by only a tenth.
	normalSlewDivisor       = 100
	slewDivisorWhenAhead    = 2
	slewDivisorWhenFarAhead = 10
	farAheadThreshold       = 10 * time.Minute
)

// timeSource provides the system clocks. Tests substitute their own.
type timeSource struct {
	wall  func() int64         // Unix nanoseconds; may jump
	mono  func() time.Duration // time since an arbitrary start; never jumps
	slept func() time.Duration // total time that the machine was suspended, which mono excludes
}

func systemTimeSource() timeSource {
	start := time.Now()
	return timeSource{
		wall:  func() int64 { return time.Now().UnixNano() },
		mono:  func() time.Duration { return time.Since(start) },
		slept: suspended.Total,
	}
}

// wallAtMonoZero returns the wall time at which the monotonic clock was 0. It changes when the wall clock jumps.
func (s timeSource) wallAtMonoZero() int64 { return s.wall() - int64(s.mono()) }

// clusterClock produces cluster time while this master is the leader. Within a term, its value is
// base plus the elapsed monotonic time, corrected toward the wall clocks of a majority. It never
// goes backwards, so no single wall clock is trusted to move it forward.
type clusterClock struct {
	src     timeSource
	skipped atomic.Int64 // nanoseconds that SkipTime has added to src.wall
	// checkedWallAtMonoZero is the difference between the wall clock and the monotonic clock when
	// the masters' clocks were last compared. A change since then means that the wall clock has
	// jumped.
	checkedWallAtMonoZero atomic.Int64

	mu       sync.Mutex
	base     int64         // the clock's value at baseMono
	baseMono time.Duration // monotonic time at which base was set
	slew     int64         // correction to apply gradually from baseMono on
	// slewDivisor sets how fast slew is applied: the clock's speed changes by at most
	// 1/slewDivisor.
	slewDivisor int64
	lastStamp   int64 // the latest stamp issued

	lagBehindMajority time.Duration // how far the clock is behind the majority, or 0
	lagStableSince    time.Duration // monotonic time since which lagBehindMajority has been stable

	// The next two fields measure how long the cluster was down and the machine was suspended,
	// which can explain a large forward jump of the clock. Both count from the last jump, or from
	// the start of the term.
	// downtime is the time between the last entry and the start of this term. It is set only if a
	// majority of the clocks was unknown at that start.
	downtime time.Duration
	// suspendedTimeBaseline is the machine's total suspended time at the last jump of the clock, or
	// at the start of the term.
	suspendedTimeBaseline time.Duration
}

func newClusterClock(src timeSource) *clusterClock {
	c := &clusterClock{src: src, slewDivisor: normalSlewDivisor}
	c.src.wall = func() int64 { return src.wall() + c.skipped.Load() }
	return c
}

// beginTerm sets the clock at the start of a term, to a time that a majority of the clocks has
// reached but no earlier than stateNow, the state machine's time. If too few clocks are known, the
// clock continues from stateNow.
func (c *clusterClock) beginTerm(stateNow int64, clocks Clocks) {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall := c.src.wall()
	c.downtime = 0
	c.suspendedTimeBaseline = c.src.slept()
	switch m := clocks.majority(); {
	case !m.hasMajority && stateNow > 0:
		c.downtime = max(time.Duration(wall-stateNow), 0)
		wall = stateNow
	case m.lowerBound.Abs() > maxClockDistance:
		wall += int64(m.lowerBound)
	}
	c.base = max(stateNow, wall, 1)
	c.baseMono = c.src.mono()
	c.slew = 0
	c.lagBehindMajority = 0
	c.lastStamp = max(c.lastStamp, stateNow)
	c.checkedWallAtMonoZero.Store(c.src.wallAtMonoZero() - int64(c.downtime))
}

// hasWallJumpedForward reports whether this master's wall clock has jumped forward since the last comparison
// with the other masters' clocks.
func (c *clusterClock) hasWallJumpedForward() bool {
	return time.Duration(c.src.wallAtMonoZero()-c.checkedWallAtMonoZero.Load()) > clockTolerance
}

// advanceTo moves the clock forward to the state machine's time if it is behind. It is needed
// because the state reflects all stamps of earlier terms only after the first entry of this term
// has been applied.
func (c *clusterClock) advanceTo(stateNow int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if mono := c.src.mono(); c.valueAt(mono) < stateNow {
		c.base = stateNow
		c.baseMono = mono
		c.slew = 0
	}
	c.lastStamp = max(c.lastStamp, stateNow)
}

// adjust slews the clock toward the majority's time. If the clock is too far behind for slewing, it
// returns the forward step that is needed, and otherwise 0. It is called periodically. Without
// further calls, the clock continues at the monotonic rate.
func (c *clusterClock) adjust(clocks Clocks) (step time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono, m := c.src.mono(), clocks.majority()
	now := c.valueAt(mono)
	ahead := m.distance(time.Duration(now - c.src.wall()))
	c.base = now
	c.baseMono = mono
	c.slew = -int64(ahead)
	c.slewDivisor = normalSlewDivisor
	switch {
	case m.clocksAgree && ahead > farAheadThreshold:
		c.slewDivisor = slewDivisorWhenFarAhead
	case m.clocksAgree && ahead > clockTolerance:
		c.slewDivisor = slewDivisorWhenAhead
	case m.clocksAgree && ahead < -clockTolerance:
		return c.confirmStep(-ahead, mono)
	}
	c.lagBehindMajority = 0
	return 0
}

// confirmStep returns how far the clock may jump forward now, given that it lags the majority by
// behind. That is normally the whole lag. The result is 0 if the lag is very large, is not
// explained by downtime or a suspended machine, and has not yet been stable for largeStepDelay.
func (c *clusterClock) confirmStep(behind, mono time.Duration) time.Duration {
	if c.lagBehindMajority == 0 || (behind-c.lagBehindMajority).Abs() > clockTolerance {
		c.lagStableSince = mono
	}
	c.lagBehindMajority = behind
	explained := c.downtime + c.src.slept() - c.suspendedTimeBaseline
	if behind-explained > largeStepThreshold && mono-c.lagStableSince < largeStepDelay {
		return 0
	}
	return behind
}

// step moves the clock forward.
func (c *clusterClock) step(by time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := c.src.mono()
	c.base = c.valueAt(mono) + int64(by)
	c.baseMono = mono
	c.slew = 0
	c.lagBehindMajority = 0
	c.downtime = 0
	c.suspendedTimeBaseline = c.src.slept()
}

func (c *clusterClock) valueAt(mono time.Duration) int64 {
	elapsed := int64(mono - c.baseMono)
	maxSlew := elapsed / c.slewDivisor
	return c.base + elapsed + min(max(c.slew, -maxSlew), maxSlew)
}

// Now returns the current cluster time, for timers. Entries use nextStamp instead.
func (c *clusterClock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.valueAt(c.src.mono()), c.lastStamp)
}

// nextStamp returns the cluster time for the next entry. Stamps are strictly increasing, so a stamp
// also identifies its entry within the term.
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
