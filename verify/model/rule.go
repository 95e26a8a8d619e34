package model

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // zones exist on machines that have none
)

// Rule is the rule of a schedule, as docs/guides/schedules.md describes it. It is evaluated minute by
// minute, so that it can be compared with that page.
type Rule struct {
	interval            int64 // the interval of @every in ns; 0: the rule has five fields
	zone                *time.Location
	minute, hour, month map[int]bool
	day, weekday        []func(date time.Time) bool // a date matches a field if any of its functions matches
	eitherDay           bool                        // a date needs to match only one of day and weekday
	fixedHours          bool                        // the hour field does not include every hour
	start, end          int64                       // fire times are at or after start, and before end; 0: no limit
}

const searchHorizon = 10 * 366 * 24 * hour // a rule that does not fire within this time never fires

var (
	shorthands = map[string]string{
		"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
		"@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
	}
	months   = strings.Fields("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC")
	weekdays = strings.Fields("SUN MON TUE WED THU FRI SAT")
)

// ParseRule parses a cron rule. It accepts the same syntax as the product, except for the suffix
// "W" (the nearest weekday). It reads the host's or Go's time zone data, which may be older than the
// product's, so checked schedules must use zones whose rules have not changed recently.
func ParseRule(cron, zone string) (*Rule, error) {
	loc, err := time.LoadLocation(zone)
	if err != nil {
		return nil, fmt.Errorf("rule %q: %w", cron, err)
	}
	if text, ok := strings.CutPrefix(cron, "@every "); ok {
		every, err := time.ParseDuration(strings.TrimSpace(text))
		if err != nil || every < time.Second {
			return nil, fmt.Errorf("rule %q: no interval", cron)
		}
		return &Rule{interval: int64(every)}, nil
	}
	if five, ok := shorthands[strings.ToLower(cron)]; ok {
		cron = five
	}
	f := strings.Fields(strings.ToUpper(cron))
	if len(f) != 5 {
		return nil, fmt.Errorf("rule %q: %d fields", cron, len(f))
	}
	r := &Rule{zone: loc}
	var errs [5]error
	r.minute, errs[0] = parseNumbers(f[0], 0, 59, nil)
	r.hour, errs[1] = parseNumbers(f[1], 0, 23, nil)
	r.day, errs[2] = parseDays(f[2], parseDayOfMonth)
	r.month, errs[3] = parseNumbers(f[3], 1, 12, months)
	r.weekday, errs[4] = parseDays(f[4], parseDayOfWeek)
	for _, err := range errs {
		if err != nil {
			return nil, fmt.Errorf("rule %q: %w", cron, err)
		}
	}
	r.fixedHours = len(r.hour) < 24
	r.eitherDay = !strings.ContainsAny(f[2][:1]+f[4][:1], "*?")
	return r, nil
}

// parseNumbers parses a list of values, ranges and steps.
func parseNumbers(field string, low, high int, names []string) (map[int]bool, error) {
	value := func(s string) (int, error) {
		if i := slices.Index(names, s); i >= 0 {
			return low + i, nil
		}
		return strconv.Atoi(s)
	}
	all := make(map[int]bool)
	for item := range strings.SplitSeq(field, ",") {
		span, step, stepped := strings.Cut(item, "/")
		increment := 1
		from := low
		to := high
		var err error
		if stepped {
			if increment, err = strconv.Atoi(step); err != nil || increment < 1 {
				return nil, fmt.Errorf("step %q", item)
			}
		}
		if span != "*" && span != "?" {
			first, last, ranged := strings.Cut(span, "-")
			if from, err = value(first); err != nil {
				return nil, err
			}
			switch {
			case ranged:
				if to, err = value(last); err != nil {
					return nil, err
				}
			case !stepped:
				to = from
			}
		}
		for v := from; v <= to; v += increment {
			all[v] = true
		}
	}
	return all, nil
}

// parseDays parses a field in which each item selects dates.
func parseDays(field string, parseItem func(string) (func(time.Time) bool, error)) (matchers []func(time.Time) bool, err error) {
	for item := range strings.SplitSeq(field, ",") {
		on, err := parseItem(item)
		if err != nil {
			return nil, err
		}
		matchers = append(matchers, on)
	}
	return matchers, nil
}

func parseDayOfMonth(item string) (func(time.Time) bool, error) {
	if item == "L" {
		return func(d time.Time) bool { return d.AddDate(0, 0, 1).Day() == 1 }, nil
	}
	all, err := parseNumbers(item, 1, 31, nil)
	return func(d time.Time) bool { return all[d.Day()] }, err
}

func parseDayOfWeek(item string) (func(time.Time) bool, error) {
	name, nth, counted := strings.Cut(item, "#")
	name, last := strings.CutSuffix(name, "L")
	n, err := strconv.Atoi(nth)
	if counted && err != nil {
		return nil, err
	}
	all, err := parseNumbers(name, 0, 6, weekdays)
	return func(d time.Time) bool {
		on := all[int(d.Weekday())] || (d.Weekday() == time.Sunday && all[7])
		return on && (!counted || (d.Day()+6)/7 == n) && (!last || d.AddDate(0, 0, 7).Month() != d.Month())
	}, err
}

// Between returns a copy of the rule that fires only at or after start, and before end. 0 means no
// limit. The intervals of @every count from the first whole second that is not before start.
func (r *Rule) Between(start, end int64) *Rule {
	limited := *r
	limited.start, limited.end = start, end
	return &limited
}

// Next returns the first fire time after the given time, or 0 if there is none.
func (r *Rule) Next(after int64) int64 {
	next := r.nextIgnoringEnd(max(after, r.start-1))
	if r.end != 0 && next >= r.end {
		return 0
	}
	return next
}

func (r *Rule) nextIgnoringEnd(after int64) int64 {
	if r.interval > 0 {
		origin := (r.start + second - 1) / second * second
		if after < origin {
			return origin
		}
		return origin + ((after-origin)/r.interval+1)*r.interval
	}
	first := (after/minute + 1) * minute
	for t := first; t < first+searchHorizon; t += minute {
		if r.firesAt(t) {
			return t
		}
	}
	return 0
}

// firesAt reports whether the rule fires at t, which is the start of a minute. A rule that includes
// every hour fires whenever the wall clock matches. Any other rule fires only at the first
// occurrence of a repeated wall time, and once at the end of a gap for all the times that the clock
// has skipped.
func (r *Rule) firesAt(t int64) bool {
	now := r.wallMinute(t)
	if !r.fixedHours {
		return r.matches(now)
	}
	for wall := r.wallMinute(t-minute) + 1; wall <= now; wall++ {
		if r.matches(wall) && !r.wasReachedBefore(wall, t) {
			return true
		}
	}
	return false
}

// wallMinute returns the wall-clock time of the rule's zone at t, in minutes since 1970.
func (r *Rule) wallMinute(t int64) int64 {
	_, offset := time.Unix(0, t).In(r.zone).Zone()
	return (t/second + int64(offset)) / 60
}

// wasReachedBefore reports whether the wall clock had already reached a minute before the time t.
func (r *Rule) wasReachedBefore(wall, t int64) bool {
	for u := t - minute; u >= t-26*hour; u -= minute {
		if r.wallMinute(u) >= wall {
			return true
		}
	}
	return false
}

// matches reports whether the rule's fields match a wall-clock minute.
func (r *Rule) matches(wall int64) bool {
	if !r.minute[int(wall%60)] || !r.hour[int(wall/60%24)] {
		return false
	}
	date := time.Unix(wall*60, 0).UTC()
	on := func(f func(time.Time) bool) bool { return f(date) }
	day := slices.ContainsFunc(r.day, on)
	weekday := slices.ContainsFunc(r.weekday, on)
	return r.month[int(date.Month())] && ((day && weekday) || (r.eitherDay && (day || weekday)))
}
