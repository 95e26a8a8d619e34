package cron

import (
	"fmt"
	"time"
)

// HorizonYears is how far ahead Next searches. A rule that does not fire within the horizon never
// fires, because every valid date recurs within eight years.
const HorizonYears = 10

// Rule is a parsed expression in its time zone.
type Rule struct {
	expr     string // five fields; empty for an interval
	matcher  matcher
	interval time.Duration
	zone     *time.Location
	// byWallClock is set if the rule selects specific hours. Such a rule follows the wall clock
	// across daylight saving changes, instead of elapsed time (see the package comment).
	byWallClock bool
	// start and end are the limits of ParseBetween, in Unix nanoseconds, or 0.
	start, end int64
}

// ParseBetween is like Parse, but the rule fires only at or after start, and before end. Both are in
// Unix nanoseconds, and 0 means no limit. An interval counts from the first whole second that is
// not before start.
func ParseBetween(expr, zone string, start, end int64) (*Rule, error) {
	r, err := Parse(expr, zone)
	if err != nil {
		return nil, err
	}
	r.start, r.end = start, end
	return r, nil
}

// Next returns the first fire time after t. It returns false if the rule does not fire again before
// its end, or within HorizonYears.
func (r *Rule) Next(t time.Time) (next time.Time, ok bool) {
	if start := time.Unix(0, r.start); r.start != 0 && t.Before(start) {
		t = start.Add(-1)
	}
	if r.interval > 0 {
		next, ok = r.nextInterval(t), true
	} else {
		next, ok = r.nextMatch(t)
	}
	return next, ok && (r.end == 0 || next.Before(time.Unix(0, r.end)))
}

// nextInterval returns the first time after t that is a whole number of intervals from the rule's
// start, or from the Unix epoch if it has none.
func (r *Rule) nextInterval(t time.Time) time.Time {
	origin := time.Unix(0, r.start).Add(time.Second - 1).Unix()
	step := int64(r.interval / time.Second)
	return time.Unix(t.Unix()+step-floorMod(t.Unix()-origin, step), 0).UTC()
}

// nextMatch returns the first time after t that matches the rule's five fields.
func (r *Rule) nextMatch(t time.Time) (next time.Time, ok bool) {
	t = time.Unix(t.Unix(), 0).In(r.zone)
	local, inclusive := wallClock(t), false
	if repeatEnd := r.repeatedPeriodEnd(t); local.Before(repeatEnd) {
		local, inclusive = repeatEnd, true
	}
	for end := t.AddDate(HorizonYears, 0, 0); t.Before(end); {
		n, found := r.matcher.next(local, inclusive)
		if !found {
			return time.Time{}, false
		}
		// Convert the wall-clock time n to an instant, assuming that the zone's UTC offset does not
		// change before then.
		at := t.Add(n.Sub(wallClock(t)))
		jump, jumps := nextJump(t, at)
		if !jumps {
			return at.UTC(), at.Before(end)
		}
		t = jump
		// The clocks were set forward past the fire time, so the rule fires at the first instant
		// after the gap.
		if r.byWallClock && n.Before(wallClock(t)) {
			return t.UTC(), true
		}
		local, inclusive = wallClock(t), true
		if repeatEnd := r.repeatedPeriodEnd(t); local.Before(repeatEnd) {
			local = repeatEnd
		}
	}
	return time.Time{}, false
}

// repeatedPeriodEnd returns the time that the clocks showed just before they were last changed, as
// for daylight saving, if that was in the two days before t. If the clocks were set back, all
// wall-clock times before the result occur for the second time, and must not fire again. It returns
// the zero time if the clocks were not changed, or if the rule does not follow the wall clock.
func (r *Rule) repeatedPeriodEnd(t time.Time) time.Time {
	if !r.byWallClock {
		return time.Time{}
	}
	before := t.Add(-2 * day)
	jump, jumps := nextJump(before, t)
	if !jumps {
		return time.Time{}
	}
	_, offset := before.Zone()
	return wallClockAt(jump, offset)
}

// Upcoming returns the first n fire times after t, or fewer if the rule has no more.
func (r *Rule) Upcoming(t time.Time, n int) []time.Time {
	var out []time.Time
	for len(out) < n {
		next, ok := r.Next(t)
		if !ok {
			break
		}
		out = append(out, next)
		t = next
	}
	return out
}

// Latest returns the last n fire times in the range (from, to], oldest first, or all of them if
// there are fewer. Its cost is proportional to n, regardless of the length of the range.
func (r *Rule) Latest(from, to time.Time, n int) []time.Time {
	if n <= 0 {
		return nil
	}
	for span := time.Minute; ; span *= 4 {
		start := to.Add(-span)
		coversRange := !start.After(from)
		if coversRange {
			start = from
		}
		var all []time.Time
		for at, ok := r.Next(start); ok && !at.After(to); at, ok = r.Next(at) {
			all = append(all, at)
		}
		if coversRange || len(all) >= n {
			return all[max(len(all)-n, 0):]
		}
	}
}

// ResolveLocalTime returns the instant at which a rule fires for a wall-clock time in zone: the end
// of the gap if the clocks skip that time, and its first occurrence if they repeat it. The location
// of local is ignored.
func ResolveLocalTime(local time.Time, zone *time.Location) time.Time {
	fraction := time.Duration(local.Nanosecond())
	local = wallClock(local)
	for t := local.Add(-2 * day).In(zone); ; {
		at := t.Add(local.Sub(wallClock(t))) // assuming that the clock does not jump
		jump, jumps := nextJump(t, at)
		if !jumps {
			return at.Add(fraction)
		}
		t = jump
		if local.Before(wallClock(t)) {
			return t
		}
	}
}

const day = 24 * time.Hour

// nextJump returns the first instant in the range (t, to] at which the UTC offset of t's zone
// changes. It samples the offset once a day and then bisects, because no zone jumps and jumps back
// within one day. It avoids time.Time.ZoneBounds, which is wrong on the last day of leap years that
// the tz database does not list.
func nextJump(t, to time.Time) (jump time.Time, ok bool) {
	_, offset := t.Zone()
	jumped := func(at time.Time) bool {
		_, o := at.Zone()
		return o != offset
	}
	for low := t; low.Before(to); {
		high := low.Add(day)
		if high.After(to) {
			high = to
		}
		if !jumped(high) {
			low = high
			continue
		}
		for high.Sub(low) > time.Second {
			if mid := low.Add(high.Sub(low).Truncate(2*time.Second) / 2); jumped(mid) {
				high = mid
			} else {
				low = mid
			}
		}
		return high, true
	}
	return time.Time{}, false
}

// wallClock returns the date and time that clocks in t's zone show at t, as a time in UTC.
func wallClock(t time.Time) time.Time {
	_, offset := t.Zone()
	return wallClockAt(t, offset)
}

func wallClockAt(t time.Time, offset int) time.Time {
	return time.Unix(t.Unix()+int64(offset), 0).UTC()
}

func floorMod(a, b int64) int64 { return (a%b + b) % b }

// String returns the rule in cron syntax.
func (r *Rule) String() string {
	if r.interval > 0 {
		return fmt.Sprintf("@every %s", r.interval)
	}
	return r.expr
}
