package quantity

import (
	"math"
	"regexp"
	"strings"
	"time"
)

// ParseError explains why a text was rejected.
type ParseError struct {
	// Problem says what is wrong with the text, as in "not a size".
	Problem string
	// Want describes the expected form.
	Want string
}

func (e *ParseError) Error() string { return e.Problem + ", want " + e.Want }

// termPattern matches a leading number with its unit, and the whitespace around them.
var termPattern = regexp.MustCompile(`^\s*([0-9]+(?:\.[0-9]+)?)\s*([A-Za-zµμ]+)\s*`)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// durationUnits maps the lower-case names of time units to their lengths.
var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
	"ms": time.Millisecond, "msec": time.Millisecond, "millisecond": time.Millisecond,
	"s": time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": day, "day": day, "w": week, "week": week,
}

// ParseDuration parses a sequence of numbers with units. It accepts the syntax of
// time.ParseDuration, plus spaces, spelled-out units, days of 24 hours and weeks. It rejects a
// number without a unit, even 0, and the unit M, which could mean minutes or months.
func ParseDuration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil && strings.Trim(s, "+-0") != "" {
		return d, nil
	}
	invalid := &ParseError{Problem: "not a duration with a unit", Want: "ms, s, m, h, d or w after each number, as in 90s or 1d12h"}
	if strings.TrimSpace(s) == "" {
		return 0, invalid
	}
	sum := time.Duration(0)
	for rest := s; rest != ""; {
		m := termPattern.FindStringSubmatch(rest)
		if m == nil {
			return 0, invalid
		}
		unit, ok := lookupDurationUnit(m[2])
		if !ok {
			return 0, invalid
		}
		part, ok := multiplyUnit(m[1], unit)
		if !ok || sum > math.MaxInt64-part {
			return 0, &ParseError{Problem: "too long", Want: "less than 292 years"}
		}
		sum += part
		rest = rest[len(m[0]):]
	}
	return sum, nil
}

func lookupDurationUnit(name string) (time.Duration, bool) {
	if name == "M" {
		return 0, false
	}
	name = strings.ToLower(name)
	unit, ok := durationUnits[name]
	if singular, plural := strings.CutSuffix(name, "s"); !ok && plural && len(singular) > 1 {
		unit, ok = durationUnits[singular]
	}
	return unit, ok
}

// multiplyUnit multiplies a unit by a decimal number, with the precision of time.ParseDuration. It
// returns false on overflow.
func multiplyUnit(number string, unit time.Duration) (time.Duration, bool) {
	factor := time.Duration(1)
	if unit > time.Hour { // time.ParseDuration has no larger unit
		factor, unit = unit/time.Hour, time.Hour
	}
	d, err := time.ParseDuration(number + goUnitNames[unit])
	return d * factor, err == nil && d <= math.MaxInt64/factor
}

// goUnitNames maps units to their names in time.ParseDuration.
var goUnitNames = map[time.Duration]string{
	time.Nanosecond: "ns", time.Microsecond: "us", time.Millisecond: "ms", time.Second: "s", time.Minute: "m", time.Hour: "h",
}
