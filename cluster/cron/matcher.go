package cron

import (
	"math/bits"
	"strconv"
	"strings"
	"time"

	"github.com/adhocore/gronx"
)

// everyDate is the value of matcher.dates if the three date fields are unrestricted.
const everyDate = "* * * * *"

// matcher finds the wall-clock times that match a five-field expression. gronx advances by single
// seconds, minutes and hours, and parses a field again for each, so it gets only the date fields.
type matcher struct {
	minutes, hours valueSet
	dates          string // the expression with every minute and every hour
}

// newMatcher returns the matcher for the five fields of a valid expression.
func newMatcher(parts []string) matcher {
	return matcher{minutes: fields[0].expand(parts[0]), hours: fields[1].expand(parts[1]), dates: "* * " + strings.Join(parts[2:], " ")}
}

func (m *matcher) matchesEveryHour() bool { return bits.OnesCount64(uint64(m.hours)) == 24 }

// next returns the first match after a wall-clock time, which is given in UTC. If inclusive is set,
// that time itself can match. next returns false if no date matches.
func (m *matcher) next(local time.Time, inclusive bool) (time.Time, bool) {
	from := local.Truncate(time.Minute)
	if !inclusive || from.Before(local) {
		from = from.Add(time.Minute)
	}
	from = m.nextTimeOfDay(from)
	if m.dates == everyDate {
		return from, true
	}
	// The result is from if its date matches, and otherwise the start of a later day.
	from, err := gronx.NextTickAfter(m.dates, from, true)
	return m.nextTimeOfDay(from), err == nil
}

// nextTimeOfDay returns the first time at or after a whole minute whose hour and minute match.
func (m *matcher) nextTimeOfDay(from time.Time) time.Time {
	midnight := from.Truncate(day)
	hour, minute, _ := from.Clock()
	if m.hours.first(hour) != hour {
		minute = 0
	} else if m.minutes.first(minute) == noValue {
		hour, minute = hour+1, 0
	}
	if m.hours.first(hour) == noValue {
		midnight, hour = midnight.Add(day), 0
	}
	return midnight.Add(time.Duration(m.hours.first(hour))*time.Hour + time.Duration(m.minutes.first(minute))*time.Minute)
}

// valueSet has a bit for each value that a field matches.
type valueSet uint64

const noValue = 64

// first returns the lowest value of the set that is at least from, or noValue.
func (s valueSet) first(from int) int { return bits.TrailingZeros64(uint64(s) >> from << from) }

// expand returns the values of a valid minute or hour field.
func (f *fieldSpec) expand(s string) (values valueSet) {
	for item := range strings.SplitSeq(s, ",") {
		span, stepText, stepped := strings.Cut(item, "/")
		step := 1
		if stepped {
			step, _ = strconv.Atoi(stepText)
		}
		low, high, ranged := strings.Cut(span, "-")
		first, last := f.min, f.max
		if span != "*" {
			first, _ = strconv.Atoi(low)
			switch {
			case ranged:
				last, _ = strconv.Atoi(high)
			case !stepped:
				last = first
			}
		}
		for value := first; value <= last; value += step {
			values |= 1 << value
		}
	}
	return values
}
