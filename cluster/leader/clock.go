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
	// adjustEvery is how often the leader looks at the other masters' clocks.
	adjustEvery = time.Second

	// A step cannot be undone. One of more than largeStep that no sleep or downtime explains is probably a
	// faulty time server, so the majority must agree on it for largeStepAfter.
	largeStep      = 7 * 24 * time.Hour
	largeStepAfter = 10 * time.Minute

	// A correction is at most 1/share of the elapsed time: 1 % as a rule. A clock that is ahead of an
	// agreeing majority runs at half speed. If that would take long, during which timeouts and
	// rate limits would be doubled and halved, it loses only a tenth.
	slewShare     = 100
	aheadShare    = 2
	farAheadShare = 10
	farAhead      = 10 * time.Minute
)

// source is where time comes from; tests bring their own.
type source struct {
	wall  func() int64         // Unix nanoseconds; may step
	mono  func() time.Duration // since some start; never steps
	slept func() time.Duration // since some start; mono leaves it out
}

func systemSource() source {
	start := time.Now()
	return source{
		wall:  func() int64 { return time.Now().UnixNano() },
		mono:  func() time.Duration { return time.Since(start) },
		slept: suspended.Total,
	}
}

// origin returns the wall time at which the monotonic clock was 0. It changes when the wall clock jumps.
func (s source) origin() int64 { return s.wall() - int64(s.mono()) }

// clock is the table's clock while this master leads. Within a term it is base + monotonic elapsed,
// corrected towards the wall clocks of a majority. It never goes back, so no single clock may move it forward.
type clock struct {
	src           source
	skipped       atomic.Int64 // what SkipTime has added to src.wall
	checkedOrigin atomic.Int64 // src.origin() when the clock was last compared with the majority's

	mu    sync.Mutex
	base  int64         // the clock's value at
	at    time.Duration // this monotonic time
	slew  int64         // correction still to make since then
	share int64         // it is at most 1/share of the elapsed time
	last  int64         // newest stamp given out

	behindBy    time.Duration // how far the majority has been ahead; 0: it is not
	behindSince time.Duration // monotonic

	// These explain a step. Both count from the last step, or from the start of the term.
	downtime    time.Duration // before the term, if it began without a majority of the clocks
	sleptBefore time.Duration // src.slept() at that time
}

func newClock(src source) *clock {
	c := &clock{src: src, share: slewShare}
	c.src.wall = func() int64 { return src.wall() + c.skipped.Load() }
	return c
}

// beginTerm sets the base at the start of a term: a time that a majority of the clocks has reached, but
// never one before the table's now. If too few clocks are known, the table's time continues.
func (c *clock) beginTerm(tableNow int64, clocks Clocks) {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall := c.src.wall()
	c.downtime = 0
	c.sleptBefore = c.src.slept()
	switch m := clocks.majority(); {
	case !m.known && tableNow > 0:
		c.downtime = max(time.Duration(wall-tableNow), 0)
		wall = tableNow
	case m.reached.Abs() > maxClockDistance:
		wall += int64(m.reached)
	}
	c.base, c.at, c.slew, c.behindBy = max(tableNow, wall, 1), c.src.mono(), 0, 0
	c.last = max(c.last, tableNow)
	c.checkedOrigin.Store(c.src.origin() - int64(c.downtime))
}

// mayBeBehind reports whether this master's wall clock has jumped ahead, and the others have not been asked since.
func (c *clock) mayBeBehind() bool {
	return time.Duration(c.src.origin()-c.checkedOrigin.Load()) > clockTolerance
}

// advanceTo moves the clock up to the table's now. Only once the term's first entry has
// been applied does the table contain all stamps of earlier terms.
func (c *clock) advanceTo(tableNow int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if mono := c.src.mono(); c.read(mono) < tableNow {
		c.base, c.at, c.slew = tableNow, mono, 0
	}
	c.last = max(c.last, tableNow)
}

// adjust slews the clock towards the majority's, and returns the step that is due instead, if there is one.
// It is called regularly; without it the clock continues at the monotonic rate.
func (c *clock) adjust(clocks Clocks) (step time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono, m := c.src.mono(), clocks.majority()
	now := c.read(mono)
	ahead := m.distance(time.Duration(now - c.src.wall()))
	c.base, c.at, c.slew, c.share = now, mono, -int64(ahead), slewShare
	switch {
	case m.agree && ahead > farAhead:
		c.share = farAheadShare
	case m.agree && ahead > clockTolerance:
		c.share = aheadShare
	case m.agree && ahead < -clockTolerance:
		return c.confirm(-ahead, mono)
	}
	c.behindBy = 0
	return 0
}

// confirm returns behind, or 0 for a large step on which the majority has not agreed for long enough.
func (c *clock) confirm(behind, mono time.Duration) time.Duration {
	if c.behindBy == 0 || (behind-c.behindBy).Abs() > clockTolerance {
		c.behindSince = mono
	}
	c.behindBy = behind
	explained := c.downtime + c.src.slept() - c.sleptBefore
	if behind-explained > largeStep && mono-c.behindSince < largeStepAfter {
		return 0
	}
	return behind
}

// step moves the clock forward.
func (c *clock) step(by time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := c.src.mono()
	c.base, c.at, c.slew, c.behindBy = c.read(mono)+int64(by), mono, 0, 0
	c.downtime = 0
	c.sleptBefore = c.src.slept()
}

func (c *clock) read(mono time.Duration) int64 {
	elapsed := int64(mono - c.at)
	most := elapsed / c.share
	return c.base + elapsed + min(max(c.slew, -most), most)
}

// Now is the table's time, for timers; entries carry a stamp.
func (c *clock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(c.read(c.src.mono()), c.last)
}

// stamp returns the time of the next entry, later than every stamp before: it
// also names the entry within its term.
func (c *clock) stamp() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last = max(c.read(c.src.mono()), c.last+1)
	return c.last
}

// offset returns how far the clock is ahead of the majority's; it is negative if the clock is behind.
func (c *clock) offset(clocks Clocks) time.Duration {
	return clocks.majority().distance(time.Duration(c.Now() - c.src.wall()))
}
