package cron

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/clock/zones"
)

// MaxExprBytes is the maximum length of an expression.
const MaxExprBytes = 256

// maxInterval is the longest interval that @every accepts.
const maxInterval = 365 * 24 * time.Hour

// fieldSpec describes the syntax of one of the five fields of an expression.
type fieldSpec struct {
	name              string
	min, max          int
	names             []string       // symbolic names of the values, starting at min
	specialDayPattern *regexp.Regexp // matches the L, W and # forms that this field allows
}

var fields = [5]fieldSpec{
	{name: "minute", max: 59},
	{name: "hour", max: 23},
	{name: "day of month", min: 1, max: 31, specialDayPattern: regexp.MustCompile(`^(L|([1-9]|[12][0-9]|3[01])W)$`)},
	{name: "month", min: 1, max: 12, names: strings.Fields("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC")},
	{name: "day of week", max: 7, names: strings.Fields("SUN MON TUE WED THU FRI SAT"), specialDayPattern: regexp.MustCompile(`^[0-7](L|#[1-5])$`)},
}

// shorthands maps each named rule to its five-field expression.
var shorthands = map[string]string{
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
	"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}

// Parse parses a rule in a time zone. An empty zone means UTC. The expression has one of these
// forms:
//   - Five fields: minute, hour, day of month, month and day of week. They accept *, numbers,
//     names, ranges, steps and lists, and the day fields also accept L, W and #. If both day fields
//     are restricted, a day that matches either one fires.
//   - A shorthand: @hourly, @daily, @weekly, @monthly or @yearly.
//   - An interval: @every with a duration of at least one second, counted from the Unix epoch.
//
// The error names the invalid field and the values that it accepts.
func Parse(expr, zone string) (*Rule, error) {
	loc, err := LoadZone(zone)
	if err != nil {
		return nil, err
	}
	r := &Rule{zone: loc}
	switch {
	case len(expr) > MaxExprBytes:
		return nil, fmt.Errorf("got %d bytes, want at most %d", len(expr), MaxExprBytes)
	case strings.HasPrefix(expr, "@"):
		return parseShorthand(r, expr)
	}
	parts := strings.Fields(expr)
	if len(parts) != len(fields) {
		return nil, fmt.Errorf("got %d fields, want 5: minute hour day-of-month month day-of-week", len(parts))
	}
	for i, f := range fields {
		parts[i] = strings.ToUpper(parts[i])
		if err := f.validate(parts[i]); err != nil {
			return nil, fmt.Errorf("field %d (%s): %w", i+1, f.name, err)
		}
	}
	r.setFields(parts)
	return r, nil
}

func parseShorthand(r *Rule, expr string) (*Rule, error) {
	name, arg, _ := strings.Cut(expr, " ")
	if name == "@every" {
		d, err := time.ParseDuration(strings.TrimSpace(arg))
		if err != nil || d < time.Second || d > maxInterval || d%time.Second != 0 {
			return nil, fmt.Errorf("@every %s: want whole seconds from 1s to %s, like @every 90s", arg, maxInterval)
		}
		r.interval = d
		return r, nil
	}
	expanded, ok := shorthands[strings.ToLower(expr)]
	if !ok {
		return nil, fmt.Errorf("%s is not supported, want five fields, @every DURATION, @hourly, @daily, @weekly, @monthly or @yearly", expr)
	}
	r.setFields(strings.Fields(expanded))
	return r, nil
}

// setFields stores the five fields of a valid expression.
func (r *Rule) setFields(parts []string) {
	r.expr = strings.Join(parts, " ")
	r.matcher = newMatcher(parts)
	r.byWallClock = !r.matcher.matchesEveryHour()
}

// LoadZone looks up a time zone in the tz database. An empty name means UTC.
func LoadZone(name string) (*time.Location, error) {
	if name == "Local" {
		return nil, errors.New(`time zone "Local" differs between masters, want a name like Europe/Berlin`)
	}
	loc, err := zones.Load(name)
	if err != nil {
		return nil, fmt.Errorf("unknown time zone %.64q, want a name like Europe/Berlin", name)
	}
	return loc, nil
}

// validate checks the text of a field, which is a comma-separated list of items.
func (f *fieldSpec) validate(s string) error {
	for item := range strings.SplitSeq(s, ",") {
		if f.specialDayPattern != nil && f.specialDayPattern.MatchString(f.nameToNumber(item)) {
			continue
		}
		if err := f.validateItem(item); err != nil {
			return err
		}
	}
	return nil
}

func (f *fieldSpec) validateItem(item string) error {
	span, step, stepped := strings.Cut(item, "/")
	if stepped {
		if n, err := strconv.Atoi(step); err != nil || n < 1 || n > f.max || step[0] == '+' {
			return fmt.Errorf("%q: want a step of 1 to %d after /", item, f.max)
		}
	}
	if span == "*" || (span == "?" && !stepped && f.specialDayPattern != nil) {
		return nil
	}
	low, high, ranged := strings.Cut(span, "-")
	first, err := f.parseValue(low)
	if err != nil {
		return err
	}
	if !ranged {
		return nil
	}
	last, err := f.parseValue(high)
	switch {
	case err != nil:
		return err
	case last < first:
		return fmt.Errorf("%q: the range runs backwards", item)
	}
	return nil
}

func (f *fieldSpec) parseValue(s string) (int, error) {
	n, err := strconv.Atoi(f.nameToNumber(s))
	if err != nil || n < f.min || n > f.max || s[0] == '+' {
		return 0, fmt.Errorf("%q: want %d to %d", s, f.min, f.max)
	}
	return n, nil
}

// nameToNumber replaces a month or weekday name at the start of s with its number.
func (f *fieldSpec) nameToNumber(s string) string {
	for i, name := range f.names {
		if rest, ok := strings.CutPrefix(s, name); ok {
			return strconv.Itoa(f.min+i) + rest
		}
	}
	return s
}
